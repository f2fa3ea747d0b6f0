"""`jobs.py LIBRARY PORT SECONDS`: publishes jobs for so long, handles them all, and prints both
rates.
"""

import asyncio
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from time import perf_counter

import dramatiq
import qwerq
from dramatiq.brokers.redis import RedisBroker

AT_ONCE = 100
TEXT = "x" * 256


def report(jobs: int, began: float, published: float) -> None:
    print(jobs / (published - began), jobs / (perf_counter() - published))


async def measure_qwerq(port: int, seconds: float) -> None:
    async with qwerq.connect(f"127.0.0.1:{port}") as client:
        queue, payload, began = client.queue("jobs"), TEXT.encode(), perf_counter()

        async def publish() -> int:
            jobs = 0
            while perf_counter() - began < seconds:
                await queue.publish(payload)
                jobs += 1
            return jobs

        jobs = sum(await asyncio.gather(*(publish() for _ in range(AT_ONCE))))
        published, handled, done = perf_counter(), count(1), asyncio.Event()

        async def handle(_: qwerq.Message[bytes]) -> None:
            if next(handled) == jobs:
                done.set()

        queue.handle(handle, concurrency=AT_ONCE)
        await done.wait()
    report(jobs, began, published)


def measure_dramatiq(port: int, seconds: float) -> None:
    broker = RedisBroker(host="127.0.0.1", port=port, max_connections=4 * AT_ONCE)  # type: ignore[no-untyped-call]
    handled, done = count(1), threading.Event()

    @dramatiq.actor(broker=broker)
    def handle(_: str) -> None:
        if next(handled) == jobs:
            done.set()

    def publish(_: int) -> int:
        jobs = 0
        while perf_counter() - began < seconds:
            handle.send(TEXT)
            jobs += 1
        return jobs

    began = perf_counter()
    with ThreadPoolExecutor(AT_ONCE) as threads:
        jobs = sum(threads.map(publish, range(AT_ONCE)))
    published = perf_counter()
    worker = dramatiq.Worker(broker, worker_threads=AT_ONCE)
    worker.start()
    done.wait()
    # This waits for the acks. A stop also waits until each idle thread has woken up, so it does not
    # count.
    worker.work_queue.join()
    report(jobs, began, published)
    worker.stop()


if sys.argv[1] == "qwerq":
    asyncio.run(measure_qwerq(int(sys.argv[2]), float(sys.argv[3])))
else:
    measure_dramatiq(int(sys.argv[2]), float(sys.argv[3]))
