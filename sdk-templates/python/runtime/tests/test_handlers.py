"""Handlers that block, hang, fork and leave things behind: the worker goes on, and the next message
starts clean.
"""

import asyncio
import contextvars
import gc
import signal
import threading
import time
import weakref
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from support import broker as playing_broker
from support import script, until

import qwerq
from qwerq import abandoned, handling, lease, testing

Run = Callable[[Coroutine[Any, Any, Any]], Any]

CONSUMING: list[dict[str, Any]] = [{"accept": {}}, {"expect": "CONSUME"}, {"answer": "CONSUME_ACK"}]

tenant = contextvars.ContextVar("tenant", default="nobody")


@pytest.mark.parametrize("trace", ["context", "cancel", "swallowed", "kept"])
def test_each_message_starts_clean(run: Run, trace: str) -> None:
    kept: list[asyncio.Task[Any]] = []

    async def handler(message: qwerq.Message[bytes]) -> None:
        task = asyncio.current_task()
        assert task is not None
        if message.body == b"second":
            for other in kept:
                other.cancel()
            await asyncio.sleep(0)
            assert (tenant.get(), task.cancelling()) == ("nobody", 0)
        elif trace == "context":
            tenant.set("ada")
        elif trace == "kept":
            kept.append(task)
        else:
            task.cancel()
            if trace == "swallowed":
                with pytest.raises(asyncio.CancelledError):
                    await asyncio.sleep(0)

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(handler)
            outcomes = await asyncio.gather(
                broker.deliver("notes", b"first"), broker.deliver("notes", b"second")
            )
            assert all(outcome.acked for outcome in outcomes), outcomes

    run(main())


def test_a_task_that_is_cancelled_from_outside_is_replaced(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            before = asyncio.all_tasks()
            broker.client.queue("notes").handle(lambda _: None)
            for task in asyncio.all_tasks() - before:
                task.cancel()
            assert (await broker.deliver("notes", b"x")).acked

    run(main())


def test_handled_messages_and_ended_waits_are_freed(run: Run) -> None:
    async def main() -> None:
        alive: weakref.WeakSet[qwerq.Message[bytes]] = weakref.WeakSet()

        async def handler(message: qwerq.Message[bytes]) -> None:
            alive.add(message)
            assert len(alive) == 1

        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(handler, timeout=3600)
            assert all(
                outcome.acked
                for outcome in await asyncio.gather(
                    *(broker.deliver("notes", b"x") for _ in range(3000))
                )
            )
            empty = broker.client.queue("empty").consume()
            gc.collect()
            before = len(gc.get_objects())
            for _ in range(2000):
                waiting = asyncio.ensure_future(empty.next())
                await asyncio.sleep(0)
                waiting.cancel()
            gc.collect()
            assert len(gc.get_objects()) < before + 500

    run(main())


def test_batches_are_filled_one_after_the_other(run: Run) -> None:
    async def main() -> None:
        sizes: list[int] = []
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle_batches(
                lambda batch: sizes.append(len(batch)), size=5, wait=3600, concurrency=4
            )
            outcomes: list[asyncio.Future[testing.Outcome]] = []
            for _ in range(15):
                outcomes.append(asyncio.ensure_future(broker.deliver("notes", b"x")))
                await broker.client.queue("other").publish(b"so that the message arrives alone")
            await asyncio.gather(*outcomes)
        assert sizes == [5, 5, 5]

    run(main())


@pytest.mark.parametrize("is_plain", [True, False])
def test_stuck_handlers_are_logged_and_bounded(
    run: Run, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, is_plain: bool
) -> None:
    monkeypatch.setattr(abandoned, "STUCK_AFTER", 0.01)
    monkeypatch.setattr(handling, "ABANDONED_SPARE", 1)
    free = threading.Event()
    begun: list[bytes] = []

    def plain(message: qwerq.Message[bytes]) -> None:
        begun.append(message.body)
        free.wait()

    async def stubborn(message: qwerq.Message[bytes]) -> None:
        begun.append(message.body)
        while not free.is_set():
            try:
                await asyncio.sleep(0.002)
            except asyncio.CancelledError:
                pass

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(plain if is_plain else stubborn, timeout=0.05)
            outcomes = [asyncio.ensure_future(broker.deliver("notes", b"x")) for _ in range(20)]
            await until(
                "the worker pauses",
                lambda: (
                    "2 handlers are stuck" in caplog.text and "the handler is stuck" in caplog.text
                ),
            )
            assert len(begun) <= 2
            assert await outcomes[0] == testing.Outcome(
                "retried", "the handler did not finish within its timeout of 0.05 s"
            )
            free.set()
            await asyncio.gather(*outcomes)

    try:
        run(main())
    finally:
        free.set()


def test_max_lease_ends_a_handler_whose_connection_was_lost(
    run: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    steps: list[dict[str, Any]] = [
        *CONSUMING,
        {"deliver": [{"payload": "a", "lease_ms": 600}]},
        {"told": "begun"},
        {"drop": {}},
        {"accept": {}},
        {"tell": "back"},
    ]

    async def main(address: Any) -> None:
        async def handler(_: qwerq.Message[bytes]) -> None:
            print("begun", file=address.process.stdin, flush=True)
            await asyncio.Event().wait()

        async with qwerq.connect(address, max_lease=0.1) as client:
            client.queue("notes").handle(handler)
            assert await asyncio.to_thread(address.told) == "back"
            await until(
                "the handler is given up",
                lambda: "the lease ran out after max_lease" in caplog.text,
            )

    with playing_broker(tmp_path, steps) as address:
        run(main(address))


def test_a_message_whose_lease_ran_out_behind_a_blocking_handler_does_not_begin(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lease, "OVERDUE_MIN", 0)
    messages = [
        {"payload": "blocks", "lease_ms": 600_000},
        {"payload": "late", "lease_ms": 20},
        {"payload": "good", "lease_ms": 600_000},
    ]
    steps = [
        *CONSUMING,
        {"deliver": messages},
        {"settles": {"blocks": "acked", "late": "released", "good": "acked"}},
    ]
    begun: list[bytes] = []

    async def handler(message: qwerq.Message[bytes]) -> None:
        begun.append(message.body)
        time.sleep(0.03)  # noqa: ASYNC251

    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            client.queue("notes").handle(handler)
            await until("the last message begins", lambda: b"good" in begun)

    with playing_broker(tmp_path, steps) as address:
        run(main(address))
    assert begun == [b"blocks", b"good"]


def test_a_worker_that_stops_says_which_handler_keeps_the_program_alive(
    run: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    begun, free = threading.Event(), threading.Event()

    def handler(_: qwerq.Message[bytes]) -> None:
        begun.set()
        free.wait()

    async def main(address: str) -> None:
        async with qwerq.connect(address, grace=0) as client:
            running = client.queue("notes").handle(handler)
            await until("the handler begins", begun.is_set)
            await running.stop()

    try:
        with playing_broker(
            tmp_path, [*CONSUMING, {"deliver": [{"payload": "a"}]}, {"settles": {"a": "nacked"}}]
        ) as address:
            run(main(address))
    finally:
        free.set()
    assert "queue notes: a cancelled handler is stuck, and the program cannot end" in caplog.text


def test_a_call_whose_handler_panics_is_answered(
    run: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    class Panic(BaseException):
        pass

    def handler(_: qwerq.Request[bytes]) -> bytes:
        raise Panic("out of bounds")

    call = {"send": "CALL", "with": {"subscription": 1, "call_id": "c", "timeout_ms": 600_000}}

    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            client.service("notes").serve(handler)
            await until(
                "the failure is logged", lambda: "a call failed: out of bounds" in caplog.text
            )

    with playing_broker(
        tmp_path,
        [*CONSUMING, call, {"expect": "CALL_RESPONSE", "with": {"error": {"name": "internal"}}}],
    ) as address:
        run(main(address))


WORKER = """
import multiprocessing, os, signal, sys, qwerq
worker = qwerq.Worker(sys.argv[1])

@worker.handler("notes")
{kind} handler(message):
    if message.body == b"terminate":
        child = multiprocessing.get_context("fork").Process(target=signal.pause)
        child.start()
        child.terminate()
        child.join()
        assert child.exitcode == -signal.SIGTERM
    elif message.body == b"fork":
        if os.fork() == 0:
            sys.exit(7)
        assert os.waitstatus_to_exitcode(os.wait()[1]) == 7
    elif message.body == b"stop":
        signal.pthread_kill(__import__("threading").main_thread().ident, signal.SIGTERM)
        while not worker.is_stopping:
            pass
    else:
        sys.exit(0)

worker.run()
"""


@pytest.mark.parametrize("kind", ["def", "async def"])
def test_only_its_own_signal_stops_a_worker_and_no_handler_begins_after_it(
    tmp_path: Path, kind: str
) -> None:
    outcomes = {"terminate": "acked", "fork": "acked", "stop": "acked", "exit": "released"}
    steps = [
        *CONSUMING,
        {"deliver": [{"payload": payload} for payload in outcomes]},
        {"settles": outcomes},
    ]
    with playing_broker(tmp_path, steps) as address:
        ended = script(WORKER.format(kind=kind), address)
        assert ended.returncode == 0, ended.stderr


def test_a_handler_that_exits_ends_the_program_with_a_failure(tmp_path: Path) -> None:
    with playing_broker(
        tmp_path, [*CONSUMING, {"deliver": [{"payload": "exit"}]}, {"gone": {}}]
    ) as address:
        ended = script(WORKER.format(kind="def"), address)
        assert (ended.returncode, "not handled: SystemExit: 0" in ended.stderr) == (1, True), (
            ended.stderr
        )


def test_taking_back_the_signals_keeps_a_handler_of_the_event_loop(run: Run) -> None:
    async def main() -> None:
        heard = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, heard.set)
        async with testing.StandIn() as broker:
            broker.client.close_on_signals()()
            signal.raise_signal(signal.SIGTERM)
            await until("the program's handler runs", heard.is_set)
            assert broker.client.state == "connected"

    run(main())
