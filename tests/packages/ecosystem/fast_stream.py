"""A FastStream application: a request, a replicated stream with a retry, a watched key."""

import asyncio
import sys

from faststream.exceptions import NackMessage
from faststream.nats import JStream, NatsBroker, PullSub

broker = NatsBroker(sys.argv[1], logger=None, js_options={"timeout": 60})
seen, tried = asyncio.Queue(), set()


@broker.subscriber("double", queue="workers")
async def double(n: int):
    return 2 * n


@broker.subscriber("parcels.new", stream=JStream("PARCELS", num_replicas=3), durable="packer", pull_sub=PullSub())
@broker.publisher("packed")
async def pack(parcel: dict):
    if parcel["id"] not in tried:
        tried.add(parcel["id"])
        raise NackMessage
    return f"parcel {parcel['id']}"


@broker.subscriber("packed")
@broker.subscriber("colour", kv_watch="settings")
async def note(text: str):
    await seen.put(text)


async def main():
    async with broker:
        await broker.start()
        assert await (await broker.request(21, "double", timeout=60)).decode() == 42
        await broker.publish({"id": 7}, "parcels.new", stream="PARCELS", timeout=60)
        assert await seen.get() == "parcel 7"
        await (await broker.key_value("settings")).put("colour", b"blue")
        assert await seen.get() == "blue"


asyncio.run(main())
