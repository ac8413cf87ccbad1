"""Packs a static binary: package.py BINARY ARCHITECTURE DIRECTORY. build.sh calls it.

Owners, modes and order are fixed and all times are SOURCE_DATE_EPOCH, so that the packages are
as reproducible as the binary.
"""

import hashlib
import json
import os
import platform
import subprocess
import sys
import tempfile
from pathlib import Path

import manual
import sbom

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
EPOCH = int(os.environ["SOURCE_DATE_EPOCH"])
DESCRIPTION = "NATS clients, tools and configuration files work with it unchanged."


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def put(path, content, mode=0o644):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.read_bytes() if isinstance(content, Path) else content.encode())
    path.chmod(mode)


def stage(root, binary, commands, version, crates):
    """The files as they are installed."""
    put(root / "usr/bin/gust", binary, 0o755)
    (root / "usr/bin/nats-server").symlink_to("gust")
    systemd = ROOT / "config/systemd"
    for path, content in {
        "etc/gust/gust.conf": systemd / "gust.conf",
        "usr/lib/systemd/system/gust.service": systemd / "gust.service",
        "usr/lib/sysusers.d/gust.conf": systemd / "gust.sysusers",
        "usr/share/man/man1/gust.1": manual.man_page(commands, version),
        "usr/share/bash-completion/completions/gust": manual.bash(commands),
        "usr/share/zsh/site-functions/_gust": manual.zsh(commands),
        "usr/share/fish/vendor_completions.d/gust.fish": manual.fish(commands),
        "usr/share/doc/gust/copyright": sbom.licences(crates),
    }.items():
        put(root / path, content)
    for sample in (ROOT / "config/samples").glob("*.conf"):
        put(root / "usr/share/doc/gust/samples" / sample.name, sample)


def archive(root, file):
    """What belongs below /usr/local, but for the service, which names /usr/bin."""
    output("tar", "--sort=name", f"--mtime=@{EPOCH}", "--owner=0", "--group=0", "--numeric-owner", "--format=gnu",
           "-I", "gzip -n", "-cf", file, "-C", root / "usr", "bin", "share")


def rpm(root, version, arch, out):
    defined = {
        "_topdir": root.parent / "rpm", "_rpmdir": out, "staged": root, "gust_version": version.replace("-", "~"),
        "gust_summary": manual.SUMMARY, "gust_description": DESCRIPTION, "_build_name_fmt": f"gust-{version}-1.{arch}.rpm",
    }
    defines = [word for name, value in defined.items() for word in ("--define", f"{name} {value}")]
    output("rpmbuild", "-bb", "--quiet", "--target", f"{arch}-linux", *defines, HERE / "gust.spec")


def deb(root, version, arch, out):
    arch = {"x86_64": "amd64", "aarch64": "arm64"}[arch]
    (root / "usr/share/zsh/site-functions").rename(root / "usr/share/zsh/vendor-completions")
    fields = {
        "Package": "gust", "Version": version.replace("-", "~"), "Architecture": arch, "Section": "net",
        "Priority": "optional", "Maintainer": "The Gust authors", "Conflicts": "nats-server",
        "Installed-Size": sum(f.lstat().st_size for f in root.rglob("*") if f.is_file()) >> 10,
        "Description": f"{manual.SUMMARY}\n {DESCRIPTION}",
    }
    put(root / "DEBIAN/control", "".join(f"{name}: {value}\n" for name, value in fields.items()))
    put(root / "DEBIAN/conffiles", "/etc/gust/gust.conf\n")
    for script in ("postinst", "prerm"):
        put(root / "DEBIAN" / script, HERE / script, 0o755)
    output("dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", root, out / f"gust_{version}_{arch}.deb")


def main(binary, arch, out):
    os.umask(0o022)
    binary, out = Path(binary).resolve(), Path(out).resolve()
    emulator = [] if arch == platform.machine() else [f"qemu-{arch}-static"]
    version = output(*emulator, binary, "--version").split()[1]
    commands = manual.read(lambda *words: output(*emulator, binary, *words, "--help"))
    crates = sbom.crates(f"{arch}-unknown-linux-musl")
    name = f"gust-{version}-linux-{arch}"
    put(out / name, binary, 0o755)
    put(out / f"{name}.cdx.json", json.dumps(sbom.cyclonedx(crates, version, binary), indent=1) + "\n")
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder) / "root"
        stage(root, binary, commands, version, crates)
        archive(root, out / f"{name}.tar.gz")
        rpm(root, version, arch, out)
        deb(root, version, arch, out)
    sums = (f"{hashlib.sha256(f.read_bytes()).hexdigest()}  {f.name}\n" for f in sorted(out.glob(f"gust?{version}[-_]*")))
    put(out / "SHA256SUMS", "".join(sums))


if __name__ == "__main__":
    main(*sys.argv[1:])
