"""Status, progress, results, unique keys and parts: with failing brokers, and with the
stand-in. tests/clients has the real broker.
"""

import asyncio
from collections.abc import Callable, Coroutine
from math import inf, nan
from pathlib import Path
from threading import get_ident
from time import monotonic
from typing import Any

import pytest
from note import Note
from support import broker, until

import qwerq
from qwerq import testing
from qwerq.progress import Progress, Throttle, progress_of

Run = Callable[[Coroutine[Any, Any, Any]], Any]

NOTES = qwerq.ResultContract("q", Note, Note)
ID = qwerq.MessageId.random()


def test_a_wait_goes_on_after_a_lost_connection(tmp_path: Path, run: Run) -> None:
    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            assert await client.queue("q").wait(ID, inf, group="g") is None

    accept: dict[str, Any] = {"accept": {}}
    ask = {"expect": "MESSAGE_STATUS", "with": {"group": "g", "waits": True}}
    steps: list[dict[str, Any]] = [
        accept,
        ask,
        {"answer": "MESSAGE_STATUS_RESPONSE", "with": {"state": "in-flight"}},
        ask,
        {"drop": {}},
        accept,
        ask,
        {"answer": "MESSAGE_STATUS_RESPONSE", "with": {"state": "finished"}},
    ]
    with broker(tmp_path, steps) as address:
        run(main(address))


def test_a_wait_ends_at_its_timeout_by_a_cancellation_and_with_its_client(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue = stand_in.client.queue("q")
            await queue.submit(b"a", id=ID)
            with pytest.raises(qwerq.UnavailableError, match="has not finished within 0 s"):
                await queue.wait(ID, 0)
            cancelled, closed = (asyncio.ensure_future(queue.wait(ID, inf)) for _ in range(2))
            await queue.status(ID)
            cancelled.cancel()
            with pytest.raises(asyncio.CancelledError):
                await cancelled
        with pytest.raises(qwerq.ClosedError):
            await closed

    run(main())


@pytest.mark.parametrize("in_thread", [False, True])
def test_few_reports_leave_and_the_last_one_is_among_them(in_thread: bool, run: Run) -> None:
    async def main() -> None:
        sent: list[Progress] = []
        throttle, began = (
            Throttle(asyncio.get_running_loop(), get_ident(), sent.append),
            monotonic(),
        )

        def work() -> None:
            for step in range(10_000):
                throttle.report(progress_of(step / 100, ""))
            throttle.report(progress_of(inf, "ä" * 200))

        await asyncio.to_thread(work) if in_thread else work()
        await until("the last report leaves", lambda: sent[-1:] == [(100, "ä" * 128)])
        assert len(sent) <= 2 + (monotonic() - began) * 4

    assert [progress_of(odd, "").percent for odd in (nan, -1, 99.9)] == [0, 0, 99]
    run(main())


def test_a_handler_under_test_tells_its_result_and_all_its_progress(run: Run) -> None:
    def shout(message: qwerq.Message[Note]) -> Note:
        message.progress(10)
        message.progress(20, "loud")
        return Note(f"{message.body.text}! {message.parts}")

    outcome = run(testing.process(shout, Note("a"), parts=qwerq.PartCounts(3, 2, 1, 0)))
    assert outcome.acked
    assert outcome.body(Note).text == "a! PartCounts(count=3, acknowledged=2, failed=1, missing=0)"
    assert outcome.progress == [(10, ""), (20, "loud")]


@pytest.mark.parametrize("result", [7, b"a", Note("x" * 65_537)], ids=["number", "bytes", "large"])
def test_a_result_that_cannot_be_sent_rejects_its_message(result: object, run: Run) -> None:
    outcome = run(testing.process(lambda _: result, Note("a"), NOTES))
    assert outcome.rejected
    assert outcome.reason.startswith("the result cannot be sent: ")


def test_the_log_tells_of_a_result_that_comes_after_the_ack(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def early(message: qwerq.Message[bytes]) -> bytes:
        message.ack()
        return b"late"

    assert run(testing.process(early, b"a")).result is None
    assert (
        "its result is not confirmed: the message was settled before the handler returned"
        in caplog.text
    )


@pytest.mark.parametrize("value", [Note("b"), "b", b"b", 1, None])
def test_handle_sends_a_value_of_the_result_type_and_ignores_any_other(
    run: Run, value: object
) -> None:
    async def main() -> testing.Outcome:
        async with testing.StandIn() as stand_in:
            stand_in.client.queue(NOTES).handle(lambda _: value)
            return await stand_in.deliver("q", Note("a"))

    outcome = run(main())
    assert outcome.acked
    assert outcome.result == (value.SerializeToString() if isinstance(value, Note) else None)


@pytest.mark.parametrize("hooks", [[], [type("Around", (qwerq.Hooks,), {})()]])
def test_a_returned_verdict_counts_like_a_raised_one(run: Run, hooks: list[qwerq.Hooks]) -> None:
    assert run(testing.handle(lambda _: qwerq.Reject("no"), b"", hooks=hooks)).rejected
    assert run(testing.handle(lambda _: qwerq.Snooze(1), b"", hooks=hooks)).snoozed
    [outcome] = run(testing.handle_batch(lambda _: qwerq.Retry(after=1), [b""], hooks=hooks))
    assert outcome.retried


def test_a_worker_refuses_results_for_a_contract_without_them() -> None:
    contract: Any = qwerq.Contract("q", Note)
    with pytest.raises(TypeError, match="has no result"):
        qwerq.Worker().process(contract)


def test_the_stand_in_follows_a_published_message_through_a_handler(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue = stand_in.client.queue(NOTES)

            async def tell(message: qwerq.Message[Note]) -> Note:
                message.progress(40, "busy")
                status = await queue.status(message.id)
                message.progress(100)
                return Note(f"{status.state} {status.progress}")

            handling = queue.process(tell, concurrency=2)
            published = await queue.publish_all([Note("a"), Note("b")])
            outcomes = await asyncio.gather(
                *(stand_in.deliver("q", sent) for sent in stand_in.published)
            )
            assert [outcome.progress for outcome in outcomes] == [[(40, "busy"), (100, "")]] * 2
            for one in published:
                result = await queue.wait(one.id, inf)
                assert result is not None
                assert result.text == "in-flight Progress(percent=40, text='busy')"
            await handling.stop()

    run(main())


def test_the_stand_in_acts_for_the_handlers_of_other_services(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue = stand_in.client.queue("q")
            await queue.publish_all([b"a", b"b"])
            good, bad = stand_in.published
            stand_in.progress(good, 5)
            assert (await queue.status(good.id)).progress == (5, "")
            stand_in.ack(good, b"done")
            stand_in.reject(bad, "no")
            assert await queue.wait(good.id, inf) == b"done"
            with pytest.raises(qwerq.RefusedError, match=r"message-failed: .*: no"):
                await queue.wait(bad.id, inf)
            with pytest.raises(qwerq.RefusedError, match="message-not-found"):
                await queue.wait(ID, inf)

    run(main())


def test_the_stand_in_has_unique_keys_and_parts(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue, parts = stand_in.client.queue("q"), stand_in.client.queue("parts")
            assert [(await queue.publish(b"u", unique_key="k")).duplicate for _ in range(2)] == [
                False,
                True,
            ]
            stand_in.progress(stand_in.published.pop(), 1)
            assert not (await queue.publish(b"u", unique_key="k")).duplicate
            wrong: list[qwerq.PublishOptions] = [
                {"unique_key": "k", "delay_key": "d"},
                {"max_delay": 1},
                {"parts": qwerq.Parts(1 << 32)},
            ]
            for options in wrong:
                with pytest.raises(qwerq.RefusedError, match="invalid-argument"):
                    await queue.publish(b"a", **options)
            stand_in.published.clear()

            with pytest.raises(qwerq.RefusedError, match="a message is bytes"):
                await parts.publish_parts([b"a", "b"], queue, b"then", deadline=60, delay_key="k")  # type: ignore[list-item]
            for _ in range(2):
                await parts.publish_parts(
                    [b"a", b"b"], queue, b"then", deadline=60, delay_key="k", accept_failures=True
                )
            then, first, second, first_again, _ = stand_in.published
            stand_in.ack(first)
            stand_in.reject(first_again, "no")
            assert stand_in.delayed == [then]
            stand_in.reject(second, "no")
            assert stand_in.delayed == []
            handling = queue.handle(lambda message: message.reject(str(message.parts)))
            assert (await stand_in.deliver("q", then)).reason == str(qwerq.PartCounts(2, 1, 1, 0))
            await handling.stop()

    run(main())


@pytest.mark.parametrize(
    ("options", "is_dead"),
    [
        ({}, True),
        ({"require_success": True}, True),
        ({"require_success": False}, False),
        ({"accept_failures": True}, False),
    ],
)
def test_a_failed_part_dead_letters_the_message_unless_it_accepts_failures(
    run: Run, options: dict[str, Any], is_dead: bool
) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue = stand_in.client.queue("q")
            waiting, _ = await queue.publish_parts(
                [b"a"], queue, b"then", deadline=60, delay_key="k", **options
            )
            stand_in.reject(stand_in.published[-1], "no")
            status = await queue.status(waiting.id)
            assert status.state == ("dead-letter" if is_dead else "waiting")
            assert (status.reason == "parts-failed") == is_dead

    run(main())
