#!/usr/bin/env bash
# Builds a release: static binaries, each as archive, deb and rpm, with SBOM and checksums.
#
#   config/release/build.sh [x86_64] [aarch64]        (default: both)
#
# The same commit and Rust version give the same binaries, in whatever directory.
# Needs rustup, python3 with venv, dpkg-deb, rpmbuild, and qemu-user-static for the
# architecture that is not this machine's.
#
# RELEASE_DIR      where the files go (default: target/packages)
# RELEASE_PROFILE  cargo's profile (default: dist); dev tries the rest quickly
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "build.sh: $*" >&2; exit 1; }
[ $# -gt 0 ] || set -- x86_64 aarch64
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
out=${RELEASE_DIR:-$target/packages}
profile=${RELEASE_PROFILE:-dist}
max_bytes=16000000

needed=(rustup:rustup python3:python3-venv dpkg-deb:dpkg rpmbuild:rpm)
for arch; do
    [[ $arch =~ ^(x86_64|aarch64)$ ]] || fail "$arch is no architecture of a release: x86_64 and aarch64 are"
    [ "$arch" = "$(uname -m)" ] || needed+=("qemu-$arch-static:qemu-user-static")
done
for pair in "${needed[@]}"; do
    command -v "${pair%:*}" >/dev/null || fail "${pair%:*} is missing: install ${pair#*:}"
done
[ -n "${SOURCE_DATE_EPOCH:-}" ] || SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) ||
    fail "there is no commit to take the time from: set SOURCE_DATE_EPOCH"
export SOURCE_DATE_EPOCH

# Zig is C compiler, musl and linker for both architectures, so nothing of this system goes in.
tools=$PWD/.cache/release
pinned=(ziglang==0.15.2 cargo-zigbuild==0.24.1)
if [ "$(cat "$tools/.installed" 2>/dev/null)" != "${pinned[*]}" ]; then
    python3 -m venv "$tools"
    "$tools/bin/pip" install --disable-pip-version-check -q "${pinned[@]}"
    echo "${pinned[*]}" >"$tools/.installed"
fi
export PATH=$tools/bin:$PATH

# Messages of panics and assertions name source files.
home=${CARGO_HOME:-$HOME/.cargo}
export RUSTFLAGS="--remap-path-prefix=$home=/cargo --remap-path-prefix=$target=/target"
RUSTFLAGS+=" --remap-path-prefix=$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$(rustc -vV | sed -n 's/^commit-hash: //p')"
export CFLAGS="-ffile-prefix-map=$home=/cargo"
# mimalloc notes when it was built.
CFLAGS+=' -Wno-builtin-macro-redefined -D__DATE__="-" -D__TIME__="-"'
# Most of the code is cold. What is marked #[inline], is small or has one caller is inlined as ever.
RUSTFLAGS+=" -Cllvm-args=-inlinedefault-threshold=75"
# Nor is code copied for the paths of errors, or to save a jump.
for option in inline-cold-callsite-threshold=0 inlinecold-threshold=0 tail-dup-placement=false unroll-runtime=false; do
    RUSTFLAGS+=" -Cllvm-args=-$option"
done
# Zig links it for a fixed address in any case.
RUSTFLAGS+=" -Crelocation-model=static"
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_DEV_STRIP=true

for arch; do
    triple=$arch-unknown-linux-musl
    [ -d "$(rustc --print sysroot)/lib/rustlib/$triple" ] || rustup target add "$triple"
    cargo zigbuild --locked --profile "$profile" --target "$triple" -p gust-server
    binary=$target/$triple/${profile/#dev/debug}/gust
    bytes=$(stat -c %s "$binary")
    [ "$profile" != dist ] || [ "$bytes" -le $max_bytes ] ||
        fail "$binary has $bytes bytes, $max_bytes are allowed: see what grew, or optimise a crate for size"
    python3 config/release/package.py "$binary" "$arch" "$out"
done
ls -l "$out"
