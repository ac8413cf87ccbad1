"""An application that keeps working on a stream with three replicas while servers come and go."""

import base64
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor

from harness import equal, until
from rawnats import Client, Closed, TimedOut

# How long anything may take on a busy machine, in seconds.
PATIENCE = 120


class Leaving(Client):
    """A client that goes when its server announces the lame duck mode."""

    def next(self, timeout=None):
        op = super().next(timeout)
        if op.kind == "INFO" and json.loads(op.text).get("ldm"):
            raise Closed("lame duck mode")
        return op


class Session:
    """Tries again and moves on to the next server, as client libraries do."""

    def __init__(self, addresses):
        self.addresses, self.client = itertools.cycle(addresses), None

    def attempt(self, action):
        """What `action` makes of a client, or None."""
        try:
            if not self.client:
                host, port = next(self.addresses)
                self.client = Leaving(port, 1, host)
            return action(self.client)
        except (OSError, Closed, TimedOut):
            return self.close()

    def request(self, subject, body=b"", headers=None):
        """The first answer that is no error."""
        def once(client):
            answer = client.request(subject, body, headers)
            return answer.data and "error" not in answer.json() and answer.json()
        return until(lambda: self.attempt(once), f"{subject} {body} succeeds", PATIENCE)

    def close(self):
        if self.client:
            self.client.close()
        self.client = None


class Traffic:
    """A publisher at each server and a worker. Leaving the block checks that nothing is lost."""

    def __init__(self, addresses):
        self.addresses, self.session = addresses, Session(addresses)
        self.acked, self.waits, self.worked = [], [], set()
        self.publishing = self.working = True

    def __enter__(self):
        stream = {"name": "LOAD", "subjects": ["load"], "num_replicas": 3, "duplicate_window": 3600 * 10**9}
        self.session.request("$JS.API.STREAM.CREATE.LOAD", stream)
        worker = {"durable_name": "worker", "ack_policy": "explicit", "ack_wait": 2 * 10**9}
        self.session.request("$JS.API.CONSUMER.CREATE.LOAD.worker", {"stream_name": "LOAD", "config": worker})
        self.session.close()
        threads = ThreadPoolExecutor(len(self.addresses) + 1)
        self.publishers = [threads.submit(self.publish, n) for n in range(len(self.addresses))]
        self.worker = threads.submit(self.work)
        return self

    def publish(self, n):
        session = Session(self.addresses[n:] + self.addresses[:n])
        for count in itertools.takewhile(lambda _: self.publishing, itertools.count()):
            text, began = f"{n}-{count}", time.monotonic()
            self.acked.append((session.request("load", text, {"Nats-Msg-Id": text})["seq"], text))
            self.waits.append(time.monotonic() - began)
            time.sleep(0.02)  # The pace of the application.

    def work(self):
        def batch(client):
            ask = json.dumps({"batch": 100, "expires": 2 * 10**8})
            client.publish("$JS.API.CONSUMER.MSG.NEXT.LOAD.worker", ask, reply=client.new_inbox())
            for _ in range(100):
                if (message := client.pull("1")).status:
                    return
                self.worked.add(message.data.decode())
                client.publish(message.reply, "+ACK")
        session = Session(self.addresses)
        until(lambda: session.attempt(batch) or not self.working, "the end", float("inf"))

    def goes_on(self):
        """Waits for more acks for every publisher; returns the longest wait for one since the last call."""
        seen = len(self.acked)
        until(lambda: len(self.acked) > seen + 30 and len({text[0] for _, text in self.acked[seen:]}) == len(self.publishers),
              "publishes are acknowledged", PATIENCE)
        waits, self.waits = self.waits, []
        return max(waits)

    def leader(self):
        """The name of the server that leads the stream."""
        ask = lambda: self.session.request("$JS.API.STREAM.INFO.LOAD")["cluster"].get("leader")
        name = until(ask, "the stream has a leader", PATIENCE)
        self.session.close()
        return name

    def __exit__(self, failure, *_):
        self.publishing = False
        try:
            if not failure:
                self.check()
        finally:
            self.working = False

    def check(self):
        for publisher in self.publishers:
            publisher.result()
        equal(sorted(seq for seq, _ in self.acked), list(range(1, len(self.acked) + 1)), "sequences")
        for seq, text in self.acked:
            stored = self.session.request("$JS.API.STREAM.MSG.GET.LOAD", {"seq": seq})["message"]
            equal(base64.b64decode(stored["data"]).decode(), text, f"message {seq}")
        sent = {text for _, text in self.acked}
        until(lambda: self.worker.done() and self.worker.result() or self.worked == sent, "the worker has all", PATIENCE)
