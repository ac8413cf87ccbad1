"""Leafnodes between this server and nats-server, each as the hub of the other.

LEAF_PAIRS names the servers as HUB-LEAF: `gust`, or a version of nats-server. With
`2.15.1-2.15.1` the checks show that they ask for what nats-server does.
"""

import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import connecting
import messages
import streams
from harness import Suite
from world import World

suite = Suite("leafnodes")
for pair in os.environ.get("LEAF_PAIRS", "gust-2.15.1 2.15.1-gust").split():
    for module in (connecting, messages, streams):
        for name, check in vars(module).items():
            if name.startswith("check_"):
                with World(*pair.split("-")) as world:
                    suite.run(f"{pair}/{name.removeprefix('check_')}", check, world)
suite.done()
