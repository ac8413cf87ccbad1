"""What is in the binary: as a CycloneDX document, and as the licences that have to go with it."""

import hashlib
import json
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, cwd=ROOT).stdout


def crates(triple):
    """Cargo's descriptions of the crates of others that are linked for a target."""
    # The metadata alone would add what the features of tests bring along.
    tree = output("cargo", "tree", "--locked", "-p", "gust-server", "--target", triple,
                  "--edges", "normal,no-proc-macro", "--prefix", "none")
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.M))
    known = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", triple))
    found = [p for p in known["packages"] if p["source"] and (p["name"], p["version"]) in linked]
    return sorted(found, key=lambda p: (p["name"], p["version"]))


def component(kind, name, version, licence, sha256=None):
    made = {"type": "library", "name": name, "version": version, "purl": f"pkg:{kind}/{name}@{version}",
            "licenses": [{"expression": re.sub(r"\s*/\s*", " OR ", licence)}]}
    return made | ({"hashes": [{"alg": "SHA-256", "content": sha256}]} if sha256 else {})


def cyclonedx(linked, version, binary):
    lock = re.findall(r'name = "(.+)"\nversion = "(.+)"\nsource = .+\nchecksum = "(.+)"', (ROOT / "Cargo.lock").read_text())
    sums = {(name, release): digest for name, release, digest in lock}
    parts = [component("cargo", c["name"], c["version"], c["license"], sums[c["name"], c["version"]]) for c in linked]
    console = json.loads((ROOT / "tests/browser/vendor/package-lock.json").read_text())["packages"]
    for name in sorted(console[""]["dependencies"].keys() - {"esbuild"}):
        package = console[f"node_modules/{name}"]
        parts.append(component("npm", name, package["version"], package["license"]))
    parts.append(component("generic", "rust-std", output("rustc", "-V").split()[1], "MIT OR Apache-2.0"))
    # That of the Zig which build.sh pins.
    parts.append(component("generic", "musl", "1.2.5", "MIT"))
    whole = component("generic", "gust", version, "Apache-2.0", hashlib.sha256(binary.read_bytes()).hexdigest())
    return {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
            "metadata": {"component": whole | {"type": "application"}}, "components": parts}


def licences(linked):
    """Each text once, under the names of all that have it."""
    texts = {(ROOT / "LICENSE").read_text(): ["gust"],
             (ROOT / "admin/console/vendor/LICENSES.txt").read_text(): ["the console's libraries"]}
    for crate in linked:
        files = sorted(f for f in Path(crate["manifest_path"]).parent.iterdir()
                       if f.is_file() and re.match("licen[cs]e|copying|notice", f.name, re.I))
        for text in [f.read_text(errors="replace") for f in files] or [crate["license"]]:
            texts.setdefault(text, []).append(f"{crate['name']} {crate['version']}")
    return "\n".join(f"==== {', '.join(names)}\n\n{text}" for text, names in texts.items())
