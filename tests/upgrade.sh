#!/usr/bin/env bash
# A cluster of an older build is upgraded to this one under load, server by server, taken back, and
# upgraded again; then each replica has to have what was acknowledged.
#
#   tests/upgrade.sh COMMIT
#
# The build of COMMIT is kept under $FOREIGN_CACHE (default: .cache). It needs the history, which
# is why this is not part of the gate.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(git rev-parse --verify "${1:?usage: tests/upgrade.sh COMMIT}^{commit}")
older="${FOREIGN_CACHE:-$PWD/.cache}/builds/$commit/gust"

if [ ! -x "$older" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    git archive "$commit" | tar -x -C "$work"
    (cd "$work" && cargo build --locked -p gust-server --target-dir target)
    install -D "$work/target/debug/gust" "$older.new"
    mv "$older.new" "$older"
fi
GUST_OLDER_BINARY=$older cargo test -p gust-tests --test cluster an_older_build -- --ignored --nocapture
