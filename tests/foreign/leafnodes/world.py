"""Hubs, leafs and their clients for one check."""

import contextlib
import json
import os
import select
import socket
import threading
import urllib.request

from harness import Server, free_port, reference_binary, server_binary, until
from rawnats import Client, TimedOut

# Seconds after which what has to happen counts as not happening.
DEADLINE = 60


class World(contextlib.ExitStack):
    """Starts servers of the kind that their role has, and ends them."""

    def __init__(self, hub, leaf):
        super().__init__()
        binary = lambda kind: server_binary() if kind == "gust" else reference_binary(kind)
        self.binaries = {"hub": binary(hub), "leaf": binary(leaf)}
        assert all(self.binaries.values()), f"nats-server is not installed for {hub}-{leaf}"
        self.started, self.hubs = 0, []

    def start(self, role, config, domain):
        self.started += 1
        server = Server(self.binaries[role], config, bool(domain), name=f"{role}{self.started}")
        text = server.conf.read_text()
        server.conf.write_text(text.replace("jetstream {", f"jetstream {{ domain: {domain},", 1))
        self.callback(server.remove)
        server.start()
        self.callback(lambda: server.kill9())
        return server

    def hub(self, block="", config="", domain=""):
        """A hub with more of its `leafnodes` block and configuration."""
        port = free_port()
        hub = self.start("hub", f"leafnodes {{ listen: 127.0.0.1:{port}\n{block}\n}}\n{config}", domain)
        hub.leaf_port = port
        self.hubs.append(hub)
        return hub

    def leaf(self, hub, remote="", config="", domain="", url="nats://127.0.0.1:{}", block="", joins=True):
        """A leaf with more of its remote; unless it is not to, it has joined."""
        remotes = f'remotes: [{{ url: "{url.format(hub.leaf_port)}"\n{remote}\n}}]'
        text = f'leafnodes {{ reconnect: "500ms"\n{block}\n{remotes} }}\n{config}'
        leaf = self.start("leaf", text, domain)
        try:
            is_known = lambda: any(row["name"] == leaf.name for s in self.hubs for row in leafs(s))
            wait(lambda: not joins or (leafs(leaf) and is_known()), "the leaf has joined")
        except AssertionError as e:
            raise AssertionError(f"{e}: {leaf.log_tail(2)} | {hub.log_tail(2)}") from None
        return leaf

    def client(self, server, user=""):
        """A client; its password is its name."""
        login = {"user": user, "pass": user} if user else {}
        return self.enter_context(contextlib.closing(Client(server.port, DEADLINE, **login)))


def cluster(name, size):
    """The `cluster` blocks of so many servers."""
    ports = [free_port() for _ in range(size)]
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
    return [f"cluster {{ name: {name}, listen: 127.0.0.1:{p}, routes: [{routes}] }}" for p in ports]


def wait(condition, what):
    return until(condition, what, DEADLINE)


def logged(words, *servers):
    """Waits until one of the servers logs that, in any case of letters."""
    wait(lambda: any(words in s.log.read_text().lower() for s in servers), f"a log says {words!r}")


def get(server, path):
    with urllib.request.urlopen(f"http://127.0.0.1:{server.monitor}{path}", timeout=DEADLINE) as answer:
        return json.load(answer)


def leafs(server):
    return get(server, "/leafz?subs=1")["leafs"]


def sync(sender, receiver):
    """Waits until the sender's server knows the receiver's subscriptions, and what the sender
    published has come: both keep their order."""
    subject = "sync." + os.urandom(6).hex()
    sid = receiver.subscribe(subject)

    def arrives():
        sender.publish(subject)
        with contextlib.suppress(TimedOut):
            return receiver.pull(sid, 0.02)

    wait(arrives, "a message gets through")


def received(sender, receiver, sid):
    """All that a subscription got of what was published so far."""
    sync(sender, receiver)
    found = [m for m in receiver.side if m.sid == sid]
    receiver.side = [m for m in receiver.side if m.sid != sid]
    return found


class Relay(contextlib.AbstractContextManager):
    """Passes connections on to a port, unless it is `cut`. As a proxy it answers CONNECT first."""

    def __init__(self, to, proxy=False):
        self.to, self.proxy, self.cut, self.request = to, proxy, False, ""
        self.leaf_port = free_port()
        self.listener = socket.create_server(("127.0.0.1", self.leaf_port))
        threading.Thread(target=self.accept, daemon=True).start()

    def __exit__(self, *_):
        self.cut = True
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=self.listener.accept()[:1], daemon=True).start()

    def serve(self, near):
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", self.to)) as far:
            if self.proxy:
                self.request = near.recv(4096).decode()
                near.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while not self.cut:
                for ready in select.select([near, far], [], [], 0.02)[0]:
                    if not (data := ready.recv(1 << 16)):
                        return
                    (far if ready is near else near).sendall(data)
