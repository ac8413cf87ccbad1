#!/usr/bin/env bash
# Builds the container image from a static binary of the server, for its architecture.
#
#   config/image/build.sh BINARY [NAME:TAG]
#
# IMAGE_TOOL  docker, podman or buildah (default: the first one there is)
# CA_BUNDLE   authorities for TLS to other servers (default: those of this system)
set -euo pipefail
umask 022
binary=${1:?usage: build.sh BINARY [NAME:TAG]}
here=$(cd "$(dirname "$0")" && pwd)
fail() { echo "build.sh: $*" >&2; exit 1; }

[ -f "$binary" ] || fail "there is no $binary: config/release/build.sh builds the server"
# A binary that needs libraries names their loader at its beginning.
! grep -aq '/ld-' <(head -c 4096 "$binary") ||
    fail "$binary needs libraries, and the image has none: take a static one from config/release/build.sh"
case $(od -An -tx1 -j18 -N1 "$binary") in
    " 3e") platform=linux/amd64 ;;
    " b7") platform=linux/arm64 ;;
    *) fail "$binary is no program for x86-64 or aarch64" ;;
esac
name=${2:-gust:$(sed -n 's/^version = "\(.*\)"/\1/p' "$here/../../Cargo.toml")}
bundle=${CA_BUNDLE:-/etc/ssl/certs/ca-certificates.crt}
[ -f "$bundle" ] || fail "no authorities in $bundle: install ca-certificates or set CA_BUNDLE"
tool=${IMAGE_TOOL:-}
for known in docker podman buildah; do
    [ -n "$tool" ] || ! command -v $known >/dev/null || tool=$known
done
[ -n "$tool" ] || fail "none of docker, podman and buildah is installed"

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
chmod 755 "$context"
mkdir -p "$context"/{data,root/{tmp,usr/local/bin,etc/ssl/certs}}
chmod 1777 "$context/root/tmp"
install -m 755 "$binary" "$context/root/usr/local/bin/gust"
ln -s gust "$context/root/usr/local/bin/nats-server"
install -m 644 "$bundle" "$context/root/etc/ssl/certs/ca-certificates.crt"
echo 'gust:x:10001:10001:gust:/data:/sbin/nologin' >"$context/root/etc/passwd"

# Only Docker's format of images has a HEALTHCHECK.
BUILDAH_FORMAT=docker "$tool" build --platform "$platform" -t "$name" -f "$here/Containerfile" "$context"
