"""Concurrency limits across handlers, and threads that outlast their timeout."""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any

import pytest
from support import until

import qwerq
from qwerq import sync, testing
from qwerq.shared_limit import Share

Run = Callable[[Coroutine[Any, Any, Any]], Any]


@pytest.mark.parametrize("size", [1, 3])
def test_a_workers_limit_covers_single_and_batch_handlers(run: Run, size: int) -> None:
    running: list[object] = []
    peaks: list[int] = []

    async def handler(argument: object) -> None:
        running.append(argument)
        peaks.append(len(running))
        await until("the limit is reached", lambda: size in peaks)
        await asyncio.sleep(0.002)
        running.remove(argument)

    async def main() -> None:
        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client, concurrency=size)
            worker.handler("a")(handler)
            worker.process("b", concurrency=8)(handler)
            worker.batch_handler("c", size=5, wait=60)(handler)
            serving = asyncio.ensure_future(worker.serve())
            outcomes = await asyncio.gather(*(broker.deliver(queue, b"") for queue in "abc" * 10))
            assert all(outcome.acked for outcome in outcomes)
            worker.stop()
            await serving

    run(main())
    assert (max(peaks), len(peaks)) == (size, 22)


@pytest.mark.parametrize("size", [0, -1, 1.5])
def test_a_limit_needs_a_positive_size(size: Any) -> None:
    with pytest.raises(qwerq.RefusedError, match="use 1 or more"):
        qwerq.Worker(concurrency=size)


@pytest.mark.parametrize("weight", [0, 1.5, 1001])
def test_a_weight_is_a_whole_number_up_to_a_thousand(run: Run, weight: Any) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            with pytest.raises(qwerq.RefusedError, match="use 1 to 1000"):
                broker.client.queue("a").handle(print, weight=weight)

    run(main())


@pytest.mark.parametrize("size", [1, 4, 32])
def test_busy_handlers_get_slots_in_proportion_to_their_weights(run: Run, size: int) -> None:
    started: list[int] = []

    async def main() -> None:
        limit = qwerq.SharedLimit(size)
        shares = [Share(limit, weight, size, asyncio.get_running_loop()) for weight in (10, 1)]
        running: list[Share] = []
        while len(started) < 220:
            for share in [share for share in shares if share.reserve() is None][:1]:
                share.take()
                running.append(share)
                started.append(share.weight)
            # All handlers return at the same moment.
            if len(running) == size:
                while running:
                    running.pop().release()

    run(main())
    assert started[110:].count(1) == 10


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_wait_for_a_job_of_the_same_limit_is_logged_and_named_in_the_timeout(
    run: Run, caplog: pytest.LogCaptureFixture, is_shared: bool
) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:

            def outer(_: qwerq.Message[bytes]) -> None:
                inner = sync.SyncClient(broker.client).queue("inner")
                inner.wait(inner.publish(b"", delay=60).id, 0.001)

            limit = qwerq.SharedLimit(1)
            broker.client.queue("outer").handle(outer, limit=limit)
            broker.client.queue("inner").handle(print, limit=limit if is_shared else None)
            reason = (await broker.deliver("outer", b"")).reason
            assert "has not finished" in reason
            assert ("concurrency limit (1) that queue inner needs" in reason) is is_shared

    run(main())
    assert ("every slot is held" in caplog.text) is is_shared


def test_a_timed_out_thread_keeps_its_slot(run: Run) -> None:
    free = threading.Event()

    async def other(_: qwerq.Message[bytes]) -> None:
        assert free.is_set()

    async def main() -> None:
        limit = qwerq.SharedLimit(1)
        async with testing.StandIn() as broker:
            broker.client.queue("slow").handle(lambda _: free.wait(), timeout=0.3, limit=limit)
            broker.client.queue("other").handle(other, limit=limit)
            assert (await broker.deliver("slow", b"")).retried
            asyncio.get_running_loop().call_later(0.05, free.set)
            assert (await broker.deliver("other", b"")).acked

    run(main())


def test_a_timed_out_job_does_not_start_beside_itself(run: Run) -> None:
    free = threading.Event()

    def handler(message: qwerq.Message[bytes]) -> None:
        if message.body == b"slow":
            free.wait()

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client.queue("scans").handle(handler, timeout=0.5)
            await broker.client.queue("scans").publish(b"slow")
            [slow] = broker.published
            assert (await broker.deliver("scans", slow)).retried
            assert (await broker.deliver("scans", slow)).snoozed
            assert (await broker.deliver("scans", b"other")).acked

            free.set()
            while (outcome := await broker.deliver("scans", slow)).snoozed:
                pass
            assert outcome.acked

    run(main())


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_job_is_retried_although_its_thread_never_returns(
    run: Run, monkeypatch: pytest.MonkeyPatch, is_shared: bool
) -> None:
    monkeypatch.setattr("qwerq.handling.OVERLAP_WAIT_MIN", 0.0)
    free = threading.Event()

    def handler(message: qwerq.Message[bytes]) -> None:
        if message.attempt == 1:
            free.wait()

    async def main() -> None:
        limit = qwerq.SharedLimit(1) if is_shared else None
        async with testing.StandIn() as broker:
            broker.client.queue("scans").handle(handler, timeout=0.5, limit=limit)
            await broker.client.queue("scans").publish(b"hangs")
            [hangs] = broker.published
            assert (await broker.deliver("scans", hangs)).retried

            while (outcome := await broker.deliver("scans", hangs, attempt=2)).snoozed:
                pass
            assert outcome.acked
            free.set()

    run(main())


@pytest.mark.parametrize("is_last", [False, True])
def test_a_test_can_make_an_attempt_the_last(run: Run, is_last: bool) -> None:
    def handler(message: qwerq.Message[bytes]) -> None:
        assert message.is_last_attempt is is_last

    async def main() -> None:
        assert (await testing.handle(handler, b"", is_last_attempt=is_last)).acked
        async with testing.StandIn() as broker:
            broker.client.queue("scans").handle(handler)
            assert (await broker.deliver("scans", b"", is_last_attempt=is_last)).acked

    run(main())
