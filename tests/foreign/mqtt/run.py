"""MQTT with Eclipse Paho and mosquitto's tools. Every check runs against nats-server too, so what
passes here is what its users know."""

import contextlib
import json
import queue
import socket
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import paho.mqtt.client as paho

sys.path.append(str(Path(__file__).resolve().parents[1]))

import rawnats
from harness import Server, Suite, equal, free_port, reference_binary, server_binary, until

WAIT = 60
USERS = """authorization { timeout: 60, users: [
    { user: all, password: x }
    { user: "CN=device" }
    { user: web, password: x, allowed_connection_types: [MQTT_WS] }
    { user: some, password: x, permissions { publish: "some.>", subscribe: "some.>" } } ] }
mappings { "old.*": "new.$1" }"""


class Broker(Server):
    """A server with listeners for MQTT and WebSocket."""

    def __init__(self, binary, tls=""):
        self.mqtt, self.websocket = free_port(), free_port()
        super().__init__(binary, f"""{USERS}
            mqtt {{ listen: 127.0.0.1:{self.mqtt}, js_api_timeout: "60s", ack_wait: "1h"
                {tls} }}
            websocket {{ listen: 127.0.0.1:{self.websocket}, {tls or "no_tls: true"} }}""")

    def get(self, path):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.monitor}{path}", timeout=WAIT) as page:
            return json.load(page)

    def nats(self):
        return contextlib.closing(rawnats.Client(self.port, WAIT, **{"user": "all", "pass": "x"}))


class Device:
    """Paho, waiting for each answer."""

    def __init__(self, broker, name="", clean=True, login=("all", "x"), will=None, web=False, tls=None):
        self.answers, self.messages, self.ends = queue.Queue(), queue.Queue(), queue.Queue()
        c = self.paho = paho.Client(
            paho.CallbackAPIVersion.VERSION2, name, clean, protocol=paho.MQTTv311,
            transport="websockets" if web else "tcp", reconnect_on_failure=False)
        c.on_connect = c.on_subscribe = c.on_unsubscribe = lambda *a: self.answers.put(a[2:4])
        c.on_message = lambda *a: self.messages.put(a[2])
        c.on_disconnect = lambda *a: self.ends.put(a[3])
        if login:
            c.username_pw_set(*login)
        if will:
            c.will_set(*will)
        if tls:
            c.tls_set(*tls)
        c.connect("127.0.0.1", broker.websocket if web else broker.mqtt)
        c.loop_start()
        flags, code = self.answers.get(timeout=WAIT)
        self.present, self.code = flags.session_present, str(code)

    def __enter__(self):
        equal(self.code, "Success")
        return self

    def __exit__(self, *_):
        self.paho.disconnect()
        # Its thread ends by itself, and `loop_stop` fails if that happens while it looks.
        self.ends.get(timeout=WAIT)

    def subscribe(self, *filters):
        self.paho.subscribe(list(filters))
        return [code.value for code in self.answers.get(timeout=WAIT)[1]]

    def unsubscribe(self, name):
        self.paho.unsubscribe(name)
        self.answers.get(timeout=WAIT)

    def publish(self, topic, text, qos=0, retain=False):
        sent = self.paho.publish(topic, text, qos, retain)
        sent.wait_for_publish(WAIT)
        assert sent.is_published(), f"no answer to {topic}"

    def expect(self, topic, text, qos=0, retain=False):
        m = self.messages.get(timeout=WAIT)
        equal((m.topic, m.payload.decode(), m.qos, bool(m.retain)), (topic, text, qos, retain))


def each_qos(broker):
    with Device(broker) as reader, Device(broker) as writer:
        equal(reader.subscribe(("q/0", 0), ("q/1", 1), ("q/2", 2)), [0, 1, 2])
        for granted in range(3):
            for qos in range(3):
                writer.publish(f"q/{granted}", str(qos), qos)
                reader.expect(f"q/{granted}", str(qos), min(qos, granted))


def many_in_order(broker):
    for qos in range(3):
        with Device(broker) as reader, Device(broker) as writer:
            reader.subscribe((f"many/{qos}", qos))
            for n in range(200):
                writer.paho.publish(f"many/{qos}", str(n), qos)
            for n in range(200):
                reader.expect(f"many/{qos}", str(n), qos)


def wildcards(broker):
    with Device(broker) as reader, Device(broker) as writer:
        reader.subscribe(("w/#", 0), ("+/plus", 0), ("gone", 0))
        reader.unsubscribe("gone")
        for topic in ["gone", "$x/plus", "x/y/plus", "w", "w/a/b", "/plus"]:
            writer.publish(topic, "")
        for topic in ["w", "w/a/b", "/plus"]:
            reader.expect(topic, "")


def topics_and_subjects(broker):
    pairs = {"t/a": "t.a", "/t": "/.t", "t/": "t./", "t//a": "t./.a", "t/1.0/é": "t.1//0.é"}
    with Device(broker) as device, broker.nats() as nats:
        for topic, subject in pairs.items():
            sid = nats.subscribe(subject)
            nats.flush()
            device.publish(topic, "up", 1)
            got = nats.pull(sid)
            equal((got.data, got.header), (b"up", b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n"))
            device.subscribe((topic, 1))
            nats.publish(subject, "down")
            device.expect(topic, "down")


def mappings(broker):
    with Device(broker) as device:
        device.subscribe(("new/+", 1))
        device.publish("old/1", "x", 1)
        device.expect("new/1", "x", 1)


def retained(broker):
    with Device(broker) as writer, Device(broker) as reader:
        for topic, text in [("r/gone", "x"), ("r/gone", ""), ("r/a", "old"), ("r/a", "new")]:
            writer.publish(topic, text, 1, True)
        # nats-server learns of retained messages in order, but some time after its PUBACK.
        writer.publish("known", "x", 1, True)
        until(lambda: writer.subscribe(("known", 0)) and writer.messages.qsize(), "it knows", WAIT)
        reader.subscribe(("r/#", 2))
        reader.expect("r/a", "new", 1, True)
        writer.publish("r/a", "newer", 1, True)
        reader.expect("r/a", "newer", 1, False)


def wills(broker):
    with Device(broker) as reader:
        reader.subscribe(("will", 1))
        with Device(broker, will=("will", "left", 1)):
            pass
        Device(broker, will=("will", "lost", 1)).paho.socket().shutdown(socket.SHUT_RDWR)
        reader.expect("will", "lost", 1)


def takeover(broker):
    first = Device(broker, "twin")
    with Device(broker, "twin"):
        first.ends.get(timeout=WAIT)


def logins_and_permissions(broker):
    for login in [("all", "wrong"), ("web", "x")]:
        equal(Device(broker, login=login).code, "Not authorized")
    with Device(broker, login=("some", "x")) as some, Device(broker) as reader:
        equal(some.subscribe(("other", 1), ("some/in", 1)), [0x80, 1])
        reader.subscribe(("other", 0), ("some/out", 0))
        some.publish("other", "x", 1)
        some.publish("some/out", "x", 1)
        reader.expect("some/out", "x")


def websocket(broker):
    with Device(broker, login=("web", "x"), web=True) as device:
        device.subscribe(("web", 2))
        device.publish("web", "x" * 100_000, 2)
        device.expect("web", "x" * 100_000, 2)


def monitoring(broker):
    with Device(broker, "seen") as device:
        device.subscribe(("m/#", 0))
        [row] = broker.get("/connz?mqtt_client=seen&subs=1&auth=1")["connections"]
        shown = [row[key] for key in ["kind", "type", "mqtt_client", "authorized_user"]]
        equal(shown + sorted(row["subscriptions_list"]), ["Client", "mqtt", "seen", "all", "m", "m.>"])
    block = broker.get("/varz")["mqtt"]
    equal((block["host"], block["port"], block["ack_wait"]), ("127.0.0.1", broker.mqtt, 3600 * 10**9))


def mosquitto_and_a_restart(broker):
    def run(tool, *args):
        login = ["-h", "127.0.0.1", "-p", str(broker.mqtt), "-u", "all", "-P", "x", "-V", "311"]
        return subprocess.run([f"mosquitto_{tool}", *login, *args], text=True,
                              stdout=subprocess.PIPE, timeout=WAIT, check=True).stdout

    session = ["-c", "-i", "tool", "-q", "1", "-t", "tool/+"]
    run("sub", *session, "-E")
    for name in ["kept", "cleaned"]:
        run("sub", "-c", "-i", name, "-t", "x", "-E")
    for qos in "12":
        run("pub", "-t", f"tool/{qos}", "-q", qos, "-m", "kept")
    broker.stop()
    broker.start()
    equal(run("sub", *session, "-v", "-C", "2"), "tool/1 kept\ntool/2 kept\n")
    for name, present in [("kept", True), ("cleaned", False)]:
        with Device(broker, name, clean=not present) as device:
            equal(device.present, present, "session present")


def certificates(binary):
    with tempfile.TemporaryDirectory() as pki:
        def make(name, *more):
            subprocess.run(
                ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                 "-nodes", "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem",
                 *more], cwd=pki, check=True, capture_output=True)
            return f"{pki}/ca.pem", f"{pki}/{name}.pem", f"{pki}/{name}.key"

        make("ca", "-addext", "keyUsage=keyCertSign")
        signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        ca, cert, key = make("server", *signed, "-addext", "subjectAltName=IP:127.0.0.1")
        files = f'ca_file: "{ca}", cert_file: "{cert}", key_file: "{key}"'
        with Broker(binary, f"tls {{ {files}, verify_and_map: true, timeout: 60 }}") as broker:
            equal(Device(broker, login=None, tls=make("stranger", *signed)).code, "Not authorized")
            for web in [False, True]:
                with Device(broker, login=None, web=web, tls=make("device", *signed)) as device:
                    device.subscribe(("tls", 1))
                    device.publish("tls", "x" * 100_000, 1)
                    device.expect("tls", "x" * 100_000, 1)


CHECKS = [each_qos, many_in_order, wildcards, topics_and_subjects, mappings, retained, wills,
          takeover, logins_and_permissions, websocket, monitoring, mosquitto_and_a_restart]


def main():
    suite = Suite("mqtt")
    for name, binary in [("gust", server_binary()), ("reference", reference_binary())]:
        assert binary, "nats-server is not installed"
        with Broker(binary) as broker:
            for check in CHECKS:
                suite.run(f"{name}/{check.__name__}", check, broker)
        suite.run(f"{name}/certificates", certificates, binary)
    suite.done()


if __name__ == "__main__":
    main()
