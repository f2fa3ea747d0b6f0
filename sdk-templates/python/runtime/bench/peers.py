"""How fast the client publishes and consumes, beside what Python users have otherwise: kombu with
Redis, and nats-py with JetStream.

    python bench/peers.py --qwerq localhost:9876 --redis localhost:6379 --nats localhost:4222

Messages have 256 B, and every broker syncs before it acknowledges: `qwer-q serve`,
`redis-server --appendonly yes --appendfsync always`, and `nats-server -js` with
`sync_interval: always`. Needs `kombu[redis]` and `nats-py` for the peers that are named.
"""

import argparse
import asyncio
import sys
from collections.abc import Callable, Coroutine
from importlib import import_module
from pathlib import Path
from time import perf_counter
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1]))

import qwerq

BODY = bytes(256)
IN_FLIGHT = 1024

Rates = tuple[float, float]
"""Messages published and consumed in a second."""


async def measure_qwerq(address: str, count: int) -> Rates:
    """Many at once, then a loop that acknowledges."""
    async with qwerq.connect(address) as client:
        queue = client.queue(f"bench-{perf_counter()}")
        began = perf_counter()
        await queue.publish_all([BODY] * count)
        published = perf_counter()
        left = count
        async for message in queue.consume(prefetch=IN_FLIGHT):
            message.ack()
            left -= 1
            if left == 0:
                break
        consumed = perf_counter()
        await client.admin.delete_queue(queue.name)
    return count / (published - began), count / (consumed - published)


async def measure_kombu(address: str, count: int) -> Rates:
    """kombu has one call for one message, and waits in each."""
    kombu: Any = import_module("kombu")
    name = f"bench-{perf_counter()}"
    with kombu.Connection(f"redis://{address}/") as connection:
        queue = kombu.Queue(name)
        producer = connection.Producer()
        began = perf_counter()
        for _ in range(count):
            producer.publish(
                BODY,
                routing_key=name,
                declare=[queue],
                content_type="application/data",
                content_encoding="binary",
            )
        published = perf_counter()
        left = count

        def consume(_: Any, message: Any) -> None:
            nonlocal left
            message.ack()
            left -= 1

        with connection.Consumer([queue], callbacks=[consume], prefetch_count=IN_FLIGHT):
            while left:
                connection.drain_events()
        consumed = perf_counter()
    return count / (published - began), count / (consumed - published)


async def measure_nats(address: str, count: int) -> Rates:
    """As many publishes in flight as the others have, then fetches."""
    nats: Any = import_module("nats")
    client = await nats.connect(f"nats://{address}")
    stream = client.jetstream()
    name = f"bench-{str(perf_counter()).replace('.', '-')}"
    await stream.add_stream(name=name, subjects=[name], retention="workqueue")

    async def publish(some: int) -> None:
        for _ in range(some):
            await stream.publish(name, BODY, timeout=600)

    began = perf_counter()
    await asyncio.gather(*(publish(count // IN_FLIGHT) for _ in range(IN_FLIGHT)))
    published = perf_counter()
    count = count // IN_FLIGHT * IN_FLIGHT
    subscription = await stream.pull_subscribe(name, durable="bench")
    left = count
    while left:
        for message in await subscription.fetch(min(left, 256)):
            await message.ack()
            left -= 1
    await client.flush()
    consumed = perf_counter()
    await stream.delete_stream(name)
    await client.close()
    return count / (published - began), count / (consumed - published)


def main() -> None:
    """Three rounds of all that are named, by turns; the median of each."""
    peers: dict[str, Callable[[str, int], Coroutine[Any, Any, Rates]]] = {
        "qwerq": measure_qwerq,
        "redis": measure_kombu,
        "nats": measure_nats,
    }
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    for peer in peers:
        parser.add_argument(f"--{peer}", metavar="ADDRESS")
    parser.add_argument("--messages", type=int, default=100_000, help="of QWER-Q")
    parser.add_argument(
        "--fewer", type=int, default=5_000, help="of the others, which sync more often"
    )
    given = vars(parser.parse_args())
    rates: dict[str, list[Rates]] = {peer: [] for peer in peers if given[peer]}
    for _ in range(3):
        for peer, measured in rates.items():
            count = given["messages"] if peer == "qwerq" else given["fewer"]
            measured.append(asyncio.run(peers[peer](given[peer], count)))
    for peer, measured in rates.items():
        published, consumed = (sorted(values)[1] for values in zip(*measured, strict=True))
        print(
            f"{peer}: published {published:,.0f} msg/s, "
            f"consumed and acknowledged {consumed:,.0f} msg/s"
        )


if __name__ == "__main__":
    main()
