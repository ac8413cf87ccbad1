"""The files that config/release/build.sh has put into RELEASE_DIR."""

import hashlib
import json
import os
import platform
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import ROOT, Server, equal, has
from kubelet import sh
from rawnats import Client

FILES = Path(os.environ["RELEASE_DIR"])
ARCH = platform.machine()


def file(pattern):
    (found,) = FILES.glob(pattern)
    return found


def binaries():
    """Each keeps what it has acknowledged, that of another architecture under qemu."""
    has([f.name.split("-")[-1] for f in FILES.iterdir()], ARCH)
    for binary in FILES.glob("gust-*-linux-*64"):
        arch, server = binary.name.split("-")[-1], Server(str(binary))
        if arch != ARCH:
            server.binary = server.dir / "gust"
            server.binary.write_text(f'#!/bin/sh\nexec qemu-{arch}-static "{binary}" "$@"\n')
            server.binary.chmod(0o755)
        with server:
            client = Client(server.port, timeout=60)
            client.api("STREAM.CREATE.S", {"name": "S"})
            equal(client.request("S", "1").json()["seq"], 1, "sequence")
            server.kill9()
            equal(Client(server.start().port, timeout=60).api("STREAM.INFO.S")["state"]["messages"], 1, "messages")


def reproducible():
    """The binary names no directory of this machine, and packing it again gives the same bytes."""
    binary = file(f"gust-*-linux-{ARCH}")
    equal(str(Path.home() / ".cargo").encode() in binary.read_bytes(), False, "cargo's directory is named")
    subprocess.run(["sha256sum", "--quiet", "-c", "SHA256SUMS"], cwd=FILES, check=True)
    epoch = sh("rpm", "-qp", "--qf", "%{BUILDTIME}", file(f"*.{ARCH}.rpm"))
    with tempfile.TemporaryDirectory() as again:
        sh("env", f"SOURCE_DATE_EPOCH={epoch}", sys.executable, ROOT / "config/release/package.py", binary, ARCH, again)
        sums = (Path(again) / "SHA256SUMS").read_text().splitlines()
    equal(len(sums), 5, "files")
    has((FILES / "SHA256SUMS").read_text(), *sums)


def packages():
    """dpkg and rpm install them into an empty root, and removing them keeps what the operator made."""
    deb, rpm = file(f"*_{sh('dpkg', '--print-architecture').strip()}.deb"), file(f"*.{ARCH}.rpm")
    for tool, install, remove in (
        (["dpkg", "--force-script-chrootless", "--log=/dev/null"], ["-i", deb], ["-r", "gust"]),
        (["rpm", "--noscripts", "--nodeps"], ["-i", rpm], ["-e", "gust"]),
    ):
        with tempfile.TemporaryDirectory() as folder:
            root = Path(folder)
            (root / "var/lib/dpkg").mkdir(parents=True)
            sh(*tool, f"--root={root}", *install)
            has(sh("chroot", root, "/usr/bin/nats-server", "-v"), "nats-server: v2.")
            has((root / "usr/lib/systemd/system/gust.service").read_text(), "/usr/bin/gust")
            if deb in install:
                has((root / "etc/passwd").read_text(), "gust:")
            (root / "etc/gust/gust.conf").write_text("changed")
            sh(*tool, f"--root={root}", *remove)
            equal((root / "usr/bin/gust").exists(), False, "the binary is left")
            equal([f.read_text() for f in (root / "etc/gust").iterdir()], ["changed"], "the configuration")


def manual():
    with tempfile.TemporaryDirectory() as folder:
        sh("tar", "-xf", file(f"*-{ARCH}.tar.gz"), "-C", folder)
        page = subprocess.run(["groff", "-man", "-ww", "-Tutf8", "-P-cbou", f"{folder}/share/man/man1/gust.1"],
                              capture_output=True, text=True)
        equal(page.stderr, "", "groff")
        has(page.stdout, "JETSTREAM OPTIONS", "GUST IMPORT", "store_dir")
        for line, want in {"imp": "import", "auth ex": "explain", "import --fr": "--from", "-js --store": "--store_dir"}.items():
            words = ["gust", *line.split()]
            script = (f". {folder}/share/bash-completion/completions/gust; COMP_WORDS=(gust {line}) COMP_CWORD={len(words) - 1};"
                      f'_gust gust {words[-1]} {words[-2]}; echo "${{COMPREPLY[*]}}"')
            equal(sh("bash", "-c", script).strip(), want, line)


def sbom():
    """It is of this binary, and lists what is linked but not what only tests use."""
    document = json.loads(file(f"*-{ARCH}.cdx.json").read_text())
    digest = hashlib.sha256(file(f"gust-*-linux-{ARCH}").read_bytes()).hexdigest()
    equal(document["metadata"]["component"]["hashes"][0]["content"], digest, "hash")
    names = {component["name"] for component in document["components"]}
    equal(names & {"rustls", "preact", "async-nats", "syn"}, {"rustls", "preact"}, "components")
