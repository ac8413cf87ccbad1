"""`gust import` of stores that real nats-servers wrote, 2.10 to 2.15.

What nats-server serves from a store is the truth; Gust has to serve the same after the import.
"""

import hashlib
import re
import shutil
import subprocess

from harness import CACHE, ROOT, Cluster, Server, Suite, equal, free_port, has, reference_binary, server_binary, until
from rawnats import Client, TimedOut

suite = Suite("import")
ACCOUNTS = """accounts {
  A { jetstream: enabled, users: [{ user: a, password: a }] }
  B { jetstream: enabled, users: [{ user: b, password: b }] }
}"""
HOUR = 3600 * 10**9


def connect(server, user="a"):
    return Client(server.port, timeout=30, **{"user": user, "pass": user})


def attempt(client, subject, body=b""):
    """Repeats a request until it succeeds: clusters elect, and nats-server compresses meanwhile."""
    def once():
        try:
            answer = client.request("$JS.API." + subject, body, timeout=2)
        except TimedOut:
            return None
        return answer.data and "error" not in answer.json() and answer.json()
    return until(once, f"{subject} succeeds", 90)


def stream(client, name, count, **config):
    # With so low a limit nats-server makes blocks of 32 KB.
    attempt(client, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], "max_bytes": 120_000} | config)
    publish(client, name, count)


def publish(client, name, count):
    for n in range(1, count + 1):
        headers = {"X-N": str(n)} if n % 3 == 0 else None
        data = b"" if n % 7 == 0 else f"message {n} ".encode() * (n % 150)
        subject = f"{name}.{n % 5 if n > 1 else 'once'}"
        has(until(lambda: client.request(subject, data, headers).data, f"{subject} has a stream", 60), b'"seq"')


def consumer(client, of, name, **config):
    config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR} | config
    attempt(client, f"CONSUMER.CREATE.{of}.{name}", {"stream_name": of, "config": config})


def take(client, of, name, *acks):
    """Pulls one message for each of `acks` and answers with it; returns the stream sequences."""
    def pull():
        client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{of}.{name}", "1", reply=client.new_inbox())
        return client.pull("1").reply
    taken = []
    for ack in acks:
        reply = until(pull, f"{name} delivers", 60)
        taken.append(int(reply.split(".")[-4]))
        if ack:
            client.request(reply, ack)
    return taken


def fill(server):
    """Every way in which nats-server removes messages, and consumers in the middle of their work."""
    a = connect(server)
    for name, compression in (("PLAIN", "none"), ("PACKED", "s2")):
        stream(a, name, 130, compression=compression, metadata={"team": "blue"})
        for seq in (20, 21, 90, 130):
            attempt(a, f"STREAM.MSG.DELETE.{name}", {"seq": seq, "no_erase": seq != 21 or name == "PACKED"})
    consumer(a, "PLAIN", "work")
    take(a, "PLAIN", "work", "+ACK", None, "+ACK", "-NAK", None)
    consumer(a, "PLAIN", "late", deliver_policy="by_start_sequence", opt_start_seq=50, filter_subject="PLAIN.1")
    consumer(a, "PLAIN", "poisoned", max_deliver=2)
    take(a, "PLAIN", "poisoned", "-NAK", "-NAK", "+ACK", "+ACK")
    consumer(a, "PLAIN", "pushed", deliver_subject="push", deliver_policy="new")
    # Limits leave no tombstones; once they are lifted only the index knows what they removed.
    stream(a, "KEYS", 40, max_msgs_per_subject=2)
    stream(a, "SHORT", 40, max_msgs=10)
    for name in ("KEYS", "SHORT"):
        update(a, name, max_msgs=-1, max_msgs_per_subject=-1)
    stream(a, "PURGED", 10)
    a.api("STREAM.PURGE.PURGED")
    stream(a, "CUT", 30)
    a.api("STREAM.PURGE.CUT", {"seq": 9})
    a.api("STREAM.PURGE.CUT", {"filter": "CUT.2"})
    stream(a, "EMPTY", 0)
    stream(a, "HIGH", 3, first_seq=5000)
    stream(a, "SEALED", 3)
    update(a, "SEALED", sealed=True)
    stream(a, "QUEUE", 10, retention="workqueue")
    consumer(a, "QUEUE", "worker")
    take(a, "QUEUE", "worker", "+ACK", None, "+ACK")
    until(lambda: state(a, "QUEUE")["messages"] == 8, "acked work is removed", 60)
    b = connect(server, "b")
    stream(b, "PLAIN", 5)
    b.request("PLAIN.id", "once", {"Nats-Msg-Id": "known"})
    update(b, "PLAIN", duplicate_window=HOUR)
    b.api("STREAM.CREATE.COPY", {"name": "COPY", "mirror": {"name": "PLAIN"}})
    b.api("STREAM.CREATE.SUM", {"name": "SUM", "sources": [{"name": "PLAIN"}]})
    until(lambda: state(b, "COPY")["messages"] == state(b, "SUM")["messages"] == 6, "the copies are whole", 60)


def update(client, name, **changes):
    client.api(f"STREAM.UPDATE.{name}", client.api(f"STREAM.INFO.{name}")["config"] | changes)


def state(client, name):
    return attempt(client, f"STREAM.INFO.{name}")["state"]


def settings(config):
    """Without what a version adds by itself."""
    own = {k: v for k, v in config.get("metadata", {}).items() if not k.startswith("_nats")}
    return {k: v for k, v in (config | {"metadata": own}).items() if v}


def message(client, name, seq):
    answer = client.request(f"$JS.API.STREAM.MSG.GET.{name}", {"seq": seq}).json()
    return answer.get("message") or answer["error"]["err_code"] == 10037 and "deleted"


def picture(server, users="ab"):
    """All that has to survive, by a name for each part."""
    parts = {}
    for user in users:
        client = connect(server, user)
        for name in attempt(client, "STREAM.NAMES")["streams"] or []:
            info = attempt(client, f"STREAM.INFO.{name}")
            parts[user, name] = settings(info["config"])
            parts[user, name, "state"] = [info["state"][k] for k in ("messages", "first_seq", "last_seq")]
            for seq in range(max(1, info["state"]["first_seq"]), info["state"]["last_seq"] + 1):
                parts[user, name, seq] = until(lambda: message(client, name, seq), f"{name} answers for {seq}", 60)
            for each in attempt(client, f"CONSUMER.NAMES.{name}")["consumers"]:
                c = attempt(client, f"CONSUMER.INFO.{name}.{each}")
                if c["config"].get("durable_name"):
                    parts[user, name, each] = settings(c["config"])
                    parts[user, name, each, "position"] = (
                        c["delivered"]["consumer_seq"], c["ack_floor"]["consumer_seq"], c["num_pending"], c["num_ack_pending"])
    return parts


def same(got, want):
    for part in [*want, *got]:
        equal(got.get(part), want.get(part), str(part))


def files(store):
    return {p: (p.stat().st_mtime_ns, p.is_file() and hashlib.sha256(p.read_bytes()).digest()) for p in store.rglob("*")}


def run(*args, code=0):
    done = subprocess.run([server_binary(), "import", *map(str, args)], capture_output=True, text=True, timeout=300)
    said = done.stdout + done.stderr
    equal(done.returncode, code, "\n".join(line for line in said.splitlines() if ": imported" not in line))
    return said


def moves(version, cipher):
    """Into a stopped server with the same configuration."""
    storing = f"key: s3cret, cipher: {cipher}" if cipher else ""
    with Server(reference_binary(version), ACCOUNTS, storing=storing) as old, Server(None, ACCOUNTS, storing=storing) as new:
        fill(old)
        want = picture(old)
        if not cipher:
            packed = old.store / "jetstream/A/streams/PACKED/msgs"
            until(lambda: any(b.read_bytes()[:3] == b"cmp" for b in packed.glob("*.blk")), "a block is compressed", 60)
        old.stop()
        new.stop()
        before = files(old.store)
        has(run("--from", old.store, "-c", new.conf), "A > PLAIN: imported 126 messages up to sequence 130, 4 consumers")
        equal(run("--from", old.store, "-c", new.conf).count("already there"), 13, "streams of a second import")
        equal(files(old.store), before, "the source")
        same(picture(new.start()), want)
        a, b = connect(new), connect(new, "b")
        equal(take(a, "PLAIN", "work", "+ACK") + take(a, "PLAIN", "late", "+ACK"), [5, 51], "next deliveries")
        equal(a.api("CONSUMER.INFO.PLAIN.work")["num_redelivered"], 1, "redelivered")
        equal(b.request("PLAIN.id", "twice", {"Nats-Msg-Id": "known"}).json().get("duplicate"), True, "duplicate")
        publish(b, "PLAIN", 1)
        until(lambda: state(b, "COPY")["messages"] == state(b, "SUM")["messages"] == 7, "the copies go on", 60)
        if cipher:
            (old.dir / "key").write_text("wrong\n")
            has(run("--from", old.store, "--dry-run", "--key-file", old.dir / "key", code=1), "no key given opens it")
            (old.dir / "key").write_text("s3cret\n")
            has(run("--from", old.store, "--dry-run", "--key-file", old.dir / "key"), "would import 126")


def killed(version):
    """The index of one stream is older than its blocks, the other has none."""
    with Server(reference_binary(version), ACCOUNTS, storing="sync_interval: always") as old, \
            Server(None, ACCOUNTS + "\nmax_payload: 4096") as new:
        stream(connect(old), "OLD", 60, max_msgs_per_subject=9)
        old.stop()
        a = connect(old.start())
        update(a, "OLD", max_msgs_per_subject=-1)
        stream(a, "NEW", 100, max_msgs=80)
        for name in ("OLD", "NEW"):
            attempt(a, f"STREAM.MSG.DELETE.{name}", {"seq": 50, "no_erase": True})
            publish(a, name, 20)
        want = picture(old)
        old.kill9()
        has(run("--from", old.store / "jetstream", "--server", new.url, "--user", "a", "--password", "a"), "was killed")
        same(picture(new), want)


def clustered():
    """From the stores of three servers, one of them behind, into a cluster and into one server."""
    with Cluster(reference_binary(), ACCOUNTS, jetstream=True) as old:
        a = connect(old.servers[0])
        stream(a, "THREE", 20, num_replicas=3)
        stream(a, "ONE", 5)
        for n in range(4):
            consumer(a, "THREE", f"single{n}", num_replicas=1)
        consumer(a, "THREE", "work", num_replicas=3)
        behind = old.servers[0].dir / "behind"
        leader = attempt(a, "STREAM.INFO.THREE")["cluster"]["leader"]
        source = next(s for s in old.servers if s.name == leader).store
        shutil.copytree(source / "jetstream/A/streams/THREE", behind / "A/streams/THREE", ignore=shutil.ignore_patterns("obs"))
        publish(a, "THREE", 20)
        take(a, "THREE", "work", "+ACK", "+ACK", None)
        until(lambda: attempt(a, "CONSUMER.INFO.THREE.work")["num_ack_pending"] == 1, "the delivery is stored", 60)
        want = picture(old.servers[0], "a")
        for server in old.servers:
            server.stop()
        sources = [f"--from={store}" for store in (behind, *(s.store for s in old.servers), behind)]
        with Cluster(None, ACCOUNTS, jetstream=True) as new:
            first = new.servers[0]
            stream(connect(first, "b"), "READY", 0, num_replicas=3)
            has(run(*sources, "-c", first.conf, code=1), "import with --server")
            run(*sources, "--server", first.url, "--user", "a", "--password", "a")
            a = connect(first)
            until(lambda: [r["current"] for r in attempt(a, "STREAM.INFO.THREE")["cluster"].get("replicas", [])] == [True] * 2,
                  "all replicas have it", 90)
            same(picture(first, "a"), want)
        with Server(None, ACCOUNTS) as single:
            has(run(*sources, "--server", single.url, "--user", "a", "--password", "a"), "it had 3 replicas")
            equal(take(connect(single), "THREE", "work", None), [4], "next delivery")
        for name, code in (("work", 0), ("single0", 1)):
            next(f for s in old.servers for f in s.store.rglob(f"obs/{name}/o.dat")).write_bytes(b"damaged")
            run(*sources, "--dry-run", code=code)


def placed():
    """A stream whose placement no servers fit is not taken, however often that is tried."""
    with Cluster(reference_binary(), ACCOUNTS + "\nserver_tags: [ssd]", jetstream=True) as old:
        stream(connect(old.servers[0]), "FAST", 5, num_replicas=3, placement={"tags": ["ssd"]})
        for server in old.servers:
            server.stop()
        with Cluster(None, ACCOUNTS, jetstream=True) as new:
            first = new.servers[0]
            stream(connect(first, "b"), "READY", 0, num_replicas=3)
            command = [*(f"--from={s.store}" for s in old.servers), "--server", first.url, "--user", "a", "--password", "a"]
            for _ in range(2):
                has(run(*command, code=1), "FAST: FAILED", "tags not matched ['ssd']")
            equal(attempt(connect(first), "STREAM.NAMES")["streams"], None, "streams")


def damaged():
    """Damage to what has a hash is noticed, and concerns only its stream."""
    with Server(reference_binary(), ACCOUNTS) as old, Server(None, ACCOUNTS) as new:
        a = connect(old)
        stream(a, "HURT", 130)
        stream(a, "WHOLE", 3)
        consumer(a, "HURT", "work")
        old.stop()
        hurt = old.store / "jetstream/A/streams/HURT"
        for path in [*hurt.glob("msgs/*.blk"), hurt / "msgs/index.db", *hurt.rglob("meta.*")]:
            good = path.read_bytes()
            flipped = [good[:at] + bytes([good[at] ^ 0x80]) + good[at + 1:] for at in (1, 11, len(good) // 2)]
            for bad in [*flipped, good[:-5], b""]:
                path.write_bytes(bad)
                has(run("--from", old.store, "--dry-run", code=1), "HURT: FAILED", "is damaged", "WHOLE: would import 3")
            path.write_bytes(good)
        block = hurt / "msgs/1.blk"
        block.write_bytes(block.read_bytes().replace(b"message 5 ", b"massage 5 ", 1))
        command = ["--from", old.store, "--server", new.url, "--user", "a", "--password", "a"]
        has(run(*command, code=1), "1.blk is damaged: the hash of sequence 5", "--accept-loss")
        equal(connect(new).api("STREAM.NAMES")["streams"], ["WHOLE"])
        has(run(*command, "--accept-loss"), "imported 129 messages up to sequence 130")
        # The index is older than the blocks, as after a crash.
        index = (hurt / "msgs/index.db").read_bytes()
        block.write_bytes(block.read_bytes().replace(b"massage", b"message"))
        publish(connect(old.start()), "HURT", 1)
        old.stop()
        (hurt / "msgs/index.db").write_bytes(index)
        (hurt / "msgs/2.blk").unlink()
        has(run("--from", old.store, "--dry-run", code=1), "are in no block")


def mistakes():
    with Server(reference_binary(), ACCOUNTS) as old, Server(None, ACCOUNTS) as new:
        for user in "ab":
            stream(connect(old, user), "S", 3)
        stream(connect(new), "S", 3)
        old.stop()
        before, login = files(old.store), ["--server", new.url, "--user", "a", "--password", "a"]
        for args, said in (
            (["-c", old.conf], "give it another store_dir"),
            (["-c", new.conf], "a running server takes --server"),
            (["-sd", new.dir / "other"], "there is no account A"),
            (login, "accounts A, B"),
            ([*login, "--account", "A"], "another stream of this name"),
            ([*login, "--account", "B"], "a login of account A"),
            (["--from", old.dir, "--dry-run"], "is no store of nats-server"),
            ([*login, "--stream", "T"], "has no stream T"),
            ([], "say where to"),
        ):
            has(run("--from", old.store, *args, code=1), said)
        has(run("--from", new.store, "--dry-run", code=1), "has no streams of nats-server")
        equal(files(old.store), before, "the source")


def undelivered():
    """An interest stream keeps messages for a source that is full; a work queue would get its jobs again."""
    with Server(reference_binary(), ACCOUNTS) as old:
        a = connect(old)
        stream(a, "ORIGIN", 0, retention="interest")
        a.api("STREAM.CREATE.FULL", {"name": "FULL", "sources": [{"name": "ORIGIN"}], "max_msgs": 1, "discard": "new"})
        until(lambda: list(old.store.rglob("obs/*/meta.sum")), "the source has its consumer", 60)
        until(lambda: publish(a, "ORIGIN", 1) or state(a, "ORIGIN")["messages"] > 3, "messages wait", 60)
        stream(a, "DONE", 2, retention="workqueue", sources=[{"name": "FULL"}])
        a.api("STREAM.PURGE.DONE")
        old.stop()
        has(run("--from", old.store, "--dry-run", code=1), "ORIGIN: FAILED", "holds messages for a mirror or source", "DONE: FAILED")


def mirrored():
    """The commands of the guide for moving without a stop, as they are written."""
    guide, port = (ROOT / "docs/migrating.md").read_text(), free_port()
    remote = f'leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{port}" }}] }}'
    with Server(reference_binary(), f"leafnodes {{ port: {port} }}", name="old", storing="domain: old") as old, \
            Server(None, remote, storing="domain: new") as new:
        publisher, reader = connect(old), connect(new)
        stream(publisher, "ORDERS", 0, subjects=["orders.>"])
        publish(publisher, "orders", 20)
        for commands in re.findall(r"```sh\n(.*?)```", guide, re.S):
            script = commands.replace("nats -s", f"{CACHE}/bin/nats -s").replace("-s OLD", f"-s {old.url}").replace("-s NEW", f"-s {new.url}")
            done = subprocess.run(["sh", "-ec", script], cwd=new.dir, capture_output=True, text=True)
            equal(done.returncode, 0, done.stderr)
            until(lambda: state(reader, "ORDERS")["last_seq"] == 20, "the mirror has all", 60)
        has(until(lambda: publisher.request("orders.new", "x").data, "publishes arrive", 60), b'"domain":"new"', b'"seq":21')


def main():
    for version, ciphers in {"2.10.26": ("", "chacha"), "2.11.11": ("aes",), "2.12.8": ("",),
                             "2.14.6": ("chacha",), "2.15.1": ("", "aes")}.items():
        for cipher in ciphers:
            suite.run(f"{version} {cipher or 'plain'}", moves, version, cipher)
    for version in ("2.10.26", "2.15.1"):
        suite.run(f"{version} killed", killed, version)
    for check in (clustered, placed, damaged, mistakes, undelivered, mirrored):
        suite.run(check.__name__, check)
    suite.done()


if __name__ == "__main__":
    main()
