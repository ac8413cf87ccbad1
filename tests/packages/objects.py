"""The chart and the plain manifests as Kubernetes objects."""

import functools
import json
from pathlib import Path

import helm_python as helm
import kubernetes_validate
import yaml

CONFIG = Path(__file__).resolve().parents[2] / "config"
CHART = CONFIG / "chart" / "gust"


def overlay(below, above):
    """Lays a tree of values over another."""
    for key, value in above.items():
        if isinstance(value, dict) and isinstance(below.get(key), dict):
            overlay(below[key], value)
        else:
            below[key] = value
    return below


def values(text):
    """Values as typed after `--set`, one a line, or as YAML."""
    if "=" not in text.split("\n")[0]:
        return yaml.safe_load(text) or {}
    out = {}
    for line in text.split():
        overlay(out, helm.parse_set_string(line))
    return out


@functools.cache
def render(text="", chart=CHART, release="nats"):
    """The objects of a release and its notes."""
    with helm.Chart.load(str(chart)) as loaded:
        files = loaded.render(values(text), name=release, namespace="prod")
    notes = "".join(text for name, text in files.items() if name.endswith("NOTES.txt"))
    documents = [d for name, text in files.items() if name.endswith(".yaml") for d in yaml.safe_load_all(text)]
    return [d for d in documents if d], notes


def manifest(name):
    """The objects of a file for `kubectl apply`."""
    return list(yaml.safe_load_all((CONFIG / "manifests" / name).read_text()))


def validate(objects):
    """Checks objects against the schemas of Kubernetes; unknown fields are errors."""
    for o in objects:
        if o["apiVersion"].startswith("monitoring.coreos.com/"):
            continue  # Not of Kubernetes; their content is checked by itself.
        try:
            kubernetes_validate.validate(o, kubernetes_validate.latest_version(), strict=True)
        except kubernetes_validate.ValidationError as e:
            where = "/".join(map(str, e.path))
            raise AssertionError(f"{o['kind']} {o['metadata']['name']}: {where}: {e.message}") from None


def one(objects, kind, name=None):
    """The object of a kind."""
    found = [o for o in objects if o["kind"] == kind and name in (None, o["metadata"]["name"])]
    if len(found) != 1:
        raise AssertionError(f"{len(found)} objects {kind} {name or ''}")
    return found[0]


def dashboard_queries():
    """Every query of the dashboard, for all instances and a short interval."""
    board = json.loads((CHART / "files" / "dashboard.json").read_text())
    for panel in board["panels"]:
        for target in panel.get("targets", []):
            query = target["expr"].replace("$instance", ".*").replace("$__rate_interval", "10s")
            yield panel["title"], query
