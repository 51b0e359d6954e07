"""The two layers of channels_redis, between two servers of Django Channels: with_channels.py core|pubsub check."""
import asyncio
import sys

import redis
from channels.exceptions import ChannelFull
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer

from roles import OTHER_PORT, PATIENCE, PORT, TAG, eventually


def layers(kind, **options):
    return [kind(hosts=[{"host": "127.0.0.1", "port": port, "socket_timeout": PATIENCE}], **options) for port in (PORT, OTHER_PORT)]


async def receive(layer, channel):
    return (await asyncio.wait_for(layer.receive(channel), PATIENCE))["n"]


async def chat(here, there, until_subscribed):
    members = [(layer, await layer.new_channel()) for layer in (here, there, there)]
    for layer, channel in members:
        await layer.group_add("room", channel)
    await until_subscribed([channel for _, channel in members])
    for n in range(20):
        await here.group_send("room", {"type": "chat", "n": n})
    for member in members:
        assert [await receive(*member) for _ in range(20)] == list(range(20))
    _, leaver = members.pop()
    await there.group_discard("room", leaver)
    await here.group_send("room", {"type": "chat", "n": "for the room"})
    assert [await receive(*member) for member in members] == ["for the room"] * 2
    waiting = asyncio.create_task(receive(there, leaver))
    await asyncio.sleep(0.2)
    await here.send(leaver, {"type": "chat", "n": "for one"})
    assert await waiting == "for one"


async def core():
    here, there = layers(RedisChannelLayer, prefix=TAG or "asgi", channel_capacity={"narrow": 2})
    await chat(here, there, lambda _: asyncio.sleep(0))
    sent = [await asyncio.gather(here.send("narrow", {"n": n}), return_exceptions=True) for n in range(3)]
    assert [type(outcome) for [outcome] in sent] == [type(None), type(None), ChannelFull], sent
    assert await receive(there, "narrow") == 0
    client.set("of another program", 1)
    await there.close_pools()
    await here.flush()
    assert client.keys() == [b"of another program"], client.keys()


async def pubsub():
    here, there = layers(RedisPubSubChannelLayer)

    def subscribers(channel):
        return redis.Redis(port=OTHER_PORT).pubsub_numsub(channel)[0][1]

    async def until_subscribed(channels):
        # The layer does not wait for the answer to SUBSCRIBE.
        for port in PORT, OTHER_PORT:
            has_room = lambda: redis.Redis(port=port).pubsub_numsub("asgi__group__room")[0][1] > 0
            await asyncio.to_thread(eventually, has_room, True)
        await asyncio.to_thread(eventually, lambda: subscribers(channels[-1]), 1)

    await chat(here, there, until_subscribed)
    await here.flush()
    await there.flush()
    eventually(lambda: subscribers("asgi__group__room"), 0)


client = redis.Redis(port=PORT)
asyncio.run({"core": core, "pubsub": pubsub}[sys.argv[1]]())
