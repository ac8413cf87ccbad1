"""A hub of three and a leaf, whose packets are lost under load without a word to either side.

Runs in a network namespace of its own. The cut lasts until this server has noticed it, and at
least LEAF_CUT seconds; how long the mirror takes to go on is printed.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import Suite, equal, is_ours
from streams import api, create
from world import World, cluster, leafs, wait

CUT = float(os.environ.get("LEAF_CUT", 0))


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


def partition(w):
    patience = "" if CUT else 'write_deadline: "2s"'
    hubs = [w.hub(patience, block, "hub") for block in cluster("hub", 3)]
    leaf = w.leaf(hubs[0], domain="edge", block=patience)
    sides = [("hub", w.client(hubs[1]), hubs), ("edge", w.client(leaf), [leaf])]
    (here, ours, servers), (there, theirs, _) = sides if is_ours(hubs[0].binary) else sides[::-1]
    create(theirs, there, "LOG", subjects=["log"])
    origin = {"name": "LOG", "external": {"api": f"$JS.{there}.API"}}
    create(ours, here, "COPY", mirror=origin, num_replicas=len(servers))
    publish = lambda: theirs.request("log", "x" * 100).json()["seq"]

    def copy():
        info = api(ours, here, "STREAM.INFO.COPY")
        assert info["mirror"]["lag"] or info["mirror"]["active"] <= 1.25e9, "no lag without heartbeats"
        return info

    wait(lambda: theirs.request("log").data and copy()["state"]["messages"], "the mirror runs")

    rules = [f"pref 1 {end} {hub.leaf_port} blackhole" for hub in hubs for end in ("sport", "dport")]
    for rule in rules:
        ip(f"rule add {rule}")
    end = time.monotonic() + CUT
    wait(lambda: publish() and copy()["mirror"]["lag"] and not any(map(leafs, servers)), "the cut is noticed")
    while publish() and time.monotonic() < end:
        assert copy()["mirror"]["lag"] > 0
        time.sleep(0.02)
    had = copy()["state"]["messages"]
    for rule in rules:
        ip(f"rule del {rule}")
    mended = time.monotonic()
    wait(lambda: publish() and copy()["state"]["messages"] > had, "the mirror goes on")
    print(f"   the mirror at the {here} went on after {time.monotonic() - mended:.1f} s")
    last = publish()
    wait(lambda: copy()["state"]["last_seq"] == last, "the mirror has all")
    equal(copy()["state"]["messages"], last)


if sys.argv[1:] != ["inside"]:
    os.execvp("unshare", ["unshare", "-rn", sys.executable, __file__, "inside"])
# The rule for local addresses has to come behind those that cut.
for line in ("link set lo up", "rule add pref 2 lookup local", "rule del pref 0"):
    ip(line)
suite = Suite("leafnodes")
for pair in os.environ.get("LEAF_PAIRS", "gust-2.15.1 2.15.1-gust").split():
    with World(*pair.split("-")) as world:
        suite.run(f"{pair}/partition", partition, world)
suite.done()
