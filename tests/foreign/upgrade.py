"""A cluster under load goes from the build GUST_PREVIOUS to this one, a server at a time, and back."""

import contextlib
import os
import signal
import urllib.request

from harness import Cluster, Suite, equal, server_binary, until
from traffic import PATIENCE, Traffic

LAME_DUCK = 'lame_duck_grace_period: "1s", lame_duck_duration: "30s"'


def healthy(server):
    with contextlib.suppress(OSError):
        return urllib.request.urlopen(f"http://127.0.0.1:{server.monitor}/healthz", timeout=5).status == 200


def there_and_back(previous):
    with Cluster(previous, LAME_DUCK, jetstream=True) as cluster, \
            Traffic([("127.0.0.1", server.port) for server in cluster.servers]) as traffic:
        for binary in (server_binary(), previous):
            for server in cluster.servers:
                traffic.goes_on()
                server.proc.send_signal(signal.SIGUSR2)
                equal(server.proc.wait(PATIENCE), 0, "exit code")
                traffic.goes_on()
                server.binary = binary
                server.start()
                try:
                    until(lambda: healthy(server), f"{server.name} is healthy as {binary}", PATIENCE)
                except AssertionError as e:
                    raise AssertionError(f"{e}: {server.log_tail(3)}") from None


suite = Suite("upgrade")
suite.run("there and back", there_and_back, os.environ["GUST_PREVIOUS"])
suite.done()
