#!/usr/bin/env bash
# The console in a real browser against this workspace's `gust`.
#
#   tests/browser.sh [SUITE…]        suites: rules journey operate states pages managed api
#                                    only if named: scale shifts pictures
#
# GUST_BINARY    the server to test (default: the debug build)
# BROWSER_SHOTS  where screenshots of every page go (default: target/browser)
# API_EXAMPLES   requests per endpoint for a long run of schemathesis, with a new seed
# Packages are installed once under .cache/. What is missing is skipped with a
# message, and is a failure when CI=true.
set -uo pipefail
cd "$(dirname "$0")/.."
root=$PWD
cache="$root/.cache/browser"

missing() {
    if [ "${CI:-}" = true ]; then echo "FAIL browser: $1"; exit 1; fi
    echo "skip browser: $1"
    exit 0
}
have() { command -v "$1" >/dev/null 2>&1; }
# Runs a set-up step quietly; its output is shown only when it fails.
quiet() {
    local out
    out=$("$@" 2>&1) || { printf '%s\n' "$out" | tail -20 >&2; return 1; }
}

have node && have npm || missing "node is not installed"
for name in chromium chromium-browser google-chrome chrome; do
    [ -n "${BROWSER:-}" ] || BROWSER=$(command -v "$name")
done
if [ -z "${BROWSER:-}" ]; then
    [ "$(id -u)" = 0 ] && have apt-get && quiet apt-get update -qq &&
        quiet env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends chromium
    BROWSER=$(command -v chromium) || missing "Chromium is not installed"
fi
mkdir -p "$cache"
if ! cmp -s tests/browser/package-lock.json "$cache/installed"; then
    cp tests/browser/package.json tests/browser/package-lock.json "$cache/"
    (cd "$cache" && quiet npm ci --no-audit --no-fund) || missing "npm packages do not install"
    cp tests/browser/package-lock.json "$cache/installed"
fi
export SCHEMATHESIS="$cache/st/bin/schemathesis"
if ! cmp -s tests/browser/requirements.txt "$cache/st/installed"; then
    { quiet python3 -m venv "$cache/st" &&
        quiet "$cache/st/bin/pip" install -q -r tests/browser/requirements.txt; } ||
        missing "schemathesis does not install"
    cp tests/browser/requirements.txt "$cache/st/installed"
fi
if [ -z "${GUST_BINARY:-}" ]; then
    GUST_BINARY=$(tests/build-server.sh) || { echo "FAIL browser: gust does not build"; exit 1; }
fi
export BROWSER GUST_BINARY BROWSER_PACKAGES="$cache" BROWSER_SHOTS="${BROWSER_SHOTS:-$root/target/browser}"
exec node tests/browser/main.mjs "$@"
