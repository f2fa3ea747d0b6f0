"""Status, progress, results, unique keys and parts with generated code and a real broker. Run by
tests/clients/results.rs.
"""

import asyncio
import os
import threading
import time
from collections.abc import Callable
from math import inf

import pytest

import queues
from queues import qwerq, sync
from queues.shop.v1.order_pb2 import Order
from queues.shop.v1.report_pb2 import Report, ReportRequest

ADDRESS = os.environ["QWERQ_BROKER"]
PATIENCE = 60


def until(what: str, happened: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not happened():
        assert time.monotonic() < deadline, f"it never happened: {what}"
        time.sleep(0.01)


def test_a_worker_does_not_start_on_a_strict_queue_without_its_result_type() -> None:
    with sync.connect(ADDRESS) as q:
        q.client.admin.create_queue("strict", schema_mode="strict")
        with pytest.raises(qwerq.RefusedError, match="has no result type"):
            q.client.queue("strict").process(lambda message: message.body)


def test_a_blocking_client_sees_the_progress_of_a_worker_and_then_the_typed_result() -> None:
    worker, may_end = qwerq.Worker(ADDRESS), threading.Event()

    @worker.process(queues.REPORTS)
    def report(message: qwerq.Message[ReportRequest]) -> Report:
        for day in range(1, 1001):
            message.progress(day / 20, f"day {day}")
        may_end.wait(PATIENCE)
        return Report(orders=7)

    working = threading.Thread(target=worker.run, daemon=True)
    with sync.connect(ADDRESS) as q:
        id = q.reports.publish(ReportRequest(month="2026-03")).id
        assert q.reports.status(id).state == "waiting"
        with pytest.raises(qwerq.UnavailableError, match="has not finished"):
            q.reports.wait(id, 0.02)
        working.start()
        until("the last report arrives", lambda: q.reports.status(id).progress == (50, "day 1000"))
        assert q.reports.status(id).state == "in-flight"
        may_end.set()
        result: Report | None = q.reports.wait(id, PATIENCE)
        assert result == Report(orders=7)
    worker.stop()
    working.join()
    with sync.connect(ADDRESS) as q:
        status = q.reports.status(str(id))
        assert (status.state, status.outcome, status.attempt, status.result) == (
            "finished",
            "acknowledged",
            1,
            Report(orders=7),
        )


def test_a_wait_tells_an_empty_result_from_none_and_fails_with_the_error_of_the_dead_letter() -> (
    None
):
    async def report(message: qwerq.Message[ReportRequest]) -> Report | None:
        if message.body.month == "bad":
            raise qwerq.Reject("no such month")
        return Report() if message.body.month == "empty" else None

    async def main() -> None:
        async with queues.connect(ADDRESS) as q:
            handling = q.reports.process(report)
            empty, none, bad = await q.reports.publish_all(
                ReportRequest(month=month) for month in ("empty", "none", "bad")
            )
            assert await q.reports.wait(empty.id, PATIENCE) == Report()
            assert await q.reports.wait(none.id, PATIENCE) is None
            with pytest.raises(qwerq.RefusedError, match="message-failed: .*no such month"):
                await q.reports.wait(bad.id, PATIENCE)
            await handling.stop()

    asyncio.run(main())


def test_a_result_that_breaks_the_contract_is_a_dead_letter_and_the_log_says_so(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with sync.connect(ADDRESS) as q:
        # Field 1, `orders`, as a text.
        working = threading.Thread(
            target=lambda: q.client.queue("reports").process(lambda _: b"\x0a\x01A"), daemon=True
        )
        working.start()
        with pytest.raises(qwerq.RefusedError, match="message-failed: .*orders"):
            q.reports.wait(q.reports.publish(ReportRequest()).id, PATIENCE)
        until("the log tells", lambda: "its result is not confirmed" in caplog.text)
    working.join()


def test_a_result_that_is_too_large_is_a_dead_letter_whatever_on_failure_says() -> None:
    async def main() -> None:
        async with qwerq.connect(ADDRESS) as client:
            await client.admin.create_queue(
                "stubborn", keep_finished=60, on_failure="retry-forever"
            )
            queue = client.queue("stubborn")
            handling = queue.process(lambda _: bytes(20 << 20))
            with pytest.raises(qwerq.RefusedError, match="message-failed: .*return at most 65536"):
                await queue.wait((await queue.publish(b"a")).id, PATIENCE)
            await handling.stop()

    asyncio.run(main())


def test_a_wait_never_hangs_on_a_message_that_cannot_finish() -> None:
    async def main() -> None:
        async with queues.connect(ADDRESS) as q:
            assert (await q.reports.status(qwerq.MessageId.random())).state == "unknown"
            with pytest.raises(qwerq.RefusedError, match="message-not-found"):
                await q.reports.wait(qwerq.MessageId.random(), inf)

            id = (await q.reports.publish(ReportRequest(), delay=3600, delay_key="removed")).id
            waiting = asyncio.ensure_future(q.reports.wait(id, inf))
            assert (await q.reports.status(id)).state == "delayed"
            await q.reports.cancel("removed")
            with pytest.raises(qwerq.RefusedError, match="message-not-found"):
                await waiting

            forgetful = q.client.queue("forgetful")
            with pytest.raises(qwerq.RefusedError, match="records-off"):
                await forgetful.wait((await forgetful.publish(b"a")).id, inf)

    asyncio.run(main())


def test_a_status_is_about_one_group() -> None:
    with qwerq.SyncClient(ADDRESS) as client:
        client.admin.create_queue(
            "grouped", keep_finished=60, keep_finished_bytes=1 << 26, find_by="none"
        )
        for group in "ab":
            client.admin.create_group("grouped", group)
        queue = client.queue("grouped")
        id = queue.publish(b"a").id
        queue.fetch(group="a")[0].ack()
        assert queue.wait(id, PATIENCE, group="a") is None
        assert queue.status(id, group="b").state == "waiting"
        assert queue.status(id).group == "a"
        assert queue.wait(id, PATIENCE) is None


def test_a_unique_key_is_queued_once_and_the_longest_delay_holds() -> None:
    with qwerq.SyncClient(ADDRESS) as client:
        unique, debounced = client.queue("unique"), client.queue("debounced")
        first, second = (unique.publish(b"a", unique_key="product-7") for _ in range(2))
        assert (first.duplicate, second.duplicate, second.id) == (False, True, first.id)
        unique.fetch()[0].ack_confirmed()
        assert not unique.publish(b"a", unique_key="product-7").duplicate

        debounced.publish(b"a", delay=3600, delay_key="k", max_delay=0.01)
        debounced.fetch(wait=PATIENCE)[0].ack()


def test_a_message_follows_its_parts_and_counts_them_also_after_a_repeated_call() -> None:
    with sync.connect(ADDRESS) as q:
        orders, request = [Order(id=id) for id in "abc"], ReportRequest(month="march")
        first, again = (
            q.orders.publish_parts(
                orders,
                q.reports,
                request,
                deadline=3600,
                delay_key="march",
                idempotency_key="march",
                accept_failures=True,
            )
            for _ in range(2)
        )
        assert (again.waiting.id, [part.duplicate for part in again.parts]) == (
            first.waiting.id,
            [True] * 3,
        )
        for part in q.orders.fetch(10):
            assert part.parts is None
            assert q.reports.status(first.waiting.id).state == "delayed"
            part.reject_confirmed("no") if part.body.id == "b" else part.ack_confirmed()
        [report] = q.reports.fetch(wait=PATIENCE)
        assert (report.body, report.parts) == (
            request,
            qwerq.PartCounts(count=3, acknowledged=2, failed=1, missing=0),
        )
        report.ack()
        assert q.orders.publish(
            Order(), part=qwerq.Part("march", 0, "reports", first.waiting.id)
        ).late


def test_a_repeat_needs_no_key_and_a_set_requires_success() -> None:
    with sync.connect(ADDRESS) as q:
        pages = q.client.queue("strict-pages")

        def publish(*rows: bytes) -> qwerq.PublishedParts:
            return pages.publish_parts(
                rows,
                q.reports,
                ReportRequest(),
                deadline=3600,
                delay_key="strict",
            )

        waiting, _ = publish(b"a", b"b")
        pages.fetch(1)[0].ack_confirmed()
        with pytest.raises(qwerq.BatchError, match="different content"):
            publish(b"b", b"a")
        assert [part.duplicate for part in publish(b"a", b"b").parts] == [True, True]
        pages.fetch(1)[0].reject_confirmed("no")
        with pytest.raises(qwerq.RefusedError, match="only 1 of 2 parts succeeded"):
            q.reports.wait(waiting.id, PATIENCE)


def wrong_types(q: queues.Queues, worker: qwerq.Worker) -> None:
    """Never called. An ignore that is not needed is an error, so mypy must refuse each of these."""

    async def wrong(message: qwerq.Message[ReportRequest]) -> Order:
        return Order()

    worker.process(queues.REPORTS)(wrong)  # type: ignore[arg-type]
    worker.process(queues.ORDERS)  # type: ignore[call-overload]
    q.reports.process(wrong)  # type: ignore[arg-type]
    _ = q.orders.publish_parts([], q.reports, Order(), deadline=1, delay_key="k")  # type: ignore[misc]
