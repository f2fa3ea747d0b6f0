"""The client and the program around it: no call, message or ack is lost without a word."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, create_autospec

import pytest
from support import broker as playing_broker
from support import script

import qwerq
from qwerq import opcode, testing
from qwerq.frame import Frame

Run = Callable[[Coroutine[Any, Any, Any]], Any]

CALLS: list[Callable[[qwerq.Client, qwerq.Message[bytes]], object]] = [
    lambda client, _: client.queue("mails").publish(b"x"),
    lambda client, _: [client.queue("mails").submit(b"x") for _ in range(200)],
    lambda client, _: client.queue("mails").cancel("key"),
    lambda client, _: client.service("prices")(b"x"),
    lambda client, _: client.admin.purge_queue("mails"),
    lambda client, message: message.ack() if CALLS[0](client, message) else None,
]


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("is_plain", [True, False])
@pytest.mark.parametrize("place", range(len(CALLS)))
def test_a_call_without_await_fails_the_attempt(run: Run, place: int, is_plain: bool) -> None:
    worker = qwerq.Worker()

    def plain(message: qwerq.Message[bytes]) -> None:
        CALLS[place](worker.client, message)

    async def coroutine(message: qwerq.Message[bytes]) -> None:
        plain(message)

    outcome = run(testing.handle(plain if is_plain else coroutine, b"x"))
    assert outcome.retried and "without `await`" in outcome.reason


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_forgotten_await_counts_before_a_verdict_in_a_result_and_in_a_call(run: Run) -> None:
    worker = qwerq.Worker()

    async def rejects(message: qwerq.Message[bytes]) -> None:
        message.reject_confirmed("no")

    def snoozes(message: qwerq.Message[bytes]) -> None:
        CALLS[0](worker.client, message)
        raise qwerq.Snooze(1)

    def returns(message: qwerq.Message[bytes]) -> object:
        return CALLS[1](worker.client, message)

    for handler in (rejects, snoozes, returns):
        assert "without `await`" in run(testing.handle(handler, b"x")).reason
    with pytest.raises(RuntimeError, match="without `await`"):
        run(testing.call(lambda _: bool(worker.client.queue("mails").publish(b"x")), b"x"))


def test_a_handler_may_return_the_class_of_a_verdict(run: Run) -> None:
    assert run(testing.handle(lambda _: qwerq.Reject, b"x")).rejected


def test_a_handler_publishes_in_each_way_that_works(run: Run) -> None:
    worker = qwerq.Worker()
    tasks: list[asyncio.Task[qwerq.Published]] = []

    async def awaits(_: qwerq.Message[bytes]) -> None:
        await worker.client.queue("mails").publish(b"mail")

    async def submits(_: qwerq.Message[bytes]) -> None:
        await worker.client.queue("mails").submit(b"mail")

    def blocks(_: qwerq.Message[bytes]) -> None:
        with qwerq.SyncClient(worker.client) as client:
            assert client.queue("mails").publish(b"mail").seq is not None

    def hands_over(_: qwerq.Message[bytes]) -> None:
        asyncio.run_coroutine_threadsafe(
            worker.client.queue("mails").publish(b"mail"), worker.client._loop
        ).result()

    def returns(_: qwerq.Message[bytes]) -> object:
        return worker.client.queue("mails").publish(b"mail")

    async def leaves_a_task(_: qwerq.Message[bytes]) -> None:
        tasks.append(asyncio.create_task(worker.client.queue("mails").publish(b"mail")))

    async def main() -> None:
        for handler in (awaits, submits, blocks, hands_over, returns):
            outcome = await testing.handle(handler, b"x")
            assert outcome.acked and [sent.payload for sent in outcome.published] == [b"mail"], (
                handler
            )
        async with testing.StandIn() as broker:
            assert (await testing.handle(blocks, b"x")).acked
            assert (await testing.handle(leaves_a_task, b"x")).acked
            await tasks[0]
            assert len(broker.published) == 2
            broker.refuse("mails", "queue-full", "no room")
            assert "queue-full" in (await testing.handle(blocks, b"x")).reason

    run(main())


def test_a_mock_of_a_queue_can_be_awaited() -> None:
    assert isinstance(create_autospec(qwerq.Queue, instance=True).publish, AsyncMock)


def test_the_methods_of_a_client_are_coroutine_functions(run: Run) -> None:
    worker = qwerq.Worker()

    async def inspects(_: qwerq.Message[bytes]) -> None:
        client = worker.client
        mails = client.queue("mails")
        for method in (
            qwerq.Client.close,
            client.close,
            client.admin.purge_queue,
            mails.publish,
            mails.fetch,
            client.service("prices").__call__,
        ):
            assert inspect.iscoroutinefunction(method), method
        assert mails.publish.__name__ == "publish"
        assert list(inspect.signature(mails.publish).parameters) == [
            "message",
            "timeout",
            "options",
        ]
        await create_autospec(qwerq.Queue, instance=True).publish(b"x")

    outcome = run(testing.handle(inspects, b"x"))
    assert outcome.acked, outcome.reason


def test_a_fetch_that_is_cancelled_as_its_reply_comes_gives_back(run: Run, tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "FETCH"},
        {
            "answer": "FETCHED",
            "with": {
                "messages": [
                    {"lease_id": "a", "id": "a", "attempt": 1, "lease_ms": 60000, "payload": "a"}
                ]
            },
        },
        {"expect": "RELEASE", "with": {"lease_ids": ["a"]}},
    ]

    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            session: Any = client._connection.session
            fetching, receive = (
                asyncio.ensure_future(client.queue("notes").fetch()),
                session._receive,
            )

            def receive_and_cancel(frame: Frame) -> None:
                receive(frame)
                if frame.opcode == opcode.FETCHED:
                    fetching.cancel()

            session._receive = receive_and_cancel
            with pytest.raises(asyncio.CancelledError):
                await fetching

    with playing_broker(tmp_path, steps) as address:
        run(main(address))


WITHOUT_CLOSE = """
import asyncio, sys, qwerq

async def main():
    client = await qwerq.connect(sys.argv[1])
    {act}

{run}(main())
"""

SUBMITS = 'await client.queue("notes").submit(b"a")'


def test_the_message_of_a_loop_that_has_ended_keeps_its_backoff(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "a"}]},
        {"expect": "UNSUBSCRIBE"},
        {"answer": "SUBSCRIPTION_ENDED"},
        {"expect": "NACK", "with": {"delay_ms": None}},
    ]

    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            async for _ in client.queue("notes").consume():
                break

    with playing_broker(tmp_path, steps) as address:
        asyncio.run(main(address))


def test_what_was_settled_or_submitted_goes_out_when_the_event_loop_ends(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "a"}]},
        {"settles": {"a": "acked"}},
    ]
    acks = '(await client.queue("notes").consume().next()).ack()'
    published: list[dict[str, Any]] = [{"accept": {}}, {"publishes": [{"payload": "a"}]}]
    for act, played in [(acks, steps), (SUBMITS, published)]:
        with playing_broker(tmp_path, played) as address:
            ended = script(WITHOUT_CLOSE.format(act=act, run="asyncio.run"), address)
            assert (ended.returncode, ended.stderr) == (0, "")


@pytest.mark.parametrize("runner", ["asyncio.run", "asyncio.new_event_loop().run_until_complete"])
def test_a_program_hears_of_a_submitted_message_that_is_not_confirmed(
    tmp_path: Path, runner: str
) -> None:
    steps: list[dict[str, Any]] = [{"accept": {}}, {"expect": "PUBLISH"}, {"ignore": {}}]
    with playing_broker(tmp_path, steps) as address:
        said = script(WITHOUT_CLOSE.format(act=SUBMITS, run=runner), address).stderr
        assert "has not confirmed" in said or "a submitted message has failed" in said


def test_a_submitted_message_that_is_refused_is_logged_and_fails_close(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.refuse("mails", "queue-full", "no room")
            await broker.client.queue("mails").submit(b"x")

    with pytest.raises(qwerq.RefusedError, match="no room"):
        run(main())
    assert caplog.messages == ["queue mails: a submitted message has failed: queue-full: no room"]


def test_a_wrong_value_is_refused_and_not_repaired(run: Run) -> None:
    wrong: list[Any] = [
        {"ttl": -1},
        {"delay": -1},
        {"headers": {"a": b"\xff"}},
        {"lane": "\udcff"},
        {"idempotency_key": 0},
        {"ordering_key": 0},
    ]

    async def main() -> None:
        async with testing.StandIn() as broker:
            notes = broker.client.queue("notes")
            for options in wrong:
                with pytest.raises(qwerq.RefusedError, match="invalid-argument"):
                    await notes.publish(b"x", **options)
            with pytest.raises(qwerq.RefusedError, match="cannot be 0"):
                await notes.fetch(0)
            assert not broker.published

    run(main())
