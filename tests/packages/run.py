"""What is installed: chart, manifests, image, unit, alerts. See tests/packages.sh."""

import base64
import contextlib
import json
import math
import os
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "foreign"))

import ecosystem
import helm_python as helm
import jsonschema
import release
import yaml
from harness import ROOT, Server, Suite, equal, has, server_binary, until
from kubelet import Workload, sh, wire_node
from objects import CHART, CONFIG, manifest, one, overlay, render, validate, values
from rawnats import Client, Closed, Raw, TimedOut
from traffic import Traffic

suite = Suite("packages")

# The command of the product's documentation.
TYPED = """config.cluster.enabled=true config.cluster.replicas=3 config.jetstream.enabled=true
config.jetstream.fileStore.pvc.size=200Gi config.jetstream.fileStore.pvc.storageClassName=ssd"""

STREAMS = """
config: { jetstream: { enabled: true }, admin: { enabled: true }, leafnodes: { enabled: true }, mqtt: { enabled: true } }
users:
  shop: { account: SHOP }
  audit: { account: SHOP, password: "of \\"her\\" own $X", permissions: { subscribe: "audit.>" } }
  billing: { account: BILLING }
  ops: { account: $SYS }
promExporter: { podMonitor: { enabled: true } }
"""

SECURED = """
tlsCA: { enabled: true, secretName: ca }
config:
  nats: { tls: { enabled: true, secretName: nats-tls } }
  monitor: { tls: { enabled: true } }
  websocket: { enabled: true }
  gateway: { enabled: true }
  admin: { enabled: true, tls: { enabled: true, secretName: nats-tls } }
  merge: { max_payload: << 8MB >>, mappings: { from: to } }
container: { env: { TZ: UTC } }
promExporter: { podMonitor: { enabled: true } }
"""

EVERYTHING = """
preset: large
global: { labels: { team: messaging }, image: { registry: registry.example.com, pullSecretNames: [pull] } }
config:
  cluster: { enabled: true, replicas: 5, routeURLs: { user: route, password: "p@ss", useFQDN: true } }
  jetstream: { enabled: true, memoryStore: { enabled: true }, merge: { domain: hub } }
  gateway: { enabled: true }
  resolver: { enabled: true, merge: { type: full } }
  websocket: { enabled: true, ingress: { enabled: true, hosts: [a.example.com], className: nginx, tlsSecretName: a } }
container: { ports: { nats: { hostPort: 4222 } } }
serviceAccount: { enabled: true }
service: { merge: { spec: { type: LoadBalancer } }, ports: { monitor: { enabled: true } } }
networkPolicy: { enabled: true, gateways: [{ ipBlock: { cidr: 10.1.0.0/16 } }], monitoring: [{ namespaceSelector: {} }] }
podTemplate: { topologySpreadConstraints: { topology.kubernetes.io/zone: }, merge: { spec: { priorityClassName: high } } }
promExporter: { podMonitor: { enabled: true } }
prometheusRule: { enabled: true }
dashboard: { enabled: true }
natsBox: { enabled: false }
"""

MEMORY = "config.jetstream.enabled=true config.jetstream.memoryStore.enabled=true"

# What is refused, and what the refusal has to say.
REFUSED = {
    "config.cluster.enabled=true config.cluster.replicas=2": ["replicas is 2", "majority", "Use 1, 3 or 5"],
    "config.cluster.enabled=true config.cluster.replicas=4": ["replicas is 4", "Use 1, 3 or 5"],
    "config.jetstream.fileStore.pvc.size=20GB": ["config.jetstream.fileStore.pvc.size", "20GB", "as in 20Gi"],
    "config.jetstream.fileStore.maxSize=20": ["config.jetstream.fileStore.maxSize", "as in 20Gi"],
    "config.jetstream.memoryStore.maxSize=1.5Gi": ["config.jetstream.memoryStore.maxSize", "a whole number"],
    "config.resolver.pvc.size=1GB": ["config.resolver.pvc.size", "as in 20Gi"],
    "container.resources.limits.memory=2GB": ["2GB", "as in 2Gi"],
    "config.clutser.enabled=true": ["'clutser' not allowed"],
    "preset=huge": ["/preset", "'nano', 'micro', 'small'"],
    "config.mqtt.enabled=true": ["Set config.jetstream.enabled"],
    "config.mqtt.prot=1": ["/config/mqtt"],
    "config.profiling.enabled=true": ["no profiling yet"],
    "config.gateway.enabled=true networkPolicy.enabled=true": ["networkPolicy.gateways"],
    "config.nats.tls.enabled=true": ["there is no certificate", "config.nats.tls.secretName"],
    "config.websocket.ingress.enabled=true": ["config.websocket.enabled", "ingress.hosts"],
    "natsBox.enabled=true": ["Set natsBox.enabled to false", "port-forward"],
    "natsBox.container.image.tag=x": ["Set natsBox.enabled to false"],
    "reloader.enabled=true": ["Set reloader.enabled to false", "-sl=reload"],
    "users.shop.password=a config.merge.authorization.token=b": ["Declare all users in one place"],
    "config.jetstream.enabled=true users.a.account=A users.b.password=b": ["users.b", "Give each user an account"],
    f"{MEMORY} preset=nano": ["Use a larger preset"],
    f"{MEMORY} config.jetstream.memoryStore.maxSize=1Gi": ["maxSize is 1Gi", "512Mi", "larger preset"],
    f"{MEMORY} preset=large config.jetstream.memoryStore.maxSize=1Gi container.merge.resources.limits.memory=1G": ["uses 1G"],
}


def container_of(objects):
    return one(objects, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]


def refusal(text, *where):
    try:
        render(text, *where)
    except helm.HelmError as e:
        return str(e)
    raise AssertionError(f"taken: {text} {where}")


def refuses():
    for text, parts in REFUSED.items():
        has(refusal(text), *parts)


@contextlib.contextmanager
def finding(template, lookup, found):
    """Rendering alone has no cluster to look into, so a copy of the chart is given what it would find."""
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(shutil.copytree(CHART, Path(folder) / "gust"))
        file = copy / "templates" / template
        equal(file.read_text().count(lookup), 1, "look-ups")
        file.write_text(file.read_text().replace(lookup, found))
        yield copy


def refuses_other_releases():
    """An upgrade goes over a release of this chart, and not over one of the official chart."""
    def running(name, labels):
        sets = json.dumps({name: {"spec": {"selector": {"matchLabels": labels}}}})
        return finding("_check.tpl", 'lookup "apps/v1" "StatefulSet" $namespace $name', f"get (fromJson `{sets}`) $name")

    def official(release):
        return {f"app.kubernetes.io/{k}": v for k, v in {"name": "nats", "instance": release, "component": "nats"}.items()}

    for release, name in (("nats", "nats"), ("bus", "bus-nats")):
        with running(name, official(release)) as chart:
            has(refusal(TYPED, chart, release), f"StatefulSet {name} ", "another release name", "docs/migrating.md")
            render(TYPED, chart, "gust")
    with running("bus-nats", official("bus-nats")) as chart:
        render(TYPED, chart, "bus")
    with running("nats", one(render(TYPED)[0], "StatefulSet")["spec"]["selector"]["matchLabels"]) as chart:
        render(TYPED, chart)


def sizes():
    """Nothing of the preset stays beside resources that are given."""
    small = {"cpu": "1", "memory": "512Mi"}
    for text, resources, connections, room in (
        ("", {"requests": small, "limits": small}, "5000", "96Mi"),
        ("preset=nano container.resources.limits.memory=5Gi", {"limits": {"memory": "5Gi"}}, "40000", "768Mi"),
        ("container.resources.limits.memory=1.5G", {"limits": {"memory": "1.5G"}}, "10000", "192Mi"),
        ("container.resources.limits.memory=2147483648", {"limits": {"memory": 2 << 30}}, "20000", "384Mi"),
        ("container.merge.resources.limits.memory=256Mi", {"limits": {"memory": "256Mi"}}, "2000", "32Mi"),
        ("container.merge.resources.requests.cpu=4", {"requests": {"cpu": 4}}, None, "96Mi"),
        ("config.merge.max_connections=7", {"requests": small, "limits": small}, "7", "96Mi"),
    ):
        objects, _ = render(f"{MEMORY} {text}")
        file = dict(re.findall(r"(\w+): (\w+)", one(objects, "Secret", "nats-config")["stringData"]["nats.conf"]))
        got = container_of(objects)["resources"], file.get("max_connections"), file["max_memory_store"]
        equal(got, (resources, connections, room), text)


def renders():
    for text in ("", TYPED, STREAMS, SECURED, EVERYTHING):
        validate(render(text)[0])
    equal([m for m in helm.lint(str(CHART), strict=True)["messages"] if m["severity"] > 1], [], "lint")
    objects, _ = render(TYPED)
    stateful = one(objects, "StatefulSet")["spec"]
    equal(stateful["replicas"], 3, "replicas")
    claim = stateful["volumeClaimTemplates"][0]["spec"]
    equal((claim["resources"]["requests"]["storage"], claim["storageClassName"]), ("200Gi", "ssd"), "claim")


def versions_agree():
    """The chart and the manifests install the server of this repository."""
    version = re.search(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]
    for file in CONFIG.rglob("Chart.yaml"):
        chart = yaml.safe_load(file.read_text())
        equal((chart["version"], chart["appVersion"]), (version, version), file)
    files = [*(CONFIG / "manifests").iterdir(), CONFIG / "chart" / "official-values.yaml", CONFIG / "cozystack" / "definition.yaml"]
    for file in files:
        for tag in re.findall(r"(?<!//)gust:(\d\S*)|tag: (\S+)", file.read_text()):
            equal("".join(tag), version, file.name)


def password(objects, user, secret="nats-credentials"):
    """What the Secret of the release says."""
    return base64.b64decode(one(objects, "Secret", secret)["data"][user]).decode()


def keeps_passwords():
    """An upgrade finds the Secret of the release before."""
    found = 'dict "data" (dict "shop" ("of before" | b64enc) "audit" ("old" | b64enc))'
    with finding("_config.tpl", 'lookup "v1" "Secret" $namespace (include "gust.credentials" .)', found) as copy:
        objects, _ = render(STREAMS, copy)
    equal(password(objects, "shop"), "of before", "a generated password")
    equal(password(objects, "audit"), 'of "her" own $X', "a given password")
    equal(len(password(objects, "billing")), 32, "length of a new one")


def connect(pod, user=None, secret=None):
    """A client of a pod's server."""
    login = {"user": user, "pass": secret} if user else {}
    return Client(pod.port("nats" if "nats" in str(pod.container["ports"]) else "client"), timeout=30, host=pod.address, **login)


def cluster(objects, image):
    """Three servers find each other, and one leaves without its clients noticing more than a word."""
    with Workload(objects, image) as workload:
        first, second, third = workload.pods
        for pod in workload.pods:
            until(lambda: len({r["remote_name"] for r in json.loads(pod.get("/routez", 8222)[1])["routes"]}) == 2,
                  f"{pod.name} knows the others", 60)
        for pod in workload.pods:
            until(lambda: pod.get("/healthz", 8222)[0] == 200, f"{pod.name} is well", 60)
        reader, writer = connect(first), connect(second)
        reader.subscribe("orders")
        reader.flush()
        until(lambda: writer.publish("orders", "1") or received(reader), "a message comes from another server")
        # The kubelet ends a pod: clients are told at once, and served on meanwhile.
        first.terminate()
        told = until(lambda: information(reader), "clients are told to leave")
        equal(told.get("ldm"), True, "ldm")
        writer.publish("orders", "2")
        until(lambda: reader.pull().data == b"2", "a message comes after SIGTERM")
        equal(first.probe("readinessProbe"), False, "readiness while it leaves")
        reader.close()
        first.gone()
        first.start().ready()
        until(lambda: len(json.loads(third.get("/routez", 8222)[1])["routes"]) > 0, "the others have it back", 60)


def received(client):
    try:
        return client.pull(timeout=0.2)
    except TimedOut:
        return None


def information(client):
    """The next INFO of the server."""
    op = client.next()
    return json.loads(op.text) if op.kind == "INFO" else None


def streams(objects, image, user=None):
    """What was acknowledged is there when the pod comes back on its volume."""
    secret = user and password(objects, user)
    with Workload(objects, image) as workload:
        (pod,) = workload.pods
        client = connect(pod, user, secret)
        client.api("STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.>"]})
        equal(client.request("orders.a", "1").json()["seq"], 1, "sequence")
        client.close()
        pod.terminate()
        pod.gone()
        pod.start().ready()
        client = connect(pod, user, secret)
        equal(client.api("STREAM.INFO.ORDERS")["state"]["messages"], 1, "messages after a restart")
        if user:
            logins(objects, pod)
            served = {p["name"]: p["port"] for p in one(objects, "Service", "nats")["spec"]["ports"]}
            equal(served, {"nats": 4222, "leafnodes": 7422, "mqtt": 1883}, "ports of the Service")
            for port in served.values():
                Raw(port, pod.address).close()
            equal(pod.get("/", 8322)[0], 0, "the console without TLS, from outside of the pod")


def starts_when_full(image):
    """A server that has no room serves reads and purges, so its pod has to become ready."""
    objects, _ = render("config.jetstream.enabled=true config.jetstream.fileStore.maxSize=1Mi")
    with Workload(objects, image) as workload:
        (pod,) = workload.pods
        client = connect(pod)
        client.api("STREAM.CREATE.S", {"name": "S"})
        until(lambda: "error" in client.request("S", "x" * 100_000).json(), "publishes are refused", 60)
        pod.kill()
        pod.start().ready()
        until(lambda: pod.get("/healthz")[0] == 503, "/healthz tells of it", 60)
        equal(pod.probe("startupProbe"), True, "the startup probe")


def probes_agree():
    """What `starts_when_full` shows of the chart holds for the other ways too."""
    path = lambda container: container["startupProbe"]["httpGet"]["path"]
    official = values((CONFIG / "chart" / "official-values.yaml").read_text())["container"]["merge"]
    for other in (container_of(manifest("single.yaml")), container_of(manifest("cluster.yaml")), official):
        equal(path(other), path(container_of(render()[0])), "the startup probe")


def logins(objects, pod):
    """Each declared user may do what it was declared for, and nobody else anything."""
    for user, wrong in (("shop", "guess"), (None, None)):
        try:
            connect(pod, user, wrong)
        except Closed as e:
            has(str(e), "Authorization Violation")
        else:
            raise AssertionError(f"{user} got in with {wrong}")
    audit = connect(pod, "audit", password(objects, "audit"))
    audit.send("SUB orders.> 9\r\nPING\r\n")
    until(lambda: 'Violation for Subscription to "orders.>"' in audit.next().text, "a refusal")
    billing = connect(pod, "billing", password(objects, "billing"))
    equal(billing.api("STREAM.NAMES")["streams"], None, "streams of another account")
    ops = connect(pod, "ops", password(objects, "ops"))
    has(ops.request("$SYS.REQ.SERVER.PING").json()["server"]["name"], "nats-0")


def certified():
    """A new key and its certificate."""
    with tempfile.TemporaryDirectory() as folder:
        sh("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
           "-subj", "/CN=nats", "-keyout", f"{folder}/key", "-out", f"{folder}/certificate")
        return [(Path(folder) / name).read_text() for name in ("key", "certificate")]


def renews(pod, notes):
    """The command in the notes loads what the kubelet has put in the place of a certificate."""
    key, certificate = certified()
    for file in pod.dir.rglob("tls.key"):
        file.write_text(key)
        file.with_name("tls.crt").write_text(certificate)
    command = re.search(r"renewed certificate.*\n.* -- (.+)", notes)[1]
    equal(pod.execute(command.split()).returncode, 0, command)
    until(lambda: ssl.get_server_certificate((pod.address, pod.port("monitor"))) == certificate, "the new one is served", 60)


def secured(image):
    """Certificates from Secrets, probes and scrapes over HTTPS."""
    key, certificate = certified()
    objects, notes = render(SECURED)
    endpoint = one(objects, "PodMonitor")["spec"]["podMetricsEndpoints"][0]
    equal((endpoint["scheme"], endpoint.get("tlsConfig")), ("https", {"insecureSkipVerify": True}), "the scrape")
    secrets = [
        {"kind": "Secret", "metadata": {"name": "nats-tls"}, "stringData": {"tls.crt": certificate, "tls.key": key}},
        {"kind": "Secret", "metadata": {"name": "ca"}, "stringData": {"ca.crt": certificate}},
    ]
    with Workload(objects + secrets, image) as workload:
        status, body = workload.pods[0].get("/varz", "monitor", "HTTPS")
        equal((status, json.loads(body)["max_payload"], json.loads(body)["tls_required"]), (200, 8 << 20, True), "varz")
        Raw(workload.pods[0].port("gateway"), workload.pods[0].address).close()
        login = json.dumps({"username": "console", "password": password(workload.objects, "console")}).encode()
        request = urllib.request.Request(f"https://{workload.pods[0].address}:8322/api/v1/session", login,
                                         {"Content-Type": "application/json", "Sec-Fetch-Site": "same-origin"})
        has(urllib.request.urlopen(request, context=ssl._create_unverified_context()).read(), b'"admin"')
        renews(workload.pods[0], notes)


def image_as_documented(image):
    """`docker run … -js -m 8222`, and what compose.yaml says."""
    compose = yaml.safe_load((CONFIG / "manifests" / "compose.yaml").read_text())["services"]["nats"]
    data = compose["volumes"][0].split(":")[1]
    for args, mounts in ((["-js", "-m", "8222"], ["/tmp"]), (compose["command"], [data])):
        spec = {
            "securityContext": {"runAsUser": 10001, "fsGroup": 10001},
            "volumes": [{"name": m.strip("/"), "emptyDir": {}} for m in mounts],
            "containers": [{
                "args": args, "ports": [{"name": "nats", "containerPort": 4222}],
                "volumeMounts": [{"name": m.strip("/"), "mountPath": m} for m in mounts],
            } | {k: {"httpGet": {"path": "/healthz", "port": 8222}} for k in ("startupProbe", "readinessProbe", "livenessProbe")}],
        }
        run = {"kind": "StatefulSet", "metadata": {"name": "run"},
               "spec": {"replicas": 1, "serviceName": "run", "template": {"spec": spec}}}
        with Workload([run], image) as workload:
            (pod,) = workload.pods
            equal(connect(pod).api("INFO")["streams"], 0, "streams")
            equal("temporary folder" in pod.log.read_text(), mounts == ["/tmp"], "the warning")
            _, *check = json.loads(os.environ["IMAGE_DESCRIPTION"])["Docker"]["config"]["Healthcheck"]["Test"]
            well = pod.execute(check)
            equal((well.returncode, well.stderr), (0, ""), "HEALTHCHECK")
            store = next(pod.dir.rglob("jetstream"))
            store.rename(store.with_name("gone"))
            until(lambda: pod.execute(check).returncode == 1, "HEALTHCHECK fails without the store", 60)


def no_volume():
    """A server that stores in the file system of its container says what that means."""
    with tempfile.TemporaryDirectory() as folder:
        sh("mount", "-t", "tmpfs", "tmpfs", folder)
        try:
            layers = {name: tempfile.mkdtemp(dir=folder) for name in ("lowerdir", "upperdir", "workdir")}
            root = tempfile.mkdtemp(dir=folder)
            sh("mount", "-t", "overlay", "overlay", "-o", ",".join(map("=".join, layers.items())), root)
            with Server(store=root) as server:
                has(server.log.read_text(), "all streams and consumers are lost with the container", "-v nats:/data")
        finally:
            sh("umount", "--recursive", folder)


def unit():
    """The unit is valid and stays hardened."""
    with tempfile.TemporaryDirectory() as folder:
        text = (CONFIG / "systemd" / "gust.service").read_text()
        path = Path(folder) / "gust.service"
        path.write_text(text.replace("/usr/bin/gust", server_binary()))
        done = subprocess.run(["systemd-analyze", "verify", path], capture_output=True, text=True)
        equal((done.returncode, done.stderr), (0, ""), "systemd-analyze verify")
        sh("systemd-analyze", "security", "--offline=yes", "--threshold=15", str(path))
        (Path(folder) / "etc").mkdir()
        sh("systemd-sysusers", f"--root={folder}", str(CONFIG / "systemd" / "gust.sysusers"))
        has((Path(folder) / "etc" / "passwd").read_text(), "gust:")
    # getifaddrs needs it.
    has(re.search(r"^RestrictAddressFamilies=(.*)", text, re.M)[1].split(), "AF_NETLINK")
    # `gust -t` and `gust import` read the file outside of the unit.
    sh("env", "-i", server_binary(), "-t", "-c", CONFIG / "systemd" / "gust.conf")


def alerts():
    """The rules are valid and fire when they should."""
    rules = CHART / "files" / "alerts.yaml"
    sh("promtool", "check", "rules", str(rules))
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(rules, folder)
        tests = shutil.copy(Path(__file__).parent / "alerts_test.yaml", folder)
        sh("promtool", "test", "rules", str(tests))
        cases = [case for test in yaml.safe_load(Path(tests).read_text())["tests"] for case in test["alert_rule_test"]]
    names = {rule["alert"] for group in yaml.safe_load(rules.read_text())["groups"] for rule in group["rules"]}
    equal(names - {case["alertname"] for case in cases if case.get("exp_alerts")}, set(), "alerts that fire in no test")
    objects, _ = render("prometheusRule.enabled=true promExporter.podMonitor.enabled=true")
    equal(one(objects, "PrometheusRule")["spec"], yaml.safe_load(rules.read_text()), "PrometheusRule")
    endpoint = one(objects, "PodMonitor")["spec"]["podMetricsEndpoints"][0]
    ports = one(objects, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]["ports"]
    has([p["name"] for p in ports], endpoint["port"])


def deletions(image):
    """The pod that leads a stream is deleted under load, again and again; every third is killed."""
    soak, pauses = int(os.environ.get("POD_DELETIONS", 0)), []
    with Workload(render(TYPED)[0], image) as workload, Traffic([(p.address, 4222) for p in workload.pods]) as traffic:
        for turn in range(soak or 3):
            began = time.monotonic()
            traffic.goes_on()
            leader = traffic.leader()
            (pod,) = (p for p in workload.pods if p.name == leader)
            if turn % 3 == 1:
                pod.kill()
            else:
                pod.terminate()
                pod.gone()
            away = traffic.goes_on()
            pod.start().ready()
            pauses.append(max(away, traffic.goes_on()))
            if soak:
                time.sleep(max(0, began + 60 - time.monotonic()))
    print(f"{len(traffic.acked)} acks, none lost; longest wait at each deletion:", *(f"{p:.2f} s" for p in pauses))
    if soak:
        assert sorted(pauses)[math.ceil(0.99 * soak) - 1] < 3, "p99 of the time without acks is 3 s or more"


def replicates(pods, user, secret, storage="file"):
    client = connect(pods[0], user, secret)
    config = {"name": "S", "num_replicas": 3, "storage": storage}
    until(lambda: "error" not in client.request("$JS.API.STREAM.CREATE.S", config).json(), "a stream has three replicas", 60)
    until(lambda: b'"seq"' in client.request("S", "1").data, "it takes a message", 60)


def in_memory(image):
    """Servers without volumes for files, whose routes have a login that a URL has to escape."""
    given = values(f"{MEMORY} config.jetstream.fileStore.enabled=false config.cluster.enabled=true")
    given["config"]["cluster"]["routeURLs"] = {"user": "a route", "password": "one + two@3"}
    objects, _ = render(json.dumps(given))
    validate(objects)
    equal(one(objects, "StatefulSet")["spec"]["volumeClaimTemplates"], None, "claims")
    with Workload(objects, image) as workload:
        replicates(workload.pods, None, None, "memory")
        until(lambda: workload.pods[0].get("/healthz")[0] == 200, "no room for files is no fault", 60)


def cluster_sample(image):
    """config/samples/cluster.conf as it is, on machines with the names it has."""
    objects = manifest("cluster.yaml")
    one(objects, "ConfigMap")["data"]["nats.conf"] = (CONFIG / "samples" / "cluster.conf").read_text()
    spec = one(objects, "StatefulSet")["spec"]
    spec["serviceName"] = "example.internal"
    container = spec["template"]["spec"]["containers"][0]
    container["env"][0]["name"] = "SERVER_NAME"
    container["volumeMounts"][-1]["mountPath"] = "/var/lib/gust"
    with Workload(objects, image) as workload:
        replicates(workload.pods, "app", "change-me")


def cozystack(image):
    """From the resource to pods, in the steps of the platform and of Flux."""
    folder = CONFIG / "cozystack"
    definition = one(yaml.safe_load_all((folder / "definition.yaml").read_text()), "ApplicationDefinition")["spec"]
    resource = yaml.safe_load((folder / "example.yaml").read_text())
    schema = json.loads(definition["application"]["openAPISchema"])
    jsonschema.validate(resource["spec"], schema)
    equal(schema["properties"].keys(), yaml.safe_load((folder / "nats/values.yaml").read_text()).keys(), "fields")
    name = resource["metadata"]["name"]
    made, _ = render(json.dumps(resource["spec"]), folder / "nats", definition["release"]["prefix"] + name)
    inner = one(made, "HelmRelease")
    objects, _ = render(json.dumps(inner["spec"]["values"]), CHART, inner["metadata"]["name"])
    validate(objects)
    shown = lambda kind: definition[kind]["include"][0]["resourceNames"][0].replace("{{ .name }}", name)
    one(objects, "Service", shown("services"))
    labels = one(objects, "StatefulSet")["spec"]["template"]["metadata"]["labels"]
    has(list(labels.items()), *one(made, "WorkloadMonitor")["spec"]["selector"].items())
    with Workload(objects, image) as workload:
        replicates(workload.pods, "shop", password(objects, "shop", shown("secrets")))


def moving_in(image):
    """The Job of the guide fits the release beside it, and the image has its command."""
    objects = manifest("import.yaml")
    validate(objects)
    spec = one(objects, "Job")["spec"]["template"]["spec"]
    program, *args = spec["containers"][0]["command"]
    new, _ = render(TYPED, CHART, "gust")
    one(new, "Service", re.search(r"//(.+):4222", args[-1])[1])
    one(render(TYPED + " service.name=nats", CHART, "gust")[0], "Service", "nats")
    claim = one(new, "StatefulSet")["spec"]["volumeClaimTemplates"][0]["metadata"]["name"]
    old = [volume["persistentVolumeClaim"]["claimName"] for volume in spec["volumes"]]
    equal([name for name in old if name.startswith(claim)], [], "old claims that the new release would take")
    done = subprocess.run(["chroot", image, f"/usr/local/bin/{program}", *args], capture_output=True, text=True)
    has(done.stdout + done.stderr, "/old/0")


def readme():
    """Each way to install has its lines."""
    lines = re.search(r"## Install it\n.*?```(.*?)```", (ROOT / "README.md").read_text(), re.S)[1]
    has(lines, "config/chart/gust", "manifests/cluster.yaml", "manifests/compose.yaml", "cozystack/example.yaml")
    equal([path for path in re.findall(r"config/\S+", lines) if not (ROOT / path).exists()], [], "files that are not there")


def official(chart, image):
    given = overlay(values(TYPED), values((CONFIG / "chart" / "official-values.yaml").read_text()))
    cluster(render(json.dumps(given), chart)[0], image)


def beside(image):
    checks = (ecosystem.nack, ecosystem.keda, ecosystem.faststream, ecosystem.nestjs, ecosystem.watermill, ecosystem.dashboards)
    # The exporter's boards divide by the room for streams in memory.
    with Workload(render(TYPED + " config.jetstream.memoryStore.enabled=true")[0], image) as workload:
        replicates(workload.pods, None, None)
        for check in checks:
            suite.run(f"ecosystem-{check.__name__}", check, workload.pods)


suite.run("chart-renders", renders)
suite.run("chart-refuses", refuses)
suite.run("chart-refuses-other-releases", refuses_other_releases)
suite.run("chart-sizes", sizes)
suite.run("chart-keeps-passwords", keeps_passwords)
suite.run("versions", versions_agree)
suite.run("manifests", lambda: [validate(manifest(name)) for name in ("single.yaml", "cluster.yaml")])
suite.run("probes", probes_agree)
suite.run("readme", readme)
suite.run("unit", unit)
suite.run("alerts", alerts)
files = os.environ["IMAGE_FILES"]
wire_node()
for check in (release.binaries, release.reproducible, release.packages, release.manual, release.sbom):
    suite.run(f"release-{check.__name__}", check)
suite.run("image", image_as_documented, files)
suite.run("image-no-volume", no_volume)
suite.run("chart-cluster", cluster, render(TYPED)[0], files)
suite.run("chart-streams", streams, render(STREAMS)[0], files, "shop")
suite.run("chart-full", starts_when_full, files)
suite.run("chart-memory", in_memory, files)
suite.run("chart-tls", secured, files)
suite.run("manifest-single", streams, manifest("single.yaml"), files)
suite.run("manifest-cluster", cluster, manifest("cluster.yaml"), files)
suite.run("manifest-import", moving_in, files)
suite.run("sample-cluster", cluster_sample, files)
suite.run("cozystack", cozystack, files)
suite.run("pods-deleted", deletions, files)
suite.run("ecosystem", beside, files)
if chart := os.environ.get("OFFICIAL_CHART"):
    suite.run("official-chart", official, chart, files)
print(f"\n{suite.passed} passed, {suite.failed} failed")
suite.done()
