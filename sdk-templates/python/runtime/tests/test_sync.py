"""The client without an event loop, against the scripted broker of the suite."""

import asyncio
import os
import socket
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from support import broker, script

import qwerq
from qwerq.background import Background
from qwerq.event_loop import result_of
from qwerq.sync import SyncClient


def test_each_call_waits_for_its_result(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {"hello": {"client_language": "python"}}},
        {
            "publishes": [
                {"payload": "a", "ordering_key": "k"},
                {"payload": "b"},
                {"payload": "c"},
            ],
            "refuse": {"2": {"code": 1007, "name": "queue-full"}},
        },
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "m1"}, {"payload": "m2"}, {"payload": "m3"}]},
        {"settles": {"m1": "acked", "m2": "nacked", "m3": "released"}},
    ]
    with broker(tmp_path, steps) as address:
        with SyncClient(address) as client:
            notes = client.queue("notes")
            assert notes.publish(b"a", ordering_key="k").seq == 0
            with pytest.raises(qwerq.BatchError, match="1 of 2"):
                notes.publish_all([b"b", b"c"])
            for message in notes.consume(group="billing"):
                if message.payload == b"m1":
                    message.ack()
                else:
                    message.nack("no")
                    break
        with pytest.raises(qwerq.ClosedError):
            notes.publish(b"late")


def test_a_message_waits_for_what_the_broker_confirms(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "m1"}, {"payload": "m2"}]},
        {"expect": "EXTEND_VISIBILITY", "with": {"confirm": True, "visibility_timeout_ms": 30_000}},
        {"answer": "EXTEND_VISIBILITY_ACK"},
        {"expect": "ACK", "with": {"confirm": True, "lease_ids": ["m1"]}},
        {"answer": "SETTLED"},
        {"expect": "REJECT", "with": {"confirm": True, "lease_ids": ["m2"], "reason": "no"}},
        {
            "answer": "SETTLED",
            "with": {
                "settled": 0,
                "refused": [{"index": 0, "error": {"code": 1009, "name": "stale-lease"}}],
            },
        },
    ]
    with broker(tmp_path, steps) as address, SyncClient(address) as client:
        messages = client.queue("notes").consume()
        first = next(messages)
        first.extend(30)
        first.ack_confirmed()
        with pytest.raises(qwerq.QwerqError, match="stale-lease"):
            next(messages).reject_confirmed("no")


def test_a_hook_cannot_wait_for_the_client_that_runs_it(tmp_path: Path) -> None:
    class Publishing(qwerq.Hooks):
        def publish(self, publishing: qwerq.Publishing) -> None:
            client.queue("copies").publish(b"copy")

    with broker(tmp_path, [{"accept": {}}]) as address:
        client = SyncClient(address, hooks=[Publishing()])
        with pytest.raises(RuntimeError, match="cannot wait for itself"):
            client.queue("notes").publish(b"x")
        client.close()


def test_threads_that_share_a_client_are_told_when_one_closes_it(tmp_path: Path) -> None:
    with broker(tmp_path, [{"accept": {}}]) as address:
        client = SyncClient(address)
        begun = threading.Barrier(9)

        def go_on() -> None:
            while True:
                client.queue("notes").publish(b"next")

        def publish() -> None:
            client.queue("notes").publish(b"first")
            begun.wait()
            with pytest.raises(qwerq.ClosedError):
                go_on()

        with ThreadPoolExecutor(8) as threads:
            publishing = [threads.submit(publish) for _ in range(8)]
            begun.wait()
            client.close()
            for done in publishing:
                done.result()


def test_a_call_in_any_turn_of_the_closing_leaves_no_task_behind(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    background = Background("127.0.0.1:1", {})
    loop, queued = background.loop, threading.Semaphore(0)
    tasks: list[asyncio.Task[Any]] = []
    calls: list[Future[Any]] = []
    call_soon_threadsafe = loop.call_soon_threadsafe

    def noted_task(loop: asyncio.AbstractEventLoop, coroutine: Any) -> asyncio.Task[Any]:
        tasks.append(asyncio.Task(coroutine, loop=loop))
        return tasks[-1]

    def noted_call(*arguments: Any) -> None:
        call_soon_threadsafe(*arguments)
        queued.release()

    def call_in_each_turn() -> None:
        calls.append(threads.submit(result_of, loop, loop.create_future))
        queued.acquire()
        loop.call_soon(call_in_each_turn)

    def begin() -> None:
        loop.set_task_factory(noted_task)
        monkeypatch.setattr(loop, "call_soon_threadsafe", noted_call)
        call_in_each_turn()
        background.begin_close()
        queued.acquire()
        begun.set()

    begun = threading.Event()
    with ThreadPoolExecutor(100) as threads:
        call_soon_threadsafe(begin)
        begun.wait()
        assert isinstance(calls[0].exception(), qwerq.ClosedError)
        background.wait_until_closed()
    assert all(isinstance(call.exception(), qwerq.ClosedError) for call in calls)
    assert [task for task in tasks if not task.done()] == []


def test_a_process_that_was_forked_has_a_connection_of_its_own(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"publishes": [{"payload": "parent"}]},
        {"accept": {}},
        {"publishes": [{"payload": "child"}]},
    ]
    with broker(tmp_path, steps) as address:
        client = SyncClient(address)
        client.queue("notes").publish(b"parent")
        child = os.fork()
        if child == 0:
            try:
                client.queue("notes").publish(b"child")
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        client.close()


def test_nobody_there_is_told_at_once() -> None:
    # The port is this test's, and nothing listens there.
    with socket.socket() as own:
        own.bind(("127.0.0.1", 0))
        with pytest.raises(qwerq.ConnectError, match="is it running"):
            SyncClient(f"127.0.0.1:{own.getsockname()[1]}")


def test_a_child_whose_first_connection_fails_tries_again(tmp_path: Path) -> None:
    text = """
import os, sys, qwerq
from concurrent.futures import Future, ThreadPoolExecutor
# The scripted broker has one connection at a time. A parent that connects again would take the
# child's.
client = qwerq.SyncClient(sys.argv[1], reconnect=qwerq.Reconnect(attempts=0))
if os.fork() == 0:
    try:
        client.queue("notes").publish(b"refused")
    except qwerq.RefusedError:
        list(ThreadPoolExecutor(8).map(client.queue("notes").publish, [b"x"] * 8))
        os._exit(0)
    os._exit(1)
assert os.wait()[1] == 0
"""
    refusal = {"accept": {"refuse": {"code": 1016, "name": "unauthorized"}}}
    with broker(
        tmp_path, [{"accept": {}}, refusal, {"accept": {}}, {"publishes": [{"payload": "x"}] * 8}]
    ) as address:
        ended = script(text, address)
        assert ended.returncode == 0, ended.stderr


ENDS = {
    "no close": "work(qwerq.SyncClient(sys.argv[1]), lambda: True)",
    "child of a pool": """
child = multiprocessing.get_context("fork").Process(
    target=lambda: work(qwerq.SyncClient(sys.argv[1]), lambda: True)
)
child.start()
child.join()
""",
    "close in a signal handler": """
with qwerq.SyncClient(sys.argv[1], grace=3600) as client:
    signal.signal(signal.SIGTERM, lambda *_: client.close())
    work(client, lambda: signal.raise_signal(signal.SIGTERM))
""",
    "close_on_signals": """
client = qwerq.SyncClient(sys.argv[1], grace=3600)
client.close_on_signals()
work(client, lambda: signal.raise_signal(signal.SIGTERM))
""",
}


@pytest.mark.parametrize("end", ENDS)
def test_the_last_ack_arrives_however_the_program_ends(tmp_path: Path, end: str) -> None:
    text = """
import multiprocessing, signal, sys, qwerq
kept = []
def work(client, is_last):
    kept.append(client)
    for message in client.queue("notes").consume():
        leaves = is_last()
        client.queue("copies").publish(message.payload)
        message.ack()
        if leaves:
            break
"""
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "a"}, {"payload": "b"}]},
        {"settles": {"a": "acked", "b": "released"}},
    ]
    with broker(tmp_path, steps) as address:
        ended = script(text + ENDS[end], address)
        assert ended.returncode == 0, ended.stderr


def test_a_dropped_client_closes_after_its_last_message(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "a"}]},
        {"settles": {"a": "acked"}},
        {"gone": {}},
    ]
    with broker(tmp_path, steps) as address:
        before = set(threading.enumerate())
        message = next(SyncClient(address, grace=0).queue("notes").consume())
        [thread] = set(threading.enumerate()) - before
        message.ack_confirmed()
        thread.join()


def test_it_has_the_admin_and_the_state_of_the_other_client(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "QUEUE_PURGE"},
        {"answer": "QUEUE_PURGED", "with": {"messages": 3}},
    ]
    with broker(tmp_path, steps) as address:
        with SyncClient(address) as client:
            assert (client.admin.purge_queue("notes"), client.state) == (3, "connected")
        assert client.state == "closed"
