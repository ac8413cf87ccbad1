#!/usr/bin/env bash
# Builds the server for tests and prints its path; arguments go to cargo.
#
# Naming the workspace and one test gives dependencies the features they have in
# `cargo test --workspace`, so that after it only the binary is left to link.
set -euo pipefail
cd "$(dirname "$0")/.."
cargo build -q --workspace --bin gust --test tidy --message-format json-render-diagnostics "$@" |
    sed -n 's|.*"executable":"\([^"]*/gust\)".*|\1|p'
