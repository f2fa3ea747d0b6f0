"""What an operator decides reaches the handler, and a dead letter says where its handler has
failed.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any

import pytest
from support import until

import qwerq
from qwerq import opcode, testing, wire
from qwerq.codec import encode
from qwerq.metrics import Metrics

Run = Callable[[Coroutine[Any, Any, Any]], Any]

TAKEN = "an operator has rejected the message"


async def take_back(
    broker: testing.StandIn, lease_id: bytes | None, *, cancel: bool = True
) -> None:
    """Returns when the client has read the RECALL."""
    assert lease_id is not None
    broker._transport.say(opcode.RECALL, None, encode(wire.Recall([lease_id], TAKEN, cancel)))
    await broker.client.queue("other").publish(b"behind the recall")


def test_a_plain_handler_whose_message_is_taken_is_left_behind(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    free = threading.Event()
    begun: list[qwerq.Message[bytes]] = []

    def handler(message: qwerq.Message[bytes]) -> None:
        if message.body == b"stuck":
            begun.append(message)
            free.wait()

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(handler)
            stuck = asyncio.ensure_future(broker.deliver("notes", b"stuck"))
            await until("the handler begins", lambda: begun)
            await take_back(broker, begun[0].lease_id)
            assert (await broker.deliver("notes", b"next")).acked
            assert not begun[0].is_held and not stuck.done()

    try:
        run(main())
    finally:
        free.set()
    [line] = caplog.messages
    assert line.endswith(f"the handler is cancelled: {TAKEN}")


def test_a_batch_begins_without_a_taken_message_and_is_cancelled_with_its_last(run: Run) -> None:
    batch: list[qwerq.Message[bytes]] = []

    async def main() -> None:
        cancelled = asyncio.Event()

        async def handler(messages: list[qwerq.Message[bytes]]) -> None:
            batch.extend(messages)
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle_batches(handler, size=3, wait=3600)
            outcomes = [asyncio.ensure_future(broker.deliver("notes", b"dropped"))]
            await until(
                "the batch collects it", lambda: broker.client._connection.work.running.count
            )
            await take_back(broker, next(iter(broker._lent)))
            outcomes += [
                asyncio.ensure_future(broker.deliver("notes", body)) for body in (b"a", b"b")
            ]
            await until("the handler begins", lambda: batch)
            assert [message.body for message in batch] == [b"a", b"b"]
            await take_back(broker, batch[0].lease_id)
            assert not cancelled.is_set()
            with pytest.raises(qwerq.RefusedError, match="stale-lease"):
                await batch[0].ack_confirmed()
            await take_back(broker, batch[1].lease_id)
            await cancelled.wait()
        assert not any(outcome.done() for outcome in outcomes)

    run(main())


def test_a_snooze_is_no_failure(run: Run, caplog: pytest.LogCaptureFixture) -> None:
    metrics = Metrics()

    def raises(_: qwerq.Message[bytes]) -> None:
        raise qwerq.Snooze(90)

    async def main() -> None:
        snoozed = testing.Outcome("snoozed", "snoozed", 90.0)
        assert await testing.handle(raises, b"x", hooks=[metrics]) == snoozed
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(lambda message: message.snooze(90))
            assert await broker.deliver("notes", b"x") == snoozed

    run(main())
    assert not caplog.messages
    assert 'outcome="snoozed"} 1' in metrics.text()
    for snooze in (qwerq.Snooze, testing.message(b"x").snooze):
        with pytest.raises(qwerq.RefusedError, match="cannot be -1"):
            snooze(-1)


def group(*errors: Exception) -> Exception:
    return ExceptionGroup("tasks", errors)


def wrapped(cause: Exception, *, is_named: bool = True) -> Exception:
    error = RuntimeError("outer")
    setattr(error, "__cause__" if is_named else "__context__", cause)
    return error


WRAPPERS: list[tuple[Callable[[], Exception], str, float | None]] = [
    (lambda: group(group(qwerq.Reject("no"))), "rejected", None),
    (
        lambda: group(*[KeyError()] * 40, qwerq.Retry(after=5), wrapped(qwerq.Reject("no"))),
        "rejected",
        None,
    ),
    (lambda: group(qwerq.Retry(after=5), qwerq.Snooze(60), qwerq.Retry(after=9)), "retried", 9),
    (lambda: wrapped(group(qwerq.Snooze(5), qwerq.Snooze(9))), "snoozed", 9),
    (lambda: group(qwerq.Snooze(5), KeyError()), "retried", None),
    (lambda: wrapped(qwerq.Reject("no"), is_named=False), "retried", None),
]


@pytest.mark.parametrize("place", range(len(WRAPPERS)))
def test_a_verdict_counts_in_a_group_and_as_a_cause(run: Run, place: int) -> None:
    make, settlement, delay = WRAPPERS[place]

    async def handler(_: qwerq.Message[bytes]) -> None:
        raise make()

    outcome = run(testing.handle(handler, b"x"))
    assert (outcome.settlement, outcome.delay) == (settlement, delay)


def test_a_long_stack_keeps_the_innermost_frames_of_each_error(run: Run) -> None:
    def tariff() -> None:
        raise KeyError("ada")

    def descend(depth: int, act: Callable[[], None]) -> None:
        return descend(depth - 1, act) if depth else act()

    def charge() -> None:
        try:
            descend(200, tariff)
        except KeyError as error:
            raise RuntimeError("no charge") from error

    stack = run(testing.handle(lambda _: descend(200, charge), b"x")).stack
    assert 3000 < len(stack.encode()) <= 4096
    assert "in charge\n" in stack and "Caused by KeyError" in stack and "in tariff\n" in stack
    short = run(testing.handle(lambda _: tariff(), b"x")).stack
    assert short.count("File ") == short.count(__file__) == 2


@pytest.mark.parametrize("is_plain", [True, False])
def test_a_timeout_says_where_the_handler_hangs(run: Run, is_plain: bool) -> None:
    free, begun = threading.Event(), threading.Event()

    def plain(_: qwerq.Message[bytes]) -> None:
        begun.set()
        free.wait()

    async def coroutine(_: qwerq.Message[bytes]) -> None:
        begun.set()
        await asyncio.Event().wait()

    async def main() -> None:
        async with testing.StandIn() as broker:
            handling = broker.client.queue("notes").handle(
                plain if is_plain else coroutine, timeout=3600
            )
            delivered = asyncio.ensure_future(broker.deliver("notes", b"x"))
            await until("the handler begins", begun.is_set)
            handling._timeout = 0
            handling._watch_until(0)
            assert f"in {'plain' if is_plain else 'coroutine'}\n" in (await delivered).stack

    try:
        run(main())
    finally:
        free.set()


def test_the_error_for_a_deleted_queue_names_the_queue(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            subscription = broker.client.queue("notes").consume()
            await subscription.ready()
            reason = wire.Error(1005, "group-not-found", "the group or its queue was deleted")
            ended = wire.SubscriptionEnded(subscription.number, reason)
            broker._transport.say(opcode.SUBSCRIPTION_ENDED, None, encode(ended))
            with pytest.raises(qwerq.RefusedError, match=r"was deleted \(queue `notes`\)"):
                await subscription.next()

    run(main())
