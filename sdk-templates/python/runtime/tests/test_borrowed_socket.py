"""A lone caller of the blocking client publishes in its own thread, and the session takes over
whatever is unusual.
"""

import os
import signal
import sys
import threading
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
from support import WAIT_TIMEOUT, Playing, broker, storing

import qwerq
from qwerq import borrowed_socket
from qwerq.sync import SyncClient, SyncQueue

Step = dict[str, Any]
CLUSTER: Step = {"ack": {"features": ["cluster"]}}


@pytest.fixture(autouse=True)
def _borrows_last(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first publish begins a borrow, and no pause of a slow machine ends it."""
    monkeypatch.setattr(borrowed_socket, "PAUSE_MAX", 600.0)
    monkeypatch.setattr(borrowed_socket, "STREAK", 1)


def is_lent(client: SyncClient) -> bool:
    return client._background()._borrowed_socket is not None


def published(*payloads: str) -> Step:
    return {"publishes": [{"payload": payload} for payload in payloads]}


@contextmanager
def lent(
    folder: Path, steps: list[Step], accept: Step | None = None
) -> Generator[tuple[SyncClient, SyncQueue[bytes], Playing]]:
    with (
        broker(folder, [{"accept": accept or {}}, published("first"), *steps]) as address,
        SyncClient(address) as client,
    ):
        notes = client.queue("notes")
        notes.publish(b"first")
        assert is_lent(client)
        yield client, notes, address


def test_a_lone_caller_needs_no_other_thread(tmp_path: Path) -> None:
    with lent(tmp_path, [published("a", "b")]) as (client, notes, _):
        free = threading.Event()
        client._background().loop.call_soon_threadsafe(free.wait)
        try:
            notes.publish(b"a")
            notes.publish(b"b", ordering_key="k", timeout=600)
        finally:
            free.set()


def test_refusals_and_retries_are_those_of_the_session(tmp_path: Path) -> None:
    steps = [
        {**published("a"), "refuse": {"0": {"code": 2001, "name": "overloaded"}}},
        published("a"),
        {**published("b"), "refuse": {"0": {"code": 1007, "name": "queue-full"}}},
    ]
    with lent(tmp_path, steps) as (client, notes, _):
        notes.publish(b"a")
        with pytest.raises(qwerq.QwerqError, match="queue-full"):
            notes.publish(b"b")
        notes.publish(b"c")
        assert is_lent(client)
        with pytest.raises(qwerq.QwerqError, match="too-large"):
            notes.publish(bytes(17 << 20))


def test_the_session_writes_the_rest_of_a_large_frame(tmp_path: Path) -> None:
    with lent(tmp_path, [published("x" * (8 << 20), "a")]) as (_, notes, _):
        notes.publish(b"x" * (8 << 20))
        notes.publish(b"a")


def test_a_publish_without_a_key_is_not_sent_twice(tmp_path: Path) -> None:
    with lent(tmp_path, [{"expect": "PUBLISH"}, {"drop": {}}, {"accept": {}}, published("b")]) as (
        _,
        notes,
        _,
    ):
        with pytest.raises(qwerq.DisconnectedError):
            notes.publish(b"a")
        notes.publish(b"b")


def test_in_a_cluster_keys_count_on_and_a_lost_publish_keeps_its_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def keyed(payload: str, number: int) -> Step:
        return {"payload": payload, "idempotency_key": f"\x01abcdefgh{number}.0"}

    def name(_: int) -> str:
        return "abcdefgh"

    monkeypatch.setattr("secrets.token_urlsafe", name)
    steps: list[Step] = [
        {"publishes": [keyed("a", 2), keyed("b", 3), keyed("c", 4), keyed("d", 5), keyed("e", 6)]},
        {"expect": "PUBLISH", "with": {"items": [keyed("f", 7)]}},
        {"drop": {}},
        {"accept": CLUSTER},
        {"publishes": [keyed("f", 7), keyed("g", 8)]},
    ]
    with (
        broker(
            tmp_path, [{"accept": CLUSTER}, {"publishes": [keyed("first", 1)]}, *steps]
        ) as address,
        SyncClient(address) as client,
    ):
        notes = client.queue("notes")
        for payload in (b"first", b"a", b"b"):
            notes.publish(payload)
        notes.publish_all([b"c"])
        notes.publish(b"d")
        assert is_lent(client)
        for payload in (b"e", b"f", b"g"):
            notes.publish(payload)


def test_a_timeout_ends_the_wait(tmp_path: Path) -> None:
    with lent(
        tmp_path,
        [{"expect": "PUBLISH", "as": "a"}, published("b"), {"answer": "PUBLISH_ACK", "to": "a"}],
    ) as (_, notes, _):
        with pytest.raises(qwerq.UnconfirmedError):
            notes.publish(b"a", timeout=0.01)
        notes.publish(b"b")


def test_another_thread_does_not_wait_for_the_lone_caller(tmp_path: Path) -> None:
    steps: list[Step] = [
        {"expect": "PUBLISH", "as": "a"},
        {"tell": "sent"},
        published("b"),
        {"answer": "PUBLISH_ACK", "to": "a"},
    ]
    with lent(tmp_path, steps) as (_, notes, address), ThreadPoolExecutor(1) as threads:
        first = threads.submit(notes.publish, b"a")
        assert address.told() == "sent"
        notes.publish(b"b")
        first.result()


def test_heartbeats_leave_while_the_socket_is_lent() -> None:
    with (
        storing(None) as (port, heartbeat),
        SyncClient(f"127.0.0.1:{port}", heartbeat=0.05) as client,
    ):
        client.queue("notes").publish(b"a")
        heartbeat.clear()
        assert heartbeat.wait(WAIT_TIMEOUT)


def test_after_a_pause_the_session_hears_the_broker_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(borrowed_socket, "PAUSE_MAX", 0.01)
    steps: list[Step] = [
        {"accept": {"ack": {"heartbeat_ms": 600_000}}},
        published("a"),
        {"send": "GOAWAY"},
        {"accept": {}},
        {"tell": "back"},
    ]
    with broker(tmp_path, steps) as address, SyncClient(address) as client:
        client.queue("notes").publish(b"a")
        assert address.told() == "back"


def test_a_consumer_keeps_the_socket_in_the_event_loop(tmp_path: Path) -> None:
    steps: list[Step] = [
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "m"}]},
        {"settles": {"m": "acked"}},
    ]
    with lent(tmp_path, steps) as (client, notes, _):
        messages = notes.consume()
        next(messages).ack_confirmed()
        notes.publish(b"a")
        assert not is_lent(client)


def test_hooks_see_each_publish(tmp_path: Path) -> None:
    seen: list[str] = []

    class Seeing(qwerq.Hooks):
        def publish(self, publishing: qwerq.Publishing) -> None:
            seen.append(publishing.queue)

    with (
        broker(tmp_path, [{"accept": {}}]) as address,
        SyncClient(address, hooks=[Seeing()]) as client,
    ):
        for _ in range(3):
            client.queue("notes").publish(b"a")
    assert seen == ["notes"] * 3


def test_a_forked_child_leaves_the_lent_socket_alone(tmp_path: Path) -> None:
    with lent(tmp_path, [{"accept": {}}, published("child")]) as (_, notes, _):
        child = os.fork()
        if child == 0:
            try:
                notes.publish(b"child")
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0


@contextmanager
def signal_at(step: int, handle: Callable[[], object]) -> Generator[list[None]]:
    """Raises a signal before that line of the borrow's code. Gives a list with an item for each
    line that has begun.
    """
    lines: list[None] = []

    def trace(frame: FrameType, event: str, _: object) -> Any:
        if event == "line":
            lines.append(None)
            if len(lines) == step:
                signal.raise_signal(signal.SIGUSR1)
        return trace if frame.f_code.co_filename == borrowed_socket.__file__ else None

    def on_signal(_number: int, _frame: FrameType | None) -> None:
        handle()

    before, tracing = signal.signal(signal.SIGUSR1, on_signal), sys.gettrace()
    sys.settrace(trace)
    try:
        yield lines
    finally:
        sys.settrace(tracing)
        signal.signal(signal.SIGUSR1, before)


@pytest.mark.parametrize("accept", [{}, CLUSTER])
@pytest.mark.parametrize("error", [None, KeyboardInterrupt, TimeoutError])
def test_a_signal_handler_may_publish_or_raise_at_any_line(
    tmp_path: Path, accept: Step, error: type[BaseException] | None
) -> None:
    with lent(tmp_path, [], accept) as (client, notes, _):
        session = client._background().run(_session_of)

        def handle() -> None:
            if error is not None:
                raise error()
            notes.publish(b"inner")

        step = 0
        for step in range(1, 1000):
            # The answer to an interrupted publish may be on its way.
            while not is_lent(client) or not getattr(
                client._background()._borrowed_socket, "_socket", None
            ):
                notes.publish(b"between")
            caught = None
            with signal_at(step, handle) as lines:
                try:
                    notes.publish(b"outer")
                except (KeyboardInterrupt, TimeoutError) as raised:
                    caught = type(raised)
            if len(lines) < step:
                break
            assert caught is error
            notes.publish(b"after")
        assert step > 30
        assert client._background().run(_session_of) is session


async def _session_of(client: qwerq.Client) -> object:
    return client._connection.session
