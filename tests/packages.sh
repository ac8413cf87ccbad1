#!/usr/bin/env bash
# What is installed, as it is used: the chart and the manifests are rendered and checked, the image
# is built, and its server started from what was rendered, with probes and hooks as in Kubernetes.
# Needs root, for namespaces; touches neither the machine's network nor its images.
#
# RELEASE_DIR   a release to test (default: one is built for this machine, into target/packages-test)
# RELEASE_PROFILE dev builds that one without optimisation
# POD_DELETIONS delete so many pods, one a minute, and judge the time without acks
# OFFICIAL_CHART the directory of the NATS project's chart, to run the image with that too
# FOREIGN_ONLY  a pattern of checks, matched against packages/NAME
# FOREIGN_CACHE where tools are kept (default: .cache)
# Tools are installed by package name; without them this fails where CI=true.
set -euo pipefail
cd "$(dirname "$0")/.."
export FOREIGN_CACHE="${FOREIGN_CACHE:-$PWD/.cache}"

missing() {
    if [ "${CI:-}" = true ]; then echo "FAIL packages: $*"; exit 1; fi
    echo "skip packages: $*"
    exit 0
}
# Shows what a set-up step prints only when it fails.
quiet() {
    local out
    out=$("$@" 2>&1) || { printf '%s\n' "$out" | tail -20 >&2; return 1; }
}
[ "$(id -u)" = 0 ] || missing "only root may make the namespaces of pods"

wanted=()
for pair in buildah:buildah systemd-analyze:systemd ip:iproute2 openssl:openssl rpmbuild:rpm groff:groff-base; do
    command -v "${pair%:*}" >/dev/null || wanted+=("${pair#*:}")
done
prometheus="$FOREIGN_CACHE/prometheus"
if [ ${#wanted[@]} -gt 0 ] || [ ! -x "$prometheus/usr/bin/promtool" ]; then
    command -v apt-get >/dev/null || missing "install ${wanted[*]}, and prometheus in $prometheus"
    quiet apt-get update -qq || missing "the lists of packages do not load"
fi
if [ ${#wanted[@]} -gt 0 ]; then
    quiet env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${wanted[@]}" ||
        missing "${wanted[*]} do not install"
fi
# Unpacked and not installed: the package would start a service.
if [ ! -x "$prometheus/usr/bin/promtool" ]; then
    mkdir -p "$prometheus"
    (cd "$prometheus" && quiet apt-get download prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb) ||
        missing "prometheus does not download"
fi
export PATH="$prometheus/usr/bin:$PATH"
python="$FOREIGN_CACHE/packages/bin/python"
packages="helm-python-sdk==0.2.2 kubernetes-validate==1.37.0 PyYAML==6.0.5 faststream[nats]==0.7.8 nats-py==2.16.0"
if [ "$(cat "$FOREIGN_CACHE/packages/.installed" 2>/dev/null)" != "$packages" ]; then
    # shellcheck disable=SC2086 # several words
    { quiet python3 -m venv "$FOREIGN_CACHE/packages" && quiet "$python" -m pip install -q $packages; } ||
        missing "$packages do not install"
    printf '%s' "$packages" >"$FOREIGN_CACHE/packages/.installed"
fi

tools=$FOREIGN_CACHE/ecosystem exporter=github.com/nats-io/prometheus-nats-exporter
quiet go -C tests/packages/ecosystem build -buildvcs=false -o "$tools/" ./... $exporter || missing "the Go programs do not build"
EXPORTER_SOURCE=$(go -C tests/packages/ecosystem list -m -f '{{.Dir}}' $exporter)
if ! cmp -s tests/packages/ecosystem/package-lock.json "$tools/installed"; then
    cp tests/packages/ecosystem/package*.json "$tools"
    (cd "$tools" && quiet npm ci --no-audit --no-fund && cp package-lock.json installed) || missing "NestJS does not install"
fi

if [ -z "${RELEASE_DIR:-}" ]; then
    export RELEASE_DIR=${CARGO_TARGET_DIR:-$PWD/target}/packages-test
    rm -rf "$RELEASE_DIR"
    export SOURCE_DATE_EPOCH=1700000000
    arch=$(uname -m) profile=${RELEASE_PROFILE:-dist}
    if quiet rustup target add "$arch-unknown-linux-musl"; then
        quiet config/release/build.sh "$arch"
    else
        echo "skip packages/musl: Rust's library for it does not install; a static build with glibc stands in"
        RUSTFLAGS="-Ctarget-feature=+crt-static -Cstrip=symbols --remap-path-prefix=$HOME=/home" \
            CFLAGS="-ffile-prefix-map=$HOME=/home" quiet cargo build --profile "$profile" --target "$arch-unknown-linux-gnu"
        python3 config/release/package.py "${RELEASE_DIR%/*}/$arch-unknown-linux-gnu/${profile/#dev/debug}/gust" "$arch" "$RELEASE_DIR"
    fi
fi
GUST_BINARY=$(realpath "$RELEASE_DIR"/gust-*-linux-"$(uname -m)")
export GUST_BINARY EXPORTER_SOURCE

# Images of its own, gone with the folder.
work=$(mktemp -d)
clean() {
    buildah umount --all >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap clean EXIT
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s/images"\nrunroot = "%s/run"\n' "$work" "$work" >"$work/storage.conf"
export CONTAINERS_STORAGE_CONF="$work/storage.conf" BUILDAH_ISOLATION=chroot
IMAGE_TOOL=buildah quiet config/image/build.sh "$GUST_BINARY" gust:test
IMAGE_FILES=$(buildah mount "$(buildah from gust:test)")
IMAGE_DESCRIPTION=$(buildah inspect --type image gust:test)
export IMAGE_FILES IMAGE_DESCRIPTION

unshare --net --mount --pid --fork --kill-child --mount-proc "$python" tests/packages/run.py
