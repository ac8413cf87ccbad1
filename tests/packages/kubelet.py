"""What a kubelet does with the pods of a StatefulSet, without Kubernetes.

Each pod has namespaces of its own for network, mounts and processes, the image's files as a
read-only root, the volumes, user and environment of its specification, and an address its peers
find by name. Probes and hooks are called as the kubelet would. The caller lives in a network
namespace made for the test, so nothing here touches the machine's network.
"""

import base64
import contextlib
import ipaddress
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

from harness import until

NETWORK = ipaddress.ip_network("10.98.0.0/24")

# Runs as the first process of the pod: waits for the network, mounts, becomes the server.
FIRST = """
read -r _ && ip link set lo up && mount --bind "$ROOT" "$ROOT" && mount -t proc proc "$ROOT/proc"
for pair in $MOUNTS; do mount --bind "${pair%%:*}" "$ROOT${pair#*:}" || exit 1; done
mount -o remount,bind,ro "$ROOT"
exec env -i "$@"
"""


def sh(*command):
    """Runs a command and returns what it prints; a failure shows all of it."""
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise AssertionError(f"{' '.join(map(str, command))}: {done.stdout} {done.stderr}")
    return done.stdout


def wire_node():
    """The switch that all pods hang on, and this side's address on it."""
    sh("ip", "link", "set", "lo", "up")
    sh("ip", "link", "add", "pods", "type", "bridge")
    sh("ip", "addr", "add", f"{NETWORK[1]}/{NETWORK.prefixlen}", "dev", "pods")
    sh("ip", "link", "set", "pods", "up")


class Pod:
    """One pod; its volumes outlive it."""

    def __init__(self, workload, index):
        self.workload, self.index = workload, index
        self.name = f"{workload.set['metadata']['name']}-{index}"
        self.address = str(NETWORK[10 + index])
        self.spec = workload.set["spec"]["template"]["spec"]
        self.container = self.spec["containers"][0]
        self.dir = workload.dir / self.name
        self.claims = self.dir / "claims"
        self.log = self.dir / "log"
        self.process = self.first = None

    def volume(self, mount):
        """The directory behind a mount, with the owner a kubelet would give it."""
        group = self.spec.get("securityContext", {}).get("fsGroup")
        source = next((v for v in self.spec.get("volumes", []) if v["name"] == mount["name"]), None)
        if source is None:
            path = self.claims / mount["name"]
            path.mkdir(parents=True, exist_ok=True)
            if group:
                os.chown(path, 0, group)
                path.chmod(0o2775)
            return path
        path = Path(tempfile.mkdtemp(dir=self.dir))
        files = self.workload.files(source)
        path.chmod(0o777 if "emptyDir" in source else 0o755)
        for name, text in files.items():
            (path / name).write_bytes(text)
            (path / name).chmod(0o440 if group else 0o644)
            os.chown(path / name, 0, group or 0)
        return path

    def environment(self):
        """The container's variables; `$(NAME)` stands for an earlier one."""
        values = {"PATH": "/usr/local/bin"}
        for variable in self.container.get("env", []):
            value = variable.get("value", self.name if "valueFrom" in variable else "")
            for known, text in values.items():
                value = value.replace(f"$({known})", text)
            values[variable["name"]] = value
        return [f"{name}={value}" for name, value in values.items()]

    def inside(self, command):
        """A command line that runs something as the container's user, under its root."""
        user = str(self.spec["securityContext"].get("runAsUser", 10001))
        group = str(self.spec["securityContext"].get("fsGroup", user))
        chroot = [shutil.which("chroot"), f"--userspec={user}:{user}", f"--groups={group}"]
        return [*self.environment(), *chroot, str(self.workload.root), *command]

    def start(self):
        """Starts the server, with its network and volumes."""
        self.dir.mkdir(parents=True, exist_ok=True)
        mounts = {self.dir / "hosts": "/etc/hosts"}
        (self.dir / "hosts").write_text(self.workload.hosts())
        mounts |= {self.volume(m): m["mountPath"] for m in self.container.get("volumeMounts", [])}
        for target in mounts.values():
            inner = self.workload.root / target.lstrip("/")
            inner.touch() if target == "/etc/hosts" else inner.mkdir(parents=True, exist_ok=True)
        (self.workload.root / "proc").mkdir(exist_ok=True)
        environment = os.environ | {
            "ROOT": str(self.workload.root),
            "MOUNTS": " ".join(f"{source}:{target}" for source, target in mounts.items()),
        }
        command = self.inside(["nats-server", *self.container["args"]])
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child",
                 "sh", "-c", FIRST, "sh", *command],
                env=environment, stdin=subprocess.PIPE, stdout=log, stderr=log)
        parent = self.process.pid
        children = Path(f"/proc/{parent}/task/{parent}/children")
        self.first = until(lambda: children.read_text().split(), "the pod has a process")[0]
        # The one before goes with its namespace, but not at once.
        subprocess.run(["ip", "link", "del", f"pod{self.index}"], capture_output=True)
        # The same hardware address as before, for who remembers it.
        inner = ["name", "eth0", "address", f"02:00:00:00:00:{self.index:02x}", "netns", self.first]
        sh("ip", "link", "add", f"pod{self.index}", "type", "veth", "peer", *inner)
        sh("ip", "link", "set", f"pod{self.index}", "master", "pods", "up")
        for rest in (["addr", "add", f"{self.address}/{NETWORK.prefixlen}", "dev", "eth0"],
                     ["link", "set", "eth0", "up"]):
            sh("nsenter", "-t", self.first, "-n", "ip", *rest)
        self.process.stdin.write(b"\n")
        self.process.stdin.close()
        return self

    def port(self, name):
        """The number of a named port."""
        return next(p["containerPort"] for p in self.container["ports"] if p["name"] == name)

    def get(self, path, port="monitor", scheme="HTTP"):
        """Status and body of a page, from outside of the pod."""
        number = port if isinstance(port, int) else self.port(port)
        unverified = ssl._create_unverified_context()  # As kubelets do.
        url = f"{scheme.lower()}://{self.address}:{number}{path}"
        try:
            with urllib.request.urlopen(url, timeout=5, context=unverified) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as e:
            return e.code, e.read().decode()
        except OSError as e:
            return 0, str(e)

    def probe(self, kind):
        """Whether a probe of the specification succeeds."""
        get = self.container[kind]["httpGet"]
        return 200 <= self.get(get["path"], get["port"], get.get("scheme", "HTTP"))[0] < 400

    def ended(self):
        """Whether the server is gone."""
        return self.process.poll() is not None

    def ready(self, seconds=90):
        """Waits as the kubelet does: first for the startup probe, then for the others."""
        for kind in ("startupProbe", "readinessProbe", "livenessProbe"):
            try:
                until(lambda: self.ended() or self.probe(kind), kind, seconds)
            except AssertionError as e:
                pods = [pod for pod in self.workload.pods if pod.process]
                logs = " ".join(f"[{pod.name}] {pod.end_of_log(480 // len(pods))}" for pod in pods)
                raise AssertionError(f"{self.name}: {e}: {logs}") from None
            if self.ended():
                raise AssertionError(f"{self.name} ended: {self.end_of_log()}")
        return self

    def end_of_log(self, length=500):
        """So many characters of the log: the last error and line on JetStream, then the newest."""
        noise = r"^.*?\d \[(?:INF|WRN)\] |^.*?\d (?=\[)|\S+ - rid:\d+ - |(?<=[0-9a-f]{6})[0-9a-f]{26}|Healthcheck.*?error\":|\""
        lines = [re.sub(noise, "", line) for line in reversed(self.log.read_text(errors="replace").splitlines())]
        first = [next((line for line in lines if line.startswith(start)), "") for start in ("[", "JetStream:")]
        return "; ".join(line[:length // 2] for line in dict.fromkeys(first + lines) if line)[:length]

    def execute(self, command):
        """Runs a command in the container."""
        enter = ["nsenter", "-t", self.first, "-n", "-m", "-p", "env", "-i"]
        return subprocess.run([*enter, *self.inside(command)], capture_output=True, text=True)

    def kill(self):
        """Ends it without notice. It would outlive `unshare`, because it has changed its user."""
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(self.first), signal.SIGKILL)
        self.process.wait()

    def terminate(self):
        """The hook before the end, then SIGTERM. The server may take its time after that."""
        hook = self.container["lifecycle"]["preStop"]["exec"]["command"]
        done = self.execute(hook)
        if done.returncode:
            # A server without clients ends at once, and takes along who is in its pod.
            until(self.ended, f"{hook} works: {done.stdout}{done.stderr}")
        # Two signals in the same millisecond have no order, here as with nats-server. A kubelet
        # needs longer from one to the other; on a busy machine only this makes it sure.
        until(lambda: self.ended() or not self.probe("readinessProbe"), "the server begins to leave")
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(self.first), signal.SIGTERM)

    def gone(self):
        """Waits until it has ended, for as long as it is allowed to; says how long it took."""
        began = time.monotonic()
        code = self.process.wait(self.spec["terminationGracePeriodSeconds"])
        if code:
            raise AssertionError(f"{self.name} ended with {code}: {self.end_of_log()}")
        return time.monotonic() - began


class Workload:
    """The StatefulSet among some objects, on the files of an image."""

    def __init__(self, objects, root):
        self.objects, self.root = objects, Path(root)
        self.set = next(o for o in objects if o["kind"] == "StatefulSet")
        self.dir = Path(tempfile.mkdtemp(prefix="pods-"))
        self.pods = [Pod(self, i) for i in range(self.set["spec"]["replicas"])]

    def files(self, source):
        """What a ConfigMap or Secret puts into a volume."""
        wanted = {
            ("ConfigMap", source.get("configMap", {}).get("name")),
            ("Secret", source.get("secret", {}).get("secretName")),
        }
        files = {}
        for o in self.objects:
            if (o["kind"], o["metadata"]["name"]) in wanted:
                plain = o.get("stringData", o.get("data", {}) if o["kind"] == "ConfigMap" else {})
                files |= {name: text.encode() for name, text in plain.items()}
                if o["kind"] == "Secret":
                    files |= {name: base64.b64decode(text) for name, text in o.get("data", {}).items()}
        if not files and "emptyDir" not in source:
            raise AssertionError(f"no object for the volume {source}")
        return files

    def hosts(self):
        """The names a headless service gives its pods."""
        service = self.set["spec"]["serviceName"]
        return "127.0.0.1 localhost\n" + "".join(f"{p.address} {p.name}.{service}\n" for p in self.pods)

    def __enter__(self):
        try:
            for pod in self.pods:
                pod.start()
            for pod in self.pods:
                pod.ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for pod in self.pods:
            if pod.process and pod.process.poll() is None:
                pod.kill()
        shutil.rmtree(self.dir, ignore_errors=True)
