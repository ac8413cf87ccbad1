"""JetStream from one domain to another."""

import contextlib
import json

from connecting import NATS, shell
from harness import equal, has
from rawnats import TimedOut
from world import Relay, cluster, leafs, sync, wait


def api(client, domain, subject, body=b""):
    """A request that may be repeated until the domain has its leaders."""

    def answered():
        with contextlib.suppress(TimedOut):
            answer = client.request(f"$JS.{domain}.API.{subject}", body, timeout=2)
            return answer.data and "error" not in answer.json() and answer.json()

    return wait(answered, f"{domain} answers {subject}")


def create(client, domain, name, **config):
    api(client, domain, f"STREAM.CREATE.{name}", {"name": name, **config})


def use(client, there, domain, replicas):
    """A stream, consumers and a bucket of a domain, which has the clients `there`."""
    create(client, domain, "S", subjects=[f"{domain}.>"], num_replicas=replicas)
    create(client, domain, "KV_b", subjects=["$KV.b.>"], allow_direct=True)
    deliver = f"to.{domain}"
    pushed = client.subscribe(deliver)
    for name, more in [("pull", {}), ("push", {"deliver_subject": deliver})]:
        config = {"durable_name": name, "ack_policy": "explicit", **more}
        api(client, domain, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
    for other in there:
        sync(client, other)
    equal(client.request(f"{domain}.a", "1").json(), {"stream": "S", "domain": domain, "seq": 1})
    pulled = client.subscribe(f"pulled.{domain}")
    client.publish(f"$JS.{domain}.API.CONSUMER.MSG.NEXT.S.pull", json.dumps({"batch": 1}), reply=f"pulled.{domain}")
    for name, sid in [("pull", pulled), ("push", pushed)]:
        m = client.pull(sid)
        equal((m.subject, m.data), (f"{domain}.a", b"1"), name)
        client.publish(m.reply, "+ACK")
        wait(lambda: api(client, domain, f"CONSUMER.INFO.S.{name}")["ack_floor"]["stream_seq"] == 1, "the ack counts")
    for seq in (1, 2):
        equal(client.request(f"$JS.{domain}.API.$KV.b.k", domain).json()["seq"], seq)
    equal(client.request(f"$JS.{domain}.API.DIRECT.GET.KV_b.$KV.b.k").data, domain.encode())


def check_domains(w):
    hubs = [w.hub(config=block, domain="hub") for block in cluster("hub", 3)]
    edge = [w.leaf(hub, config=block, domain="edge") for hub, block in zip(hubs, cluster("edge", 3))]
    above, below = ([w.client(server) for server in side] for side in (hubs, edge))
    use(below[0], above, "hub", 3)
    use(above[1], below, "edge", 3)
    equal([c.api("INFO")["domain"] for c in (above[0], below[0])], ["hub", "edge"])


def check_a_leaf_without_jetstream(w):
    hub = w.hub(domain="hub")
    config = "accounts { A { users: [{ user: a, password: a }] } }\ndefault_js_domain { A: hub }"
    above, plain, led = w.client(hub), w.client(w.leaf(hub)), w.client(w.leaf(hub, "account: A", config), "a")
    use(plain, [above], "hub", 1)
    equal(plain.request("$KV.b.k").status, "503")
    sync(led, above)
    equal(led.api("INFO")["domain"], "hub")
    equal(led.request("$KV.b.k").json()["seq"], 3)


def check_mirrors_and_sources_outlast_a_cut(w):
    relay = w.enter_context(Relay(0))
    hub = w.hub(f'advertise: "127.0.0.1:{relay.leaf_port}"', domain="hub")
    relay.to = hub.leaf_port
    leaf = w.leaf(hub, domain="edge", url=f"nats://127.0.0.1:{relay.leaf_port}")
    sides = {"hub": w.client(hub), "edge": w.client(leaf)}
    for domain, client in sides.items():
        create(client, domain, "LOG", subjects=[f"{domain}.log"])
        create(client, domain, "WORK", subjects=[f"{domain}.work"], retention="workqueue")
    for (domain, client), other in zip(sides.items(), ("edge", "hub")):
        external = {"api": f"$JS.{other}.API"}
        create(client, domain, "MIRROR", mirror={"name": "LOG", "external": external})
        create(client, domain, "SOURCE", sources=[{"name": "WORK", "external": external}])

    def publish():
        for domain, client in sides.items():
            for subject in ("log", "work") * 50:
                assert "error" not in client.request(f"{domain}.{subject}", "x" * 1000).json()

    def have(count):
        for domain, client in sides.items():
            for name, want in [("MIRROR", count), ("SOURCE", count), ("WORK", 0)]:
                state = lambda: client.api(f"STREAM.INFO.{name}")["state"]
                wait(lambda: state()["messages"] == want, f"{name} of {domain} has {want}")

    publish()
    have(50)
    relay.cut = True
    publish()
    wait(lambda: not leafs(leaf), "the link is cut")
    relay.cut = False
    publish()
    have(150)


def check_a_stream_moves_to_the_leaf(w):
    hub = w.hub(domain="old")
    old, new = w.client(hub), w.client(w.leaf(hub, domain="new"))
    create(old, "old", "S", subjects=["s"])
    equal(old.request("s").json()["seq"], 1)
    create(new, "new", "S", mirror={"name": "S", "external": {"api": "$JS.old.API"}})
    old.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["unused"]})
    wait(lambda: new.api("STREAM.INFO.S")["state"]["last_seq"] == 1, "the mirror has all")
    new.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"]})
    sync(old, new)
    equal(old.request("s").json(), {"stream": "S", "domain": "new", "seq": 2})


def check_command_line(w):
    hub = w.hub(config="accounts { $SYS { users: [{ user: s, password: s }] } }", domain="hub")
    leaf = w.leaf(hub)
    sync(w.client(leaf), w.client(hub))
    nats = lambda server, line: shell(hub.dir, f"{NATS} --timeout 60s -s {server.url} {line}").stdout
    for line in ("add B", "put B k one", "put B k two"):
        nats(leaf, f"--js-domain hub kv {line}")
    equal(nats(leaf, "--js-domain hub kv get B k --raw"), "two")
    equal(nats(leaf, "--js-domain hub kv ls B").split(), ["k"])
    has(nats(hub, "--user s --password s server report leafnodes 1"), leaf.name)
