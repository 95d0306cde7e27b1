"""redis-py configured for Redis Sentinel or Redis Cluster, with a node that answers both."""

import asyncio

import pytest
import redis
import redis.asyncio

from broker import Broker

pytestmark = pytest.mark.skipif(Broker.is_redis(), reason="a single redis-server is neither a Sentinel nor a cluster")


@pytest.fixture(scope="module")
def addresses(free_port):
    """The addresses for clients and for Sentinel clients."""
    sentinel = ("127.0.0.1", free_port)
    broker = Broker(flags=["--cluster-facade", "--sentinel-addr", "{}:{}".format(*sentinel)])
    yield ("127.0.0.1", broker.port), sentinel
    broker.stop()


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("finds", ["sentinel", "cluster"])
def test_messages_arrive(addresses, finds, protocol):
    server, sentinel = addresses
    if finds == "sentinel":
        sentinels = redis.Sentinel([sentinel], sentinel_kwargs={"protocol": protocol}, min_other_sentinels=1)
        client = sentinels.master_for("mymaster", protocol=protocol)
    else:
        client = redis.RedisCluster(*server, protocol=protocol)
    with client, client.pubsub() as subscription:
        subscription.subscribe("news")
        subscription.psubscribe("n*")
        kinds = [subscription.get_message(timeout=4)["type"] for _ in range(2)]
        assert kinds == ["subscribe", "psubscribe"]
        assert client.publish("news", b"\x00\xff") == 2
        assert {subscription.get_message(timeout=4)["data"] for _ in range(2)} == {b"\x00\xff"}
        assert client.pubsub_numsub("news") == [(b"news", 1)]


@pytest.mark.parametrize("finds", ["sentinel", "cluster"])
def test_messages_arrive_with_asyncio(addresses, finds):
    server, sentinel = addresses

    async def run():
        if finds == "sentinel":
            client = redis.asyncio.Sentinel([sentinel]).master_for("mymaster")
            async with client, client.pubsub() as subscription:
                await subscription.subscribe("news")
                assert (await subscription.get_message(timeout=4))["type"] == "subscribe"
                assert await client.publish("news", "x") == 1
                assert (await subscription.get_message(timeout=4))["data"] == b"x"
        else:
            # The library's cluster client has no pub/sub, but it publishes.
            async with redis.asyncio.RedisCluster(*server) as client:
                assert await client.publish("news", "x") == 0

    asyncio.run(run())
