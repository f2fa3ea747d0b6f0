"""The fake broker beside a test's own tools: mocks, a frozen clock and tracebacks."""

import asyncio
import os
import sys
import time
import weakref

import pool_jobs
import pytest

import qwerq
from qwerq import testing


@pytest.mark.parametrize("inline_pools", [None, False, True])
def test_a_pooled_handler_warns_until_the_test_has_chosen_its_process(
    inline_pools: bool | None, caplog: pytest.LogCaptureFixture
) -> None:
    queue = f"scans-{inline_pools}"
    worker = qwerq.Worker()
    worker.process(queue, pool=qwerq.ProcessPool())(pool_jobs.obey)

    with testing.SyncStandIn(inline_pools=inline_pools) as broker:
        job = broker.client.queue(queue).publish(b"")
        broker.drain(worker)
        broker.drain(worker)
        process = broker.client.queue(queue).wait(job.id, timeout=60)
    assert (process == str(os.getpid()).encode()) is bool(inline_pools)
    assert caplog.text.count("mocks do not apply") == (inline_pools is None)


def test_an_inline_pool_is_initialized_once_before_its_first_job() -> None:
    events: list[str] = []
    pool = qwerq.ProcessPool(initializer=lambda: events.append("initialized"))
    worker = qwerq.Worker()
    worker.handler("scans", pool=pool, concurrency=2)(lambda _: events.append("job"))

    for jobs, expected in [(0, []), (2, ["initialized", "job", "job"]), (1, ["job"])]:
        events.clear()
        with testing.SyncStandIn(inline_pools=True) as broker:
            broker.client.queue("scans").publish_all([b""] * jobs)
            broker.drain(worker)
        assert events == expected


@pytest.mark.parametrize("limit", [1000, 1])
def test_a_drain_error_is_caused_by_the_last_exception(limit: int) -> None:
    worker = qwerq.Worker()
    errors: list[Exception] = []

    @worker.handler("notes")
    def fail(_: qwerq.Message[bytes]) -> None:
        errors.append(KeyError("long" * 5000))
        raise errors[-1]

    with testing.SyncStandIn() as broker:
        broker.client.queue("notes").publish(b"")
        with pytest.raises(testing.DrainError) as raised:
            broker.drain(worker, limit=limit)
    assert raised.value.__cause__ is errors[-1]


@pytest.mark.parametrize("concurrency", [None, 1])
def test_a_drain_works_while_the_clock_is_frozen_and_jumps(
    concurrency: int | None, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    # As freezegun does, this replaces the clock in every module that has imported it.
    now = time.monotonic()
    for name, module in list(sys.modules.items()):
        if (name == "time" or name.startswith("qwerq.")) and hasattr(module, "monotonic"):
            monkeypatch.setattr(module, "monotonic", lambda: now)

    worker = qwerq.Worker(concurrency=concurrency)
    sizes: list[int] = []

    @worker.batch_handler("notes", size=2, wait=0.01)
    def skip_a_week(messages: list[qwerq.Message[bytes]]) -> None:
        nonlocal now
        now += 7 * 86_400
        sizes.append(len(messages))

    async def main() -> None:
        async with testing.StandIn() as broker:
            await broker.client.queue("notes").publish_all([b""] * 3)
            await broker.drain(worker)

    asyncio.run(main())
    assert sizes == [2, 1]
    assert not caplog.text


def test_a_failed_attempt_frees_its_variables_before_the_retry() -> None:
    worker = qwerq.Worker()
    locks: weakref.WeakSet[asyncio.Lock] = weakref.WeakSet()

    @worker.handler("notes")
    async def fail_once(message: qwerq.Message[bytes]) -> None:
        assert not locks
        lock = asyncio.Lock()
        locks.add(lock)
        if message.attempt == 1:
            raise qwerq.Retry("busy")

    with testing.SyncStandIn() as broker:
        broker.client.queue("notes").publish(b"")
        broker.drain(worker)
