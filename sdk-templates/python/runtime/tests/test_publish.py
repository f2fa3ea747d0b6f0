"""Publishing over a stand-in for a broker: options, results, bad input, and back-pressure."""

import asyncio
from collections.abc import Callable, Coroutine
from datetime import timedelta
from typing import Any

import pytest
from note import NOTES, Note

import qwerq
from qwerq import testing
from qwerq.publish_window import Window

Run = Callable[[Coroutine[Any, Any, Any]], Any]


def test_many_are_published_in_order_each_with_its_options(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            notes = broker.client.queue(NOTES)
            published = await notes.publish_all(
                [
                    Note("a"),
                    (Note("b"), {"ordering_key": "k", "headers": {"own": "1"}}),
                    *(Note(str(n)) for n in range(5000)),
                ],
                idempotency_key="import",
                delay=timedelta(seconds=1.5),
            )
            assert [one.seq for one in published] == list(range(5002))
            assert published[0].durability == "fsync"
            first, second, third = broker.published[:3]
            assert (first.body(Note), first.idempotency_key, first.delay) == (
                Note("a"),
                "import",
                1.5,
            )
            assert (second.ordering_key, dict(second.headers), second.idempotency_key) == (
                "k",
                {"own": "1"},
                "import#1",
            )
            assert third.idempotency_key == "import#2"

    run(main())


def test_an_empty_idempotency_key_is_refused(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            with pytest.raises(qwerq.QwerqError, match="idempotency key is empty"):
                await broker.client.queue("notes").publish(b"a", idempotency_key="")
            assert not broker.published

    run(main())


def test_a_message_class_of_another_output_is_told_apart(run: Run) -> None:
    other: Any = type("Note", (), {"__module__": "shipping.note"})

    async def main() -> None:
        async with testing.StandIn() as broker:
            with pytest.raises(
                TypeError, match=r"carries Note, not the one of shipping\.note; import it from note"
            ):
                await broker.client.queue(NOTES).publish(other())

    run(main())


def test_a_receipt_can_be_awaited_later_or_never(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            receipts = [await broker.client.queue("notes").submit(b"x") for _ in range(3)]
            assert (await receipts[1]).seq == 1
            assert (await receipts[1]).seq == 1
        assert len(broker.published) == 3

    run(main())


def test_atomic_messages_go_together(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            published = await broker.client.queue("notes").publish_atomic([b"a", b"b"])
            assert [one.seq for one in published] == [0, 1]
            assert await broker.client.queue("notes").publish_atomic([]) == []

    run(main())


def test_bad_input_is_refused_before_anything_is_sent(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            notes: Any = broker.client.queue("notes")
            cases: list[tuple[type[Exception], list[Any], dict[str, Any]]] = [
                (TypeError, ["text"], {}),
                (TypeError, [Note("a")], {}),
                (TypeError, [b"a"], {"orderingkey": "k"}),
                (qwerq.RefusedError, [b"a"], {"headers": {"a": 1}}),
                (qwerq.RefusedError, [b"a"], {"ordering_key": "\ud800"}),
                (qwerq.RefusedError, [b"a"], {"delay": -1}),
                (qwerq.RefusedError, [b"a"], {"delay": float("nan")}),
                (qwerq.RefusedError, [b"a"], {"ttl": float("inf")}),
                (qwerq.RefusedError, [b"a"], {"id": b"short"}),
                (TypeError, [b"a"], {"ttl": "5"}),
                (TypeError, [b"a"], {"deliver_at": "tomorrow"}),
                (qwerq.RefusedError, [bytes(17 << 20)], {}),
            ]
            for refused, arguments, options in cases:
                with pytest.raises(refused):
                    await notes.publish(*arguments, **options)
            with pytest.raises(qwerq.BatchError) as failed:
                await notes.publish_all([b"a", "text", b"b"])
            results = failed.value.results
            assert [type(result) for result in results] == [
                qwerq.Published,
                qwerq.RefusedError,
                qwerq.Published,
            ]
            with pytest.raises(TypeError, match="carries Note"):
                await broker.client.queue(NOTES).publish(b"a")  # type: ignore[arg-type]
            for wrong in ({"prefetch": -1}, {"concurrency": 0}, {"start_at": "middle"}):
                with pytest.raises(qwerq.RefusedError):
                    notes.consume(**wrong)
            assert [sent.payload for sent in broker.published] == [b"a", b"b"]

    run(main())


def test_a_window_lets_in_by_turns_and_takes_back_what_nobody_waits_for(run: Run) -> None:
    async def main() -> None:
        window = Window(2, 100)
        await window.take(2, 50)
        small, large = (
            asyncio.ensure_future(window.take(1, 1)),
            asyncio.ensure_future(window.take(2, 100)),
        )
        await asyncio.sleep(0)
        assert not window.try_take(0, 0)
        window.give(1, 25)
        await small
        small.cancel()
        large.cancel()
        await asyncio.sleep(0)
        window.give(2, 26)
        assert window.try_take(2, 100)

    run(main())


def test_a_publish_whose_task_was_cancelled_is_not_sent(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            publishing = asyncio.ensure_future(broker.client.queue("notes").publish(b"given up"))
            broker.client._loop.call_soon(publishing.cancel)
            await asyncio.wait([publishing])
            await broker.client.queue("notes").publish(b"later")
            assert [sent.payload for sent in broker.published][-1] == b"later"

    run(main())


def test_a_closed_client_says_so(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            notes = broker.client.queue("notes")
        assert broker.client.state == "closed"
        with pytest.raises(qwerq.ClosedError):
            await notes.publish(b"a")
        with pytest.raises(qwerq.ClosedError):
            await notes.fetch()
        with pytest.raises(qwerq.ClosedError):
            async for _ in notes.consume():
                pass
        await broker.client.close()

    run(main())
