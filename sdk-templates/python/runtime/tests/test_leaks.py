"""A finished job, call or publish leaves nothing behind, whatever its outcome.

The cycle collector is off. It rarely runs in a worker whose jobs have few but large objects, so
reference counting alone must free them.
"""

import asyncio
import gc
import logging
import threading
import weakref
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import leak_jobs
import pytest
import support
from leak_jobs import Data
from real_broker import real_broker
from support import until

import qwerq
from qwerq import publisher
from qwerq.logging import Logging
from qwerq.metrics import Metrics
from qwerq.otel import OpenTelemetry
from qwerq.publish_batch import PublishQueue, Receipt
from qwerq.request import Request

Run = Callable[[Coroutine[Any, Any, Any]], Any]

ROUNDS = 3
TIMEOUT = 0.05
ENDINGS = (b"succeed", b"fail", b"reject", b"not found")
JOB_QUEUES = ("plain", "async", "batch", "timed-plain", "timed-async")


@pytest.fixture
def address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Starts a broker, and turns off the cycle collector and pytest's record of the log."""
    monkeypatch.setenv("QWERQ_BINARY", support.program("QWERQ_BINARY", "qwer-q", "qwer-q"))
    monkeypatch.setattr(logging.getLogger("qwerq"), "callHandlers", logging.NullHandler().handle)
    config = tmp_path / "qwerq.toml"
    queue = '[[queue]]\nname = "{}"\nmax_deliveries = 1\nkeep_finished = "1m"\n'
    config.write_text("".join(queue.format(name) for name in (*JOB_QUEUES, "pool")))
    with real_broker(str(config)) as address:
        gc.collect()
        gc.disable()
        try:
            yield address
        finally:
            gc.enable()


def census() -> dict[str, int]:
    """Counts the objects that belong to one job, call or publish."""
    kinds = (qwerq.Message, qwerq.Request, Receipt, Request)
    counts = Counter(type(one).__name__ for one in gc.get_objects() if issubclass(type(one), kinds))
    return dict(counts + Counter(data.owner for data in list(leak_jobs.alive)))


async def nothing_is_left() -> None:
    """Threads and cancelled tasks end a little after their results are known."""
    with suppress(AssertionError):
        await until("all is freed", lambda: not census())
    assert not census(), sorted(census().items())


class Service:
    """A client with every kind of handler. The payload `hang` blocks one until it is woken."""

    def __init__(self, client: qwerq.Client) -> None:
        self.client = client
        self.hanging: set[str] = set()
        self.woken = threading.Event()

    async def start(self) -> None:
        queue, service = self.client.queue, self.client.service
        for part in (
            queue("plain").handle(self.plain),
            queue("async").handle(self.in_loop),
            queue("batch").handle_batches(lambda messages: self.plain(messages[0]), size=1),
            queue("timed-plain").handle(self.plain, timeout=TIMEOUT),
            queue("timed-async").handle(self.in_loop, timeout=TIMEOUT),
            service("plain-calls").serve(self.plain),
            service("async-calls").serve(self.in_loop),
        ):
            await part.ready()

    def plain(self, job: qwerq.Message[bytes] | qwerq.Request[bytes]) -> bytes:
        data = Data(f"{job.queue}: {job.body!r}")
        if job.body == b"hang":
            self.hanging.add(job.queue)
            self.woken.wait()
            raise TimeoutError(data.owner)
        leak_jobs.end(job.body, data)
        return b""

    async def in_loop(self, job: qwerq.Message[bytes] | qwerq.Request[bytes]) -> bytes:
        data = Data(f"{job.queue}: {job.body!r}")
        if job.body == b"hang":
            self.hanging.add(job.queue)
            await until("it is woken", self.woken.is_set)
        leak_jobs.end(job.body, data)
        return b""

    async def run_job(self, name: str, payload: bytes) -> None:
        queue = self.client.queue(name)
        published = await queue.publish(payload)
        await attempt(f"wait for {name}", lambda: queue.wait(published.id, timeout=60))

    async def run_jobs(self) -> None:
        for name in ("plain", "async", "batch"):
            for ending in ENDINGS:
                await self.run_job(name, ending)
        for name in ("timed-plain", "timed-async"):
            await self.run_job(name, b"hang")

    async def make_calls(self) -> None:
        for name in ("plain-calls", "async-calls", "nobody"):
            call = self.client.service(name)
            for ending in ENDINGS:
                await attempt(f"call {name}", call, ending)
            await attempt(f"late call {name}", call, b"hang", timeout=TIMEOUT)
            await cancel(attempt(f"cancelled call {name}", call, b"hang"))

    async def publish(self) -> None:
        for name in ("sink", "no valid name"):
            queue = self.client.queue(name)
            for payload in (b"small", bytes(17 << 20), object()):
                await attempt("publish", queue.publish, payload)
                await attempt("timed publish", queue.publish, payload, timeout=60)
                await attempt("publish_all", queue.publish_all, [b"", payload])
                await attempt("publish_atomic", queue.publish_atomic, [b"", payload])
            await attempt("submit", await_receipt, queue)
            await attempt("late publish", queue.publish, b"", timeout=0)
            await cancel(attempt("cancelled publish", queue.publish, b""))

    async def reconnect(self) -> None:
        """Drops the connection in the middle of jobs, a call and a publish."""
        self.hanging.clear()
        for name in ("plain", "async"):
            await self.client.queue(name).publish(b"hang")
        call = self.client.service("async-calls")
        calling = asyncio.ensure_future(attempt("lost call", call, b"hang"))
        await until("the handlers hang", lambda: self.hanging >= {"plain", "async", "async-calls"})
        receipt = await self.client.queue("sink").submit(b"")

        session = self.client._connection.session
        assert session is not None
        session.lose("the test drops it")
        await asyncio.gather(calling, receipt.outcome())
        await until("it has reconnected", lambda: self.client.state == "connected")


async def attempt(
    what: str, request: Callable[..., Awaitable[object]], *arguments: Any, **options: Any
) -> None:
    """Makes a request as a web server does, with data of its own."""
    data = Data(what)
    with suppress(qwerq.QwerqError, TypeError):
        await request(*arguments, **options)
    assert data.owner == what


async def await_receipt(queue: qwerq.Queue[bytes]) -> None:
    receipt = await queue.submit(b"")
    await receipt


async def cancel(work: Coroutine[Any, Any, None]) -> None:
    task = asyncio.ensure_future(work)
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])


@pytest.mark.parametrize("has_hooks", [False, True])
def test_no_outcome_of_a_job_a_call_or_a_publish_leaves_anything_behind(
    run: Run, address: str, has_hooks: bool
) -> None:
    async def main() -> None:
        hooks = [OpenTelemetry(), Metrics(), Logging()] if has_hooks else []
        async with qwerq.connect(address, hooks=hooks) as client:
            service = Service(client)
            await service.start()
            try:
                for _ in range(ROUNDS):
                    service.woken.clear()
                    await service.run_jobs()
                    await service.make_calls()
                    await service.publish()
                    await service.reconnect()
                    service.woken.set()
                    await nothing_is_left()
            finally:
                service.woken.set()

        for _ in range(ROUNDS):
            await attempt("closed publish", client.queue("sink").publish, b"")
            await attempt("closed call", client.service("nobody"), b"")
        await nothing_is_left()

    run(main())


def test_failures_of_the_blocking_client_leave_nothing_behind(run: Run, address: str) -> None:
    def attempt_blocking(request: Callable[[bytes], object]) -> None:
        data = Data("blocking caller")
        with pytest.raises(qwerq.QwerqError):
            request(data.owner.encode())

    with qwerq.SyncClient(address) as client:
        attempt_blocking(client.queue("no valid name").publish)
        attempt_blocking(client.service("nobody"))
        run(nothing_is_left())


@pytest.mark.parametrize("handler", [leak_jobs.plain_in_child, leak_jobs.async_in_child])
def test_a_pool_keeps_no_failed_job_in_its_child_or_its_worker(
    run: Run, address: str, handler: Callable[[qwerq.Message[bytes]], Any]
) -> None:
    async def main() -> None:
        async with qwerq.connect(address) as client:
            queue = client.queue("pool")
            queue.process(handler, pool=qwerq.ProcessPool(initializer=leak_jobs.without_collector))
            for ending in ENDINGS:
                await queue.publish(ending)
            last = await queue.publish(b"succeed")
            assert await queue.wait(last.id, timeout=60) == b"0"
            await nothing_is_left()

    run(main())


def test_a_publisher_forgets_queues_that_it_no_longer_uses(
    run: Run, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(publisher, "IDLE_QUEUES_MAX", 2)

    async def main() -> None:
        buffers: weakref.WeakSet[PublishQueue] = weakref.WeakSet()
        async with qwerq.connect(address) as client:
            receipts = [await client.queue(f"reply-{n}").submit(b"") for n in range(10)]
            buffers.update(receipt.queue for receipt in receipts)
            await asyncio.gather(*receipts)
            receipts.clear()
            await until("only two are left", lambda: len(buffers) == 2)

    run(main())
