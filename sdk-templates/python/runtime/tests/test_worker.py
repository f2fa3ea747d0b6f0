"""Workers: what becomes of messages, when things begin, and how they end."""

import asyncio
import os
import signal
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any

import pytest
from note import BROKEN, NOTES, SHOUT, Note
from support import broker as playing_broker
from support import until

import qwerq
from qwerq import testing

Run = Callable[[Coroutine[Any, Any, Any]], Any]


async def failing(message: qwerq.Message[Note]) -> None:
    text = message.body.text
    if text == "reject":
        raise qwerq.Reject("no use")
    if text == "later":
        raise qwerq.Retry("busy", after=60)
    if text == "fail":
        try:
            raise ConnectionError("refused")
        except ConnectionError as error:
            raise RuntimeError("the charge failed") from error


def plain(message: qwerq.Message[Note]) -> None:
    assert threading.current_thread() is not threading.main_thread()
    asyncio.run(failing(message))


@pytest.mark.parametrize("handler", [failing, plain])
def test_a_handlers_end_settles_its_message(
    run: Run, handler: Callable[[qwerq.Message[Note]], Any]
) -> None:
    async def main() -> None:
        for body, outcome in [
            (Note("good"), testing.Outcome("acked")),
            (Note("reject"), testing.Outcome("rejected", "no use")),
            (Note("later"), testing.Outcome("retried", "busy", 60.0)),
            (
                Note("fail"),
                testing.Outcome(
                    "retried", "RuntimeError: the charge failed: ConnectionError: refused"
                ),
            ),
        ]:
            assert await testing.handle(handler, body) == outcome
        broken = await testing.handle(handler, BROKEN, kind=Note)
        assert broken.rejected
        assert "is not a Note" in broken.reason

    run(main())


class Odd(Exception):
    exceptions = 5


class Endless(Exception):
    @property
    def exceptions(self) -> list[BaseException]:
        return [self, self]


class Silent(qwerq.Retry):
    def __init__(self) -> None:
        """Calls no other constructor."""


class Panic(BaseException):
    """As a Rust extension raises it."""


def nested(depth: int) -> str:
    return "Endless: group" + (f": {nested(depth - 1)}; {nested(depth - 1)}" if depth else "")


def changed(after: Any) -> qwerq.Retry:
    error = qwerq.Retry("busy")
    error.after = after
    return error


ODD_ERRORS: list[tuple[Callable[[], BaseException], testing.Outcome]] = [
    (
        lambda: StopIteration(),
        testing.Outcome("retried", "RuntimeError: coroutine raised StopIteration"),
    ),
    (lambda: StopAsyncIteration("end"), testing.Outcome("retried", "StopAsyncIteration: end")),
    (lambda: qwerq.Retry("due", after=-0.5), testing.Outcome("retried", "due", 0.0)),
    (
        lambda: qwerq.Retry("due", after=timedelta(seconds=-5)),
        testing.Outcome("retried", "due", 0.0),
    ),
    (
        lambda: qwerq.Retry("due", after="60"),  # type: ignore[arg-type]
        testing.Outcome(
            "retried", "TypeError: a length of time is seconds or a timedelta, not str"
        ),
    ),
    (lambda: changed("60"), testing.Outcome("retried", "busy")),
    (lambda: Silent(), testing.Outcome("retried", "Silent")),
    (lambda: Odd("odd"), testing.Outcome("retried", "Odd: odd")),
    (lambda: Endless("group"), testing.Outcome("retried", nested(3))),
    (lambda: Panic("out of bounds"), testing.Outcome("retried", "Panic: out of bounds")),
    (lambda: GeneratorExit("odd"), testing.Outcome("retried", "GeneratorExit: odd")),
]


@pytest.mark.parametrize("is_plain", [True, False])
@pytest.mark.parametrize("place", range(len(ODD_ERRORS)))
def test_an_odd_error_is_a_failed_attempt_and_the_handler_goes_on(
    run: Run, place: int, is_plain: bool
) -> None:
    make, outcome = ODD_ERRORS[place]

    def plain(message: qwerq.Message[bytes]) -> None:
        if message.body == b"odd":
            raise make()

    async def coroutine(message: qwerq.Message[bytes]) -> None:
        plain(message)

    async def main() -> None:
        async with testing.StandIn() as broker:
            handling = broker.client.queue("notes").handle(plain if is_plain else coroutine)
            assert await broker.deliver("notes", b"odd") == outcome
            assert (await broker.deliver("notes", b"good")).acked
            await handling.stop()

    run(main())


def test_a_handler_with_a_yield_is_refused(run: Run) -> None:
    def wrapped(handler: Callable[[Any], Any]) -> Callable[[Any], Any]:
        return lambda message: handler(message)

    def plain(_: Any) -> Any:
        yield

    async def coroutine(_: Any) -> Any:
        yield

    async def main() -> None:
        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client)
            for handler in (plain, coroutine, partial(plain)):
                for register in (
                    worker.handler("notes"),
                    worker.batch_handler("notes"),
                    worker.call_handler("notes"),
                ):
                    with pytest.raises(TypeError, match="has a `yield`"):
                        register(handler)
                with pytest.raises(TypeError, match="has a `yield`"):
                    broker.client.queue("notes").handle(handler)
                # Nobody sees it in what is wrapped before it is called.
                outcome = await testing.handle(wrapped(handler), b"x")
                assert outcome.retried
                assert "has a `yield`" in outcome.reason

    run(main())


def test_a_handler_may_settle_by_itself(run: Run) -> None:
    async def handler(message: qwerq.Message[Note]) -> None:
        message.nack("not yet", delay=2)

    async def main() -> None:
        assert await testing.handle(handler, Note("a")) == testing.Outcome(
            "retried", "not yet", 2.0
        )

    run(main())


def test_a_handler_hears_what_the_broker_has_confirmed(run: Run) -> None:
    async def acks(message: qwerq.Message[bytes]) -> None:
        await message.extend(60)
        await message.ack_confirmed()
        with pytest.raises(qwerq.RefusedError, match="the lease has ended"):
            await message.ack_confirmed()

    async def rejects(message: qwerq.Message[bytes]) -> None:
        await message.reject_confirmed("no")

    def acks_in_a_thread(message: qwerq.Message[bytes]) -> None:
        message.extend(60)
        message.ack_confirmed()
        with pytest.raises(qwerq.RefusedError, match="the lease has ended"):
            message.ack_confirmed()

    def rejects_in_a_thread(message: qwerq.Message[bytes]) -> None:
        message.extend(60)
        message.reject_confirmed("no")

    async def main() -> None:
        acked, rejected = testing.Outcome("acked"), testing.Outcome("rejected", "no")
        for handler, outcome in [
            (acks, acked),
            (rejects, rejected),
            (acks_in_a_thread, acked),
            (rejects_in_a_thread, rejected),
        ]:
            assert await testing.handle(handler, b"x") == outcome
            async with testing.StandIn() as broker:
                handling = broker.client.queue("notes").handle(handler)
                assert await broker.deliver("notes", b"x") == outcome
                await handling.stop()

    run(main())


def test_a_client_says_that_it_belongs_to_another_event_loop(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            notes = broker.client.queue("notes")
            subscription = notes.consume()

            async def elsewhere() -> None:
                for asking in (
                    lambda: notes.publish(b"x"),
                    lambda: notes.publish_all([b"x"]),
                    lambda: notes.fetch(),
                    lambda: broker.client.service("notes")(b"x"),
                    lambda: broker.client.ack_leases(b"x"),
                    lambda: subscription.next(),
                    lambda: broker.client.close(),
                ):
                    with pytest.raises(RuntimeError, match="belongs to another event loop"):
                        await asking()
                for opening in (
                    notes.consume,
                    lambda: notes.handle(print),
                    lambda: broker.client.service("notes").serve(lambda _: b""),
                ):
                    with pytest.raises(RuntimeError, match="belongs to another event loop"):
                        opening()

            await asyncio.to_thread(asyncio.run, elsewhere())
            await notes.publish(b"x")

    run(main())


def test_a_batch_shares_the_end_of_its_handler(run: Run) -> None:
    seen: list[str] = []

    async def handler(messages: list[qwerq.Message[Note]]) -> None:
        seen.extend(message.body.text for message in messages)
        messages[0].reject("the first")

    async def main() -> None:
        outcomes = await testing.handle_batch(handler, [Note("a"), BROKEN, Note("b")], kind=Note)
        assert [outcome.settlement for outcome in outcomes] == ["rejected", "rejected", "acked"]
        assert seen == ["a", "b"]

    run(main())


def test_a_key_run_ends_at_an_undecodable_message(run: Run) -> None:
    async def handler(messages: list[qwerq.Message[Note]]) -> None:
        assert [message.body.text for message in messages] == ["a"]

    async def main() -> None:
        batch = [testing.message(body, kind=Note) for body in (Note("a"), BROKEN, Note("b"))]
        for seq, message in enumerate(batch):
            message.seq = seq
            message._follows = seq - 1 if seq else None
        outcomes = await testing.handle_batch(handler, batch)
        assert [outcome.settlement for outcome in outcomes] == ["acked", "rejected", "released"]

    run(main())


def test_a_worker_handles_batches_and_calls_until_it_is_stopped(run: Run) -> None:
    batches: list[int] = []
    events: list[str] = []

    @asynccontextmanager
    async def lifespan(client: qwerq.Client) -> AsyncGenerator[None]:
        events.append("begin")
        yield
        assert client.state == "connected"
        events.append("end")

    async def main() -> None:
        async with testing.StandIn() as broker:
            worker = qwerq.Worker(
                broker.client, lifespan=lifespan, on_ready=lambda: events.append("ready")
            )

            @worker.handler(NOTES, concurrency=3)
            async def single(message: qwerq.Message[Note]) -> None:
                events.append(message.body.text)
                await worker.client.queue("copies").publish(
                    message.payload, headers={"from": message.queue}
                )

            @worker.batch_handler("many", size=3, wait=0.05)
            async def many(messages: list[qwerq.Message[bytes]]) -> None:
                batches.append(len(messages))

            @worker.call_handler(SHOUT)
            async def shout(request: qwerq.Request[Note]) -> Note:
                return Note(request.body.text.upper())

            serving = asyncio.ensure_future(worker.serve())
            assert (await broker.deliver("notes", Note("hello"))).acked
            outcomes = await asyncio.gather(*(broker.deliver("many", b"x") for _ in range(4)))
            assert all(outcome.acked for outcome in outcomes)
            assert await testing.call(shout, Note("tea")) == Note("TEA")
            assert await testing.handle(single, Note("again")) == testing.Outcome("acked")
            worker.stop()
            await serving
            assert worker.is_stopping
            assert [
                (sent.queue, sent.payload, dict(sent.headers)) for sent in broker.published
            ] == [
                ("copies", b"hello", {"from": "notes"}),
                ("copies", b"again", {"from": "test"}),
            ]
        assert events == ["begin", "ready", "hello", "again", "end"]
        assert sum(batches) == 4
        assert max(batches) <= 3

    run(main())


def test_handlers_run_beside_each_other_as_many_as_they_may(run: Run) -> None:
    running = most = 0

    async def handler(_: qwerq.Message[bytes]) -> None:
        nonlocal running, most
        running += 1
        most = max(most, running)
        await asyncio.sleep(0.001)
        running -= 1

    async def main() -> None:
        async with testing.StandIn() as broker:
            handling = broker.client.queue("notes").handle(handler, concurrency=5)
            await asyncio.gather(*(broker.deliver("notes", b"x") for _ in range(40)))
            await handling.stop()
        assert most == 5

    run(main())


def test_there_are_no_more_tasks_than_messages_whatever_concurrency_says(run: Run) -> None:
    async def main() -> None:
        together = asyncio.Event()
        running: list[int] = []

        async def handler(message: qwerq.Message[bytes]) -> None:
            running.append(message.seq)
            if len(running) == 3:
                together.set()
            await together.wait()

        async with testing.StandIn() as broker:
            handling = broker.client.queue("notes").handle(handler, concurrency=10**9)
            outcomes = await asyncio.gather(*(broker.deliver("notes", b"x") for _ in range(3)))
            assert all(outcome.acked for outcome in outcomes)
            assert len(asyncio.all_tasks()) < 100
            await handling.stop()
            for wrong in (-1, 1.5, float("nan")):
                with pytest.raises(qwerq.RefusedError, match="concurrency cannot be"):
                    broker.client.queue("notes").handle(handler, concurrency=wrong)  # type: ignore[arg-type]
                with pytest.raises(qwerq.RefusedError, match="concurrency cannot be"):
                    broker.client.service("notes").serve(handler, concurrency=wrong)  # type: ignore[arg-type]

    run(main())


def test_signals_stop_a_worker_and_two_sigterm_at_once_are_one(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client)

            @worker.handler("notes")
            async def handler(_: qwerq.Message[bytes]) -> None:
                os.kill(os.getpid(), signal.SIGTERM)
                await asyncio.sleep(0.01)
                os.kill(os.getpid(), signal.SIGTERM)
                await asyncio.sleep(0.01)

            running = asyncio.ensure_future(worker._run_until_signal())
            assert (await broker.deliver("notes", b"x")).acked
            await running

    run(main())


def test_a_batch_that_nobody_has_begun_goes_back_at_a_stop(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            handling = broker.client.queue("notes").handle_batches(
                lambda _: pytest.fail("nobody may begin"), size=10, wait=3600
            )
            delivered = asyncio.ensure_future(broker.deliver("notes", b"x"))
            await until(
                "the message is taken", lambda: broker.client._connection.work.running.count
            )
            await handling.stop()
            assert (await delivered).settlement == "released"

    run(main())


def test_a_signal_ends_a_loop_after_its_message(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            forget = broker.client.close_on_signals()
            outcomes = [
                asyncio.ensure_future(broker.deliver("notes", body))
                for body in (b"first", b"second")
            ]
            seen: list[bytes] = []
            async for message in broker.client.queue("notes").consume():
                os.kill(os.getpid(), signal.SIGTERM)
                await asyncio.sleep(0.01)
                seen.append(message.body)
                message.ack()
            forget()
            assert seen == [b"first"]
            assert [(await outcome).settlement for outcome in outcomes] == ["acked", "released"]

    run(main())


def test_what_ends_a_subscription_ends_the_worker(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.refuse("notes", "queue-not-found", "there is no queue `notes`")
            worker = qwerq.Worker(broker.client)
            worker.handler("notes")(lambda message: None)
            with pytest.raises(qwerq.RefusedError, match="there is no queue"):
                await worker.serve()

    run(main())


def test_a_worker_runs_again_after_it_has_ended(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client)
            worker.handler("notes")(lambda message: None)
            broker.refuse("notes", "queue-not-found", "there is no queue `notes`")
            with pytest.raises(qwerq.RefusedError, match="there is no queue"):
                await worker.serve()
            broker.allow("notes")
            for _ in range(2):
                serving = asyncio.ensure_future(worker.serve())
                assert (await broker.deliver("notes", b"x")).acked
                with pytest.raises(RuntimeError, match="runs already"):
                    await worker.serve()
                assert not worker.is_stopping
                worker.stop()
                await serving
                assert worker.is_stopping
            # Told before it runs, it does not begin.
            worker.stop()
            await worker.serve()

    run(main())


def test_one_task_enters_the_lifespan_and_leaves_it(run: Run) -> None:
    tasks: list[object] = []

    @asynccontextmanager
    async def lifespan(_: qwerq.Client) -> AsyncGenerator[None]:
        tasks.append(asyncio.current_task())
        yield
        tasks.append(asyncio.current_task())

    async def main() -> None:
        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client, lifespan=lifespan)
            worker.handler("notes")(lambda message: None)
            serving = asyncio.ensure_future(worker.serve())
            await broker.deliver("notes", b"x")
            worker.stop()
            await serving
        assert len(tasks) == 2
        assert tasks[0] is tasks[1]

    run(main())


def test_a_task_of_the_lifespan_that_fails_ends_the_worker(run: Run) -> None:
    async def main() -> None:
        failing, begun, finish = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def refresh() -> None:
            await failing.wait()
            raise ConnectionError("the database is gone")

        @asynccontextmanager
        async def lifespan(_: qwerq.Client) -> AsyncGenerator[None]:
            async with asyncio.TaskGroup() as group:
                group.create_task(refresh())
                yield

        async def handler(_: qwerq.Message[bytes]) -> None:
            begun.set()
            await finish.wait()

        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client, lifespan=lifespan)
            worker.handler("notes")(handler)
            serving = asyncio.ensure_future(worker.serve())
            delivered = asyncio.ensure_future(broker.deliver("notes", b"x"))
            await begun.wait()
            failing.set()
            await until("the worker stops", lambda: worker.is_stopping)
            assert not serving.done()
            finish.set()
            assert (await delivered).acked
            with pytest.raises(Exception, match="unhandled errors") as raised:
                await serving
            assert "the database is gone" in repr(raised.value)

    run(main())


def test_a_worker_that_is_still_opening_stops_at_once(run: Run) -> None:
    events: list[str] = []

    async def main() -> None:
        waiting = asyncio.Event()

        @asynccontextmanager
        async def lifespan(_: qwerq.Client) -> AsyncGenerator[None]:
            try:
                waiting.set()
                await asyncio.Event().wait()
                yield
            finally:
                events.append("left")

        async with testing.StandIn() as broker:
            worker = qwerq.Worker(broker.client, lifespan=lifespan)
            worker.handler("notes")(lambda message: None)
            serving = asyncio.ensure_future(worker.serve())
            await waiting.wait()
            worker.stop()
            worker.stop()
            await serving
            # So does one whose task is cancelled, and that task hears of it.
            waiting.clear()
            serving = asyncio.ensure_future(worker.serve())
            await waiting.wait()
            serving.cancel()
            with pytest.raises(asyncio.CancelledError):
                await serving
        assert events == ["left", "left"]

    run(main())


def test_a_worker_runs_in_a_thread_until_it_is_stopped(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "a"}]},
        {"settles": {"a": "acked"}},
    ]
    ready: list[str] = []

    async def on_ready() -> None:
        ready.append("ready")

    with playing_broker(tmp_path, steps) as address:
        worker = qwerq.Worker(address, on_ready=on_ready)
        worker.handler("notes")(lambda message: worker.stop())
        thread = threading.Thread(target=worker.run)
        thread.start()
        thread.join()
    assert ready == ["ready"]


@pytest.mark.parametrize("goes_on", [False, True])
def test_a_handler_that_blocks_the_event_loop_for_too_long_is_warned(
    run: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture, goes_on: bool
) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "a", "lease_ms": 60}]},
        {"settles": {"a": "acked"}},
    ]

    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            done = asyncio.Event()

            async def handler(message: qwerq.Message[bytes]) -> None:
                began = monotonic()
                while monotonic() < began + 0.1:
                    pass
                if goes_on:
                    assert message._lease is not None
                    await until(
                        "the lease is renewed", lambda: message._lease and message._lease.renewed_at
                    )
                done.set()

            handling = client.queue("notes").handle(handler)
            await done.wait()
            await handling.stop()

    with playing_broker(tmp_path, steps) as address:
        run(main(address))
    assert "its lease had run out" in caplog.text


def test_the_subscriptions_of_a_worker_have_its_id(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME", "with": {"worker": {"at_least": 1}}, "as": "notes"},
        {"answer": "CONSUME_ACK"},
        {"expect": "CONSUME", "with": {"role": "ROLE_SERVE", "worker": "$notes.worker"}},
        {"answer": "CONSUME_ACK"},
    ]
    with playing_broker(tmp_path, steps) as address:

        def stop() -> None:
            worker.stop()

        worker = qwerq.Worker(address, on_ready=stop)
        worker.handler("notes")(lambda message: None)
        worker.call_handler("prices")(lambda request: b"")
        worker.run()


def test_a_worker_without_handlers_says_so(run: Run) -> None:
    async def main() -> None:
        with pytest.raises(RuntimeError, match="no handlers"):
            await qwerq.Worker().serve()

    run(main())
