#!/usr/bin/env bash
# Fails if a hot path takes more instructions than its budget (src/instructions.rs).
#
#   benches/instructions.sh [BINARY]     default: the release that tests/packages.sh has built
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
released=("$target"/packages-test/gust-*-linux-x86_64)
binary=${1:-${released[0]}}

if [ "$(uname -m)" != x86_64 ]; then
    echo "skip instructions: the budgets are those of x86-64"
    exit 0
fi
if [ $# = 0 ] && [ ! -x "$binary" ]; then
    cargo build --profile dist
    binary=$target/dist/gust
fi
if ! command -v valgrind >/dev/null; then
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends valgrind >/dev/null
fi
tests/build-server.sh --bin gust-bench >/dev/null
"$target/debug/gust-bench" --gust "$binary" --instructions
