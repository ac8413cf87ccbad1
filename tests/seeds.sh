#!/usr/bin/env bash
# Simulates clusters (docs/testing.md) from a range of seeds, optimised and on all cores.
#
#   tests/seeds.sh FROM TO
set -euo pipefail
cd "$(dirname "$0")/.."
from=${1:?the first seed} to=${2:?the seed after the last}
sim=$(cargo test -q --release -p gust-tests --test sim --no-run --message-format json-render-diagnostics |
    sed -n 's|.*"executable":"\([^"]*/sim-[^"]*\)".*|\1|p')
each=$(((to - from + $(nproc) - 1) / $(nproc)))
for ((at = from; at < to; at += each)); do
    echo "GUST_SEEDS=$at..$((at + each < to ? at + each : to))"
done | xargs -P 0 -I SEEDS env SEEDS "$sim" a_cluster_keeps --nocapture
