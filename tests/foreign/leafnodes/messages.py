"""Who gets a message."""

from harness import equal
from world import cluster, leafs, received, sync, wait


def sync_all(clients):
    for sender in clients:
        for receiver in clients:
            sync(sender, receiver)


def subjects(sender, receiver, published):
    """Those of the published subjects that get through."""
    sid = receiver.subscribe("t.>")
    sync(sender, receiver)
    for subject in published:
        sender.publish(f"t.{subject}")
    return [m.subject[2:] for m in received(sender, receiver, sid)]


def check_two_clusters(w):
    hubs = [w.hub(config=block) for block in cluster("hub", 3)]
    edge = [w.leaf(hub, config=block) for hub, block in zip(hubs, cluster("edge", 2))]
    clients = [w.client(server) for server in hubs + edge + [w.leaf(hubs[0])]]
    plain = [(c, c.subscribe(subject)) for c in clients for subject in ("a.*", "a.>")]
    everywhere = [(c, c.subscribe("a.b", "all")) for c in clients]
    at_edge = [(c, c.subscribe("a.b", "edge")) for c in clients[3:5]]
    sync_all(clients)
    for sender, own in zip(clients, [slice(0, 3)] * 3 + [slice(3, 5)] * 2 + [slice(5, 6)]):
        for _ in range(20):
            sender.publish("a.b")
        for client in clients:
            sync(sender, client)
        got = lambda subs: [sum(m.sid == sid for m in c.side) for c, sid in subs]
        equal(got(plain), [20] * len(plain), "each subscription once")
        equal((sum(got(everywhere)), sum(got(everywhere[own]))), (20, 20), "members of the own cluster first")
        equal(sum(got(at_edge)), 20, "a group behind leafnodes")
        for client in clients:
            client.side.clear()


def check_requests(w):
    hub = w.hub()
    for remote in ("", "hub: true"):
        clients = [w.client(hub), w.client(w.leaf(hub, remote))]
        for asker, service in (clients, clients[::-1]):
            sid = service.subscribe("ask", "q")
            sync(asker, service)
            asker.publish("ask", "?", reply=asker.new_inbox())
            service.publish(service.pull(sid).reply, "!")
            equal(asker.pull("1").data, b"!")
            service.send(f"UNSUB {sid}\r\n")
            sync(asker, service)
            equal(asker.request("ask").status, "503")


def check_permissions_and_deny_lists(w):
    rules = 'publish { deny: "t.user-up" }, subscribe { allow: ["t.>", "sync.>"], deny: "t.user-down" }'
    users = f"[{{ user: a, password: a }}, {{ user: l, password: l, permissions {{ {rules} }} }}]"
    hub = w.hub(config=f"accounts {{ A {{ users: {users} }} }}")
    leaf = w.leaf(hub, 'deny_exports: "t.up", deny_imports: "t.down"', url="nats://l:l@127.0.0.1:{}")
    first, above, below = leafs(hub)[0]["id"], w.client(hub, "a"), w.client(leaf)
    tried = ["up", "down", "user-up", "user-down"]
    for subject in [f"t.{name}" for name in tried] + ["other"]:
        above.subscribe(subject)
        below.subscribe(subject)
    equal(subjects(above, below, ["down", "user-down", "free"]), ["free"])
    equal(subjects(below, above, ["up", "user-up", "free"]), ["free"])
    equal(leafs(hub)[0]["id"], first, "the connection")


def check_isolation(w):
    for block, remote, want in [("", "", True), ("isolate: true", "", False), ("", "request_isolation: true", False)]:
        hub = w.hub(block)
        east, west, above = w.leaf(hub, remote), w.client(w.leaf(hub)), w.client(hub)
        west.subscribe("west")
        sync(above, west)
        sync(w.client(east), above)
        equal("west" in leafs(east)[0]["subscriptions_list"], want, block + remote)


def check_imports_and_mappings(w):
    config = """accounts {
      X { users: [{ user: x, password: x }], exports: [{ stream: "news.>" }, { service: ask }] }
      A { users: [{ user: a, password: a }], mappings { old: new }
          imports: [{ stream { account: X, subject: "news.>" }, prefix: x }, { service { account: X, subject: ask } }] }
    }"""
    hub, other = (w.hub(config=f"{config}\n{block}") for block in cluster("hub", 2))
    below, exporter = (w.client(w.leaf(s, url=f"nats://{u}:{u}@127.0.0.1:{{}}")) for s, u in ((hub, "a"), (other, "x")))
    above = w.client(hub, "a")
    news = [below.subscribe("x.news.a"), below.subscribe("x.>")]
    asked, new = exporter.subscribe("ask"), above.subscribe("new", "q")
    sync_all([above, below])
    sync_all([w.client(hub, "x"), exporter])
    below.publish("ask", reply=below.new_inbox())
    exporter.publish(exporter.pull(asked).reply, "!")
    equal(below.pull("1").data, b"!")
    for data in ("1", "2"):
        exporter.publish("news.a", data)
    for sid in news:
        equal([(m.subject, m.data) for m in (below.pull(sid), below.pull(sid))], [("x.news.a", b"1"), ("x.news.a", b"2")])
    below.publish("old")
    equal(above.pull(new).subject, "new")


def check_trace(w):
    hub = w.hub()
    sender, receiver = w.client(w.leaf(hub)), w.client(w.leaf(hub))
    sid, reports = receiver.subscribe("a"), sender.subscribe("reports")
    sync(sender, receiver)
    sender.publish("a", headers={"Nats-Trace-Dest": "reports", "Nats-Trace-Only": "true"})
    told = [[(e["type"], e["kind"], e.get("hop", "")) for e in sender.pull(reports).json()["events"]] for _ in range(3)]
    want = [[("in", 0, ""), ("eg", 4, "1")], [("in", 4, ""), ("eg", 0, "")], [("in", 4, ""), ("eg", 4, "1.1")]]
    equal(sorted(told), want)
    equal(received(sender, receiver, sid), [])


def check_system_account(w):
    config = "accounts { S { users: [{ user: s, password: s }] } }\nsystem_account: S"
    hub = w.hub(config=config)
    leaf = w.leaf(hub, "account: S", config, url="nats://s:s@127.0.0.1:{}")
    clients = [w.client(hub, "s"), w.client(leaf, "s")]
    sync_all(clients)
    for client in clients:
        client.publish("$SYS.REQ.SERVER.PING.LEAFZ", reply=client.new_inbox())
        answers = [client.pull("1").json() for _ in clients]
        equal({a["server"]["name"]: a["data"]["leafs"][0]["name"] for a in answers}, {hub.name: leaf.name, leaf.name: hub.name})
    events = clients[0].subscribe("$SYS.ACCOUNT.S.DISCONNECT")
    clients[0].flush()
    leaf.kill9()
    wait(lambda: clients[0].pull(events).json()["client"]["kind"] == "Leafnode", "the hub tells of it")
