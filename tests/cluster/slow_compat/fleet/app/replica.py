"""One replica, with default options. It must also run with the client of the last release."""

import asyncio
import os
import sys
from pathlib import Path

from records import record

import queues
from queues import qwerq
from queues.fleet_pb2 import Item

REPLICA = sys.argv[1]

worker = qwerq.Worker(os.environ["QWERQ_BROKER"], on_ready=lambda: print("ready", flush=True))


def is_held(name: str) -> bool:
    return Path("holds", name).exists()


async def hold(name: str, work: str, message: qwerq.Message[Item]) -> None:
    """Keeps a handler running for as long as the test keeps the file with this name."""
    if is_held(name):
        record("Held", work, message.body.id, message.attempt)
    while is_held(name):  # noqa: ASYNC110 (another process removes the file)
        await asyncio.sleep(0.1)


@worker.handler(queues.JOBS)
@worker.handler(queues.EXPORTS)
async def run_job(job: qwerq.Message[Item]) -> None:
    if job.body.is_long:
        await hold("jobs", "LongJobs", job)
    record("Done", "LongJobs" if job.body.is_long else "ShortJobs", job.body.id, job.attempt)


@worker.batch_handler(queues.ROWS)
async def write_rows(rows: list[qwerq.Message[Item]]) -> None:
    await hold(f"batch-{REPLICA}", "Rows", rows[0])
    for row in rows:
        record("Done", "Rows", row.body.id, row.attempt)


@worker.handler(queues.EVENTS, start_at="end")
async def listen(event: qwerq.Message[Item]) -> None:
    record("Done", "Events", event.body.id)


@worker.call_handler(queues.MIRROR_ECHO)
async def echo(request: qwerq.Request[Item]) -> Item:
    record("Done", "Calls", request.body.id)
    return request.body


worker.run()
