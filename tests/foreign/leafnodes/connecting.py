"""Transports, logins and refusals."""

import base64
import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from harness import CACHE, equal, free_port, has, is_ours
from world import Relay, cluster, get, leafs, logged, received, sync, wait

NATS = os.environ.get("NATS_CLI", str(CACHE / "bin" / "nats"))


def carries(w, hub, leaf):
    """Small and large messages get through in both directions."""
    clients = [w.client(hub), w.client(leaf)]
    for sender, receiver in (clients, clients[::-1]):
        subject = os.urandom(4).hex()
        sid = receiver.subscribe(subject)
        sync(sender, receiver)
        sent = [b"", b"again " * 50_000, os.urandom(70_000)]
        for data in sent:
            sender.publish(subject, data, {"A": "b"})
        got = received(sender, receiver, sid)
        assert [(m.data, m.get("A")) for m in got] == [(data, "b") for data in sent]


def shell(home, line):
    env = dict(os.environ, HOME=str(home), XDG_CONFIG_HOME=str(home), XDG_DATA_HOME=str(home))
    return subprocess.run(line, shell=True, cwd=home, env=env, check=True, capture_output=True, text=True)


def certificates(w):
    """Members of a `tls` block, with a certificate of `localhost` for both sides."""
    home = Path(w.enter_context(tempfile.TemporaryDirectory()))
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    shell(home, f"{new} -subj /CN=ca -keyout ca.key -out ca.pem && {new} -subj /CN=edge -CA ca.pem "
          "-CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost "
          "-keyout own.key -out own.pem")
    return f'ca_file: "{home}/ca.pem", cert_file: "{home}/own.pem", key_file: "{home}/own.key"'


def check_compression(w):
    for of_hub, of_leaf, want in [
        ("s2_fast", "s2_better", ["s2_fast", "s2_better"]),
        ("accept", "s2_fast", ["s2_fast", "s2_fast"]),
        ("s2_better", "accept", ["s2_better", "s2_better"]),
        ("accept", "accept", ["off", "off"]),
        ("off", "s2_auto", ["off", "off"]),
        ("s2_auto", "off", ["off", "off"]),
    ]:
        hub = w.hub(f"compression: {of_hub}")
        leaf = w.leaf(hub, f"compression: {of_leaf}")
        carries(w, hub, leaf)
        equal([leafs(s)[0]["compression"] for s in (hub, leaf)], want, f"{of_hub}, {of_leaf}")


def check_tls(w):
    files = certificates(w)
    for first in ("false", "true"):
        tls = f"{files}, handshake_first: {first}"
        hub = w.hub(f'tls {{ {tls}, verify_and_map: true }}\nauthorization {{ users: [{{ user: "CN=edge" }}] }}')
        carries(w, hub, w.leaf(hub, f"tls {{ {tls} }}", url="tls://localhost:{}"))
    # nats-server does not look at the pins of a remote.
    pinned = [f'{files}, pinned_certs: ["{"0" * 64}"]'] * is_ours(w.binaries["leaf"])
    for wrong in [certificates(w)] + pinned:
        leaf = w.leaf(hub, f"tls {{ {wrong}, handshake_first: true }}", url="tls://localhost:{}", joins=False)
        logged("certificate", leaf)
        equal(leafs(leaf), [])


def check_websocket(w):
    tls = f"tls {{ {certificates(w)} }}"
    for scheme, of_hub, remotes in [
        ("ws", "no_tls: true", ["", "ws_compression: true", "ws_no_masking: true, compression: off"]),
        ("wss", tls, [tls]),
    ]:
        port = free_port()
        hub = w.hub(config=f"websocket {{ listen: 127.0.0.1:{port}, compression: true, {of_hub} }}")
        for remote in remotes:
            carries(w, hub, w.leaf(hub, remote, url=f"{scheme}://localhost:{port}/below"))
    relay = w.enter_context(Relay(port, proxy=True))
    proxy = f'proxy {{ url: "http://127.0.0.1:{relay.leaf_port}", username: u, password: p }}'
    carries(w, hub, w.leaf(hub, f"{tls}\n{proxy}", url=f"wss://localhost:{port}"))
    has(relay.request, f"CONNECT localhost:{port} ", "Proxy-Authorization: Basic dTpw")


def check_logins(w):
    home = w.enter_context(tempfile.TemporaryDirectory())
    made = shell(home, f"{NATS} auth nkey gen user --public")
    seed, public = re.findall(r"\b[A-Z0-9]{56,}", made.stdout + made.stderr)
    for block, config, remote, login, account in [
        ("authorization { user: u, password: p, account: A }", "accounts { A {} }", "", "u:p@", "A"),
        ("authorization { users: [{ user: u, password: p }] }", "", "", "u:p@", "$G"),
        (f"authorization {{ nkey: {public} }}", "", f"nkey: {seed}", "", "$G"),
        ("", f"accounts {{ A {{ users: [{{ nkey: {public} }}] }} }}", f"nkey: {seed}", "", "A"),
        ("", "authorization { token: secret }", "", "secret@", "$G"),
    ]:
        hub = w.hub(block, config)
        logged("authorization violation", w.leaf(hub, url="nats://u:wrong@127.0.0.1:{}", joins=False))
        leaf = w.leaf(hub, remote, url=f"nats://{login}127.0.0.1:{{}}")
        equal([(row["name"], row["account"]) for row in leafs(hub)], [(leaf.name, account)])


def check_operators(w):
    home = w.enter_context(tempfile.TemporaryDirectory())
    for line in ("operator add OP", "account add A --defaults --leafnodes 2",
                 "user add edge A --defaults --credential edge.creds"):
        shell(home, f"{NATS} auth {line}")
    operator, system, token = (next(Path(home).rglob(f"{name}.jwt")).read_text() for name in ("OP", "SYSTEM", "A"))
    key = lambda jwt: json.loads(base64.urlsafe_b64decode(jwt.split(".")[1] + "=="))["sub"]
    account = key(token)
    preload = f'{key(system)}: "{system}", {account}: "{token}"'
    config = f'operator: "{operator}"\nresolver: MEMORY\nresolver_preload {{ {preload} }}'
    hub, creds = w.hub(config=config), f'credentials: "{home}/edge.creds"'
    w.leaf(hub, creds)
    equal(leafs(w.leaf(hub, f"{creds}, account: {account}", config))[0]["account"], account)
    logged("maximum account active connections exceeded", w.leaf(hub, creds, joins=False))
    equal([row["account"] for row in leafs(hub)], [account] * 2)


def check_refusals(w):
    logged("minimum version", w.leaf(w.hub('min_version: "9.0.0"'), joins=False))
    hub = w.hub(config=cluster("C", 1)[0])
    logged("same cluster name", w.leaf(hub, config=cluster("C", 1)[0], joins=False))
    port = free_port()
    hub = w.hub(f'reconnect: "100ms", remotes: [{{ url: "nats://127.0.0.1:{port}" }}]')
    leaf = w.leaf(hub, block=f"listen: 127.0.0.1:{port}", joins=False)
    logged("loop detected", hub, leaf)


def check_gossip(w):
    blocks = cluster("hub", 2)
    first = w.hub(config=blocks[0])
    leaf, second = w.leaf(first), w.hub(config=blocks[1])
    carries(w, second, leaf)
    first.stop()
    wait(lambda: leafs(second), "the leaf has moved")
    carries(w, second, leaf)


def check_monitoring(w):
    hub = w.hub()
    leaf = w.leaf(hub, 'deny_exports: "x"')
    carries(w, hub, leaf)
    (down,), (up,) = leafs(hub), leafs(leaf)
    equal(set(down) - {"rtt"}, set(up) - {"rtt"})
    equal((down["name"], down["is_spoke"], up["name"], up["is_spoke"]), (leaf.name, False, hub.name, True))
    # nats-server counts what it has read after it has passed that on.
    agree = lambda a, b: leafs(a)[0]["in_bytes"] == leafs(b)[0]["out_bytes"] > 0
    wait(lambda: agree(hub, leaf) and agree(leaf, hub), "both sides count the same bytes")
    equal(get(hub, "/varz")["leaf"]["port"], hub.leaf_port)
    remote = {"local_account": "$G", "urls": [f"127.0.0.1:{hub.leaf_port}"], "deny": {"exports": ["x"]}}
    equal(get(leaf, "/varz")["leaf"]["remotes"], [remote])
    for server in (hub, leaf):
        equal([get(server, "/varz")[key] for key in ("leafnodes", "connections")], [1, 1])
        equal(get(server, "/accstatz")["account_statz"][0]["leafnodes"], 1)
