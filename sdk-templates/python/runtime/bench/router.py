"""Compares 20 workers on a router of 60 job types with the same workers on a single queue.

    python bench/router.py localhost:9876

The workers share one process, so with very short jobs this measures the CPU time per job.
"""

import argparse
import asyncio
import os
import sys
from pathlib import Path
from statistics import median
from time import perf_counter
from types import SimpleNamespace

sys.path.insert(0, str(Path(__file__).parents[1]))

import qwerq

TYPES = 60
WORKERS = 20
CONCURRENCY = 4
ROUNDS = 5


class Job:
    """A message of 256 B."""

    def SerializeToString(self) -> bytes:
        return bytes(256)

    def ParseFromString(self, serialized: bytes, /) -> int:
        return len(serialized)


async def measure(address: str, types: int, jobs: int, seconds: float) -> float:
    """Returns how many jobs a second the workers take from a backlog in `types` queues."""
    names = [f"bench-{os.getpid()}.type{index}" for index in range(types)]
    contracts = {name: qwerq.Contract(name, Job) for name in names}
    left = total = jobs // types * types

    async def handle(_: qwerq.Message[Job]) -> None:
        nonlocal left
        if seconds:
            await asyncio.sleep(seconds)
        left -= 1

    async with qwerq.connect(address) as client:
        router = qwerq.Router[object, str](client, qwerq.RouterContract(contracts))
        for contract in contracts.values():
            await client.queue(contract).publish_all([Job()] * (jobs // types))
        await router.pause()

        running: dict[qwerq.Worker, asyncio.Task[None]] = {}
        for _ in range(WORKERS):
            ready = asyncio.Event()
            worker = qwerq.Worker(address, on_ready=ready.set)
            if types == 1:
                worker.handler(contracts[names[0]], concurrency=CONCURRENCY)(handle)
            else:
                handlers = SimpleNamespace(**dict.fromkeys(names, handle))
                worker.implement(router, handlers, concurrency=CONCURRENCY)
            running[worker] = asyncio.create_task(worker.serve())
            await ready.wait()

        start = perf_counter()
        await router.resume()
        while left > 0:  # noqa: ASYNC110
            await asyncio.sleep(0.005)
        rate = total / (perf_counter() - start)

        for worker, task in running.items():
            worker.stop()
            await task
        for name in names:
            await client.admin.delete_queue(name)
    return rate


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address")
    parser.add_argument("--jobs", type=int, default=6_000)
    parser.add_argument("--milliseconds", type=float, default=50, help="the duration of a job")
    args = parser.parse_args()

    rates: dict[int, list[float]] = {1: [], TYPES: []}
    for types in [*rates] * ROUNDS:
        rate = asyncio.run(measure(args.address, types, args.jobs, args.milliseconds / 1000))
        rates[types].append(rate)

    single, routed = map(median, rates.values())
    print(f"one queue: {single:.0f} messages a second")
    print(f"{TYPES} job types: {routed:.0f} messages a second")
    print(f"ratio: {routed / single:.2f}")


if __name__ == "__main__":
    main()
