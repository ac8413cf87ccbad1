"""What people run beside NATS, against the three pods of the chart. The programs are in ecosystem/."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from pathlib import Path

import yaml
from harness import CACHE, equal, until
from kubelet import sh
from objects import CHART, dashboard_queries
from traffic import PATIENCE, Session, Traffic

HERE = Path(__file__).resolve().parent / "ecosystem"
TOOLS = CACHE / "ecosystem"


def example(pods, *command):
    sh("timeout", str(PATIENCE), *command, f"nats://{pods[0].address}:4222")


def nack(pods):
    example(pods, TOOLS / "nack")


def watermill(pods):
    example(pods, TOOLS / "watermill")


def faststream(pods):
    example(pods, sys.executable, HERE / "fast_stream.py")


def nestjs(pods):
    # Imports look only beside the file.
    example(pods, "node", shutil.copy(HERE / "nest.mjs", TOOLS))


def keda(pods):
    """Whichever pod the scaler asks first, it finds the consumer's leader and there the backlog."""
    session = Session([(pods[0].address, 4222)])
    for replicas in (1, 3):
        name = f"JOBS{replicas}"
        session.request(f"$JS.API.STREAM.CREATE.{name}", {"name": name, "num_replicas": replicas})
        worker = {"stream_name": name, "config": {"durable_name": "worker", "ack_policy": "explicit"}}
        session.request(f"$JS.API.CONSUMER.CREATE.{name}.worker", worker)
        for n in range(7):
            session.request(name, "job", {"Nats-Msg-Id": n})
        session.client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{name}.worker", "2", reply=session.client.new_inbox())
        for pod in pods:
            until(lambda: backlog(pods, pod, name) == (5, 2), f"{pod.name} leads to the backlog of {name}", 60)


def backlog(pods, first, stream):
    """The requests of KEDA's scaler. It takes the names of pods from the routes in /varz."""
    jsz = lambda pod: json.loads(pod.get("/jsz?acc=%24G&config=true&consumers=true")[1])
    equal(jsz(first)["meta_cluster"]["cluster_size"], 3, "cluster_size")
    varz = json.loads(first.get("/varz")[1])
    equal(varz.get("connect_urls"), None, "advertised addresses")
    for url in varz["cluster"]["urls"]:
        (pod,) = (p for p in pods if p.name == url.split(".")[0])
        streams = [s for a in jsz(pod).get("account_details", []) if a["id"] == "$G" for s in a.get("stream_detail", [])]
        for consumer in (c for s in streams if s["name"] == stream for c in s.get("consumer_detail", [])):
            if consumer["cluster"].get("leader") == pod.name:
                return consumer["num_pending"], consumer["num_ack_pending"]
    return None


def dashboards(pods):
    """A real Prometheus scrapes servers that have work, and the real exporter beside each. Every
    query of our board and of the exporter's boards returns data, and each metric of an alert."""
    queries = [query for _, query in dashboard_queries()]
    queries += sorted(set(re.findall(r"\bgust_\w+", (CHART / "files" / "alerts.yaml").read_text())))
    queries.remove("gust_certificate_expiry_time_seconds")  # These pods have no TLS; tests of the console do.
    for board in ("grafana-nats-dash.json", "grafana-jetstream-dash.json"):
        text = (Path(os.environ["EXPORTER_SOURCE"]) / "walkthrough" / board).read_text()
        found = [json.loads(query) for query in re.findall(r'"expr": (".+")', text)]
        assert found, f"{board} has no queries"
        queries += [re.sub(r"\$\w+", ".*", query.replace("$__rate_interval", "1m")) for query in found]
    with contextlib.ExitStack() as stack:
        def start(*command):
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        stack.enter_context(Traffic([(pod.address, 4222) for pod in pods]))
        targets = []
        for port, pod in enumerate(pods, 7777):
            flags = "-varz -connz -routez -subz -gatewayz -leafz -jsz=all".split()
            start(TOOLS / "prometheus-nats-exporter", f"-port={port}", *flags, f"http://{pod.address}:8222")
            targets += [f"127.0.0.1:{port}", f"{pod.address}:8222"]
        config = {"global": {"scrape_interval": "1s"},
                  "scrape_configs": [{"job_name": "nats", "static_configs": [{"targets": targets}]}]}
        (Path(folder) / "prometheus.yml").write_text(yaml.safe_dump(config))
        start("prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data",
              "--web.listen-address=127.0.0.1:9090")
        for query in queries:
            until(lambda: ask(query), f"there is data for {query}", 60)
        lint(f"http://{pods[0].address}:8222/metrics?jsz=all")


def lint(url):
    """promtool reads the metrics, and objects only to names that have to be the exporter's."""
    with urllib.request.urlopen(url, timeout=60) as answer:
        text = answer.read().decode()
    done = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True)
    inherited = re.compile(r"(gnatsd|jetstream)_\w+ .*should ")
    equal([line for line in done.stderr.splitlines() if not inherited.match(line)], [], "promtool's findings")


def ask(query):
    """What Prometheus answers; NaN is no data."""
    url = "http://127.0.0.1:9090/api/v1/query?" + urllib.parse.urlencode({"query": query})
    try:
        with urllib.request.urlopen(url, timeout=5) as answer:
            result = json.load(answer)["data"]["result"]
    except urllib.error.HTTPError as e:
        if e.code == 503:
            return None  # It is still starting.
        raise AssertionError(f"{query}: {e.read().decode()}") from None
    except OSError:
        return None
    return [r for r in result if r["value"][1] != "NaN"]
