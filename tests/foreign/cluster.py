"""The `nats` command line on clusters of three and five servers, as an operator types it."""

import json
import os
import subprocess
import time
import urllib.request
from pathlib import Path
from unittest.mock import patch

from cli import Shell
from harness import Cluster, Suite, equal, has, is_ours, server_binary, until

suite = Suite("cluster")
ACCOUNTS = "accounts { $SYS { users [{ user: sys, password: p }] } }"
SYS = "--user sys --password p"
WAIT = 60
ADD = (
    'nats stream add ORDERS --subjects "orders.>" --storage file --replicas 3 --retention limits '
    "--max-age 720h --max-bytes 50GB --discard old --dupe-window 2m --defaults"
)


def soon(sh, line, *parts):
    """Runs a line until it succeeds and prints these parts: a leader may just be changing."""
    deadline = time.monotonic() + WAIT
    while True:
        try:
            out = sh(line)
            has(out, *parts)
            return out
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def meta(server):
    with urllib.request.urlopen(f"http://127.0.0.1:{server.monitor}/jsz", timeout=10) as answer:
        return json.load(answer).get("meta_cluster", {})


def settled(sh, replicas, without=None):
    """The info of ORDERS once it has so many replicas, all current."""
    def look():
        info = json.loads(soon(sh, "nats stream info ORDERS --json"))
        group = info["cluster"]
        others = group.get("replicas", [])
        names = [group.get("leader", without)] + [r["name"] for r in others]
        ready = all(r["current"] for r in others) and "desired" not in group
        return ready and len(names) == replicas and without not in names and info
    return until(look, f"ORDERS has {replicas} replicas", WAIT)


def publish(sh, n):
    soon(sh, f"nats pub -J orders.new order-{n} -H Nats-Msg-Id:{n}", f"Sequence: {n}")


def servers(cluster, shells):
    """Each server is listed, and a request finds who answers on another one."""
    sh, names = shells[0], [s.name for s in cluster.servers]
    repliers = [shell.spawn(f"nats reply who {name}-answers") for shell, name in zip(shells, names)]
    try:
        soon(sh, "nats request who '' --count 60 --raw", *[f"{name}-answers" for name in names])
        soon(sh, f"nats server list {len(names)} {SYS}", *names)
        soon(sh, f"nats server ping {len(names)} {SYS}", f"{len(names)} replies", *names)
        soon(sh, f"nats server report connections {SYS}", *names)
    finally:
        for replier in repliers:
            replier.kill()
            replier.communicate()


def use(cluster, shells):
    one, two, three = shells[:3]
    soon(one, ADD, "Stream ORDERS was created", "Replica:")
    publish(two, 1)
    soon(three, "nats consumer add ORDERS WORK --pull --defaults", "Leader:")
    soon(one, "nats consumer next ORDERS WORK", "order-1", "Acknowledged")
    soon(one, "nats kv add SESSIONS --replicas=3 --ttl=24h", "Replica:")
    soon(two, "nats kv put SESSIONS ann here")
    soon(three, "nats kv get SESSIONS ann --raw", "here")
    soon(one, "nats object add FIRMWARE --replicas=3", "Replica:")
    soon(two, "seq 100000 > fw && nats object put FIRMWARE fw -f --no-progress")
    soon(three, "nats object get FIRMWARE fw -f --no-progress && seq 100000 | cmp - fw")


def step_down(cluster, shells):
    for line in (
        "nats stream cluster step-down ORDERS",
        "nats consumer cluster step-down ORDERS WORK",
        f"nats server cluster step-down -f {SYS}",
    ):
        settled(shells[0], 3)
        soon(shells[0], line, "New leader elected")


def scale(cluster, shells):
    for replicas in (1, 3, 5, 3) if len(shells) == 5 else (1, 3):
        soon(shells[1], f"nats stream edit ORDERS -f --replicas={replicas}")
        equal(settled(shells[2], replicas)["state"]["messages"], 1)


def reports(cluster, shells):
    sh, names = shells[0], [s.name for s in cluster.servers]
    soon(sh, f"nats server report jetstream {SYS}", "RAFT Meta Group Information", *names)
    soon(sh, "nats server check jetstream", "OK", "replicas_ok=3")
    soon(sh, "nats server check stream --stream ORDERS --peer-expect 3", "OK ORDERS")
    check = f"--expect {len(names)} --lag-critical 10 --seen-critical 10s"
    soon(sh, f"nats server check meta {check} {SYS}", "OK")
    soon(sh, f"nats server stream-check {SYS}", "ORDERS", "IN SYNC")
    soon(sh, f"nats server consumer-check {SYS}", "WORK", "IN SYNC")
    if is_ours(server_binary()):
        soon(sh, f"{server_binary()} doctor 127.0.0.1:{cluster.servers[0].monitor}", *names)


def balance(cluster, shells):
    sh, streams = shells[0], ("ORDERS", "KV_SESSIONS", "OBJ_FIRMWARE")

    def leader(stream):
        return json.loads(soon(sh, f"nats stream info {stream} --json"))["cluster"].get("leader")

    def gather(stream):
        sh(f"nats stream cluster step-down {stream} --preferred n1", code=None)
        return leader(stream) == "n1"

    def spread():
        sh("nats stream cluster balance", code=None)
        return len({leader(stream) for stream in streams} - {None}) > 1

    for stream in streams:
        until(lambda: gather(stream), f"n1 leads {stream}", WAIT)
    until(spread, "leaders are spread", WAIT)


def kill_each(cluster, shells):
    for at, server in enumerate(cluster.servers):
        server.kill9()
        publish(shells[at - 1], at + 2)
        server.start()
        equal(settled(shells[at], 3)["state"]["messages"], at + 2)


def peer_remove(cluster, shells):
    sh = shells[0]
    old = settled(sh, 3)["cluster"]["replicas"][0]["name"]
    has(sh(f"nats stream cluster peer-remove ORDERS {old} -f"), "Requested removal")
    name = settled(sh, 3, without=old)["cluster"]["replicas"][-1]["name"]
    next(s for s in cluster.servers if s.name == name).kill9()
    soon(sh, f"nats server cluster peer-remove {name} -f {SYS}")
    equal(settled(sh, 3, without=name)["state"]["messages"], 6)
    until(lambda: meta(cluster.servers[0])["cluster_size"] == 4, "four servers are left", WAIT)


def bad_machine(cluster, shells):
    """A late clock, a disk that hangs and one that is slow are named, and acks go on."""
    sh, bad = shells[0], cluster.servers[2]
    library, slow, hang = bad.dir / "bad.so", bad.dir / "slow", bad.dir / "hang"
    sh(f"cc -shared -fPIC -o {library} {Path(__file__).with_name('bad_machine.c').resolve()}")
    bad.stop()
    with patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_FILE=str(slow), HANG_FILE=str(hang)):
        bad.start()

    def finds(kind):
        def look():
            sh("nats pub orders.new more")
            line = f"{server_binary()} doctor --json 127.0.0.1:{cluster.servers[0].monitor}"
            found = json.loads(sh(line, code=None))["findings"]
            return any((f["kind"], f["server"]) == (kind, bad.name) for f in found)
        until(look, f"the doctor finds {kind}", WAIT)

    def leads():
        sh(f"nats stream cluster step-down ORDERS --preferred {bad.name}", code=None)
        return settled(sh, 3)["cluster"]["leader"] == bad.name

    finds("clock_skew")
    until(leads, "it leads", WAIT)
    hang.touch()
    finds("stalled")
    soon(sh, "nats pub -J orders.new --timeout 1s without-it", "Sequence")
    finds("replica_behind")
    hang.rename(slow)
    finds("disk_slow")
    slow.unlink()


def can_preload():
    libraries = subprocess.run(["ldd", server_binary()], capture_output=True, text=True).stdout
    return is_ours(server_binary()) and "libc.so" in libraries


def main():
    for size, last in ((3, balance), (5, peer_remove)):
        if not suite.wanted(f"{size}/"):
            continue
        with Cluster(config=ACCOUNTS, size=size, jetstream=True) as cluster:
            for server in cluster.servers:
                formed = lambda m: "leader" in m and len(m["replicas"]) == size - 1
                until(lambda: formed(meta(server)), "the cluster has formed", WAIT)
            shells = [Shell(server) for server in cluster.servers]
            for check in (servers, use, step_down, scale, reports, kill_each, last):
                suite.run(f"{size}/{check.__name__}", check, cluster, shells)
            if size == 3 and can_preload():
                suite.run("3/bad_machine", bad_machine, cluster, shells)
    suite.done()


if __name__ == "__main__":
    main()
