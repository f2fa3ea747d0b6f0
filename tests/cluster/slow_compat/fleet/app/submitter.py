"""Submits events until the file `stop` exists, and then reports what the stream holds.

Its argument after the process number says which receipts it checks: `none`, `first` or `all`.
With `chunks`, it submits ten events at once, and repeats them after the first failed receipt.
"""

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from records import record, report

import queues
from queues import qwerq
from queues.fleet_pb2 import Item

CHECKED = sys.argv[2]
CHUNK_EVENTS = 10


def is_stopped() -> bool:
    return Path("stop").exists()


async def check(receipt: Awaitable[object]) -> None:
    with suppress(qwerq.QwerqError):
        await receipt


async def submit_chunk(
    submit: Callable[[Item], Awaitable[Awaitable[object]]], numbers: range
) -> None:
    while True:
        receipts = [await submit(Item(id=number)) for number in numbers]
        with suppress(qwerq.DisconnectedError):
            for receipt in receipts:
                await receipt
            return


async def main() -> None:
    async with queues.connect(os.environ["QWERQ_BROKER"]) as q:
        events = q.events
        if CHECKED == "first":
            await check(await q.rows.submit(Item()))
        if CHECKED == "all" and hasattr(events, "with_retry_keys"):
            events = events.with_retry_keys()  # the last release's client resends only then
        print("ready", flush=True)

        count = 0
        checks = []
        while not is_stopped():
            record("Sent", "Events", count)
            if CHECKED == "chunks":
                await submit_chunk(events.submit, range(count, count + CHUNK_EVENTS))
                count += CHUNK_EVENTS
            else:
                receipt = await events.submit(Item(id=count))
                if CHECKED == "all":
                    checks.append(asyncio.create_task(check(receipt)))
                count += 1
            await asyncio.sleep(0.02)

        await q.events.publish(Item(id=count), idempotency_key="end")
        stored = []
        async for event in q.events.consume(start_at="beginning"):
            event.ack()
            if event.body.id == count:
                break
            stored.append(event.body.id)
        report(submitted=count, stored=stored)


asyncio.run(main())
