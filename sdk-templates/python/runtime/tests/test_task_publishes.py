"""A handler's attempt depends on the publishes of the tasks that it starts."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from support import broker

import qwerq
from qwerq.task_publishes import TaskPublish

Run = Callable[[Coroutine[Any, Any, Any]], Any]
Publish = Callable[[], Coroutine[Any, Any, Any]]
Handler = Callable[[Publish], Coroutine[Any, Any, None]]

FULL = {"0": {"code": 1007, "name": "queue-full", "message": "the queue is full"}}
TASKS: list[asyncio.Task[Any]] = []


async def leaves_a_task(publish: Publish) -> None:
    TASKS.append(asyncio.create_task(publish()))


async def leaves_a_running_task(publish: Publish) -> None:
    async def notify() -> None:
        await publish()

    TASKS.append(asyncio.create_task(notify()))
    await asyncio.sleep(0)


async def leaves_a_failed_task(publish: Publish) -> None:
    await asyncio.wait([asyncio.create_task(publish())])


async def catches(publish: Publish) -> None:
    with contextlib.suppress(qwerq.QwerqError):
        await publish()


async def catches_in_a_task(publish: Publish) -> None:
    TASKS.append(asyncio.create_task(catches(publish)))
    await asyncio.sleep(0)


async def awaits_the_task(publish: Publish) -> None:
    with contextlib.suppress(qwerq.QwerqError):
        await asyncio.create_task(publish())


async def reads_in_a_callback(publish: Publish) -> None:
    asyncio.create_task(publish()).add_done_callback(lambda task: task.exception())


@pytest.mark.parametrize("method", ["publish", "publish_all", "publish_atomic"])
@pytest.mark.parametrize(
    ("handler", "fails"),
    [
        (leaves_a_task, True),
        (leaves_a_running_task, True),
        (leaves_a_failed_task, True),
        (catches, False),
        (catches_in_a_task, False),
        (awaits_the_task, False),
        (reads_in_a_callback, False),
    ],
)
def test_a_refused_publish_fails_the_attempt_unless_its_failure_is_read(
    run: Run, tmp_path: Path, method: str, handler: Handler, fails: bool
) -> None:
    reason = {"contains": ["did not await a publish", "the queue is full"]}
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "order"}]},
        {"publishes": [{"payload": "mail"}], "refuse": FULL},
        {"expect": "NACK", "with": {"reason": reason}}
        if fails
        else {"settles": {"order": "acked"}},
        {"tell": "settled"},
    ]

    async def main(address: str, told: Callable[[], str]) -> None:
        async with qwerq.connect(address) as client:
            publish = getattr(client.queue("mails"), method)

            async def handle(_: qwerq.Message[bytes]) -> None:
                await handler(lambda: publish(b"mail" if method == "publish" else [b"mail"]))

            handling = client.queue("orders").handle(handle)
            assert await asyncio.to_thread(told) == "settled"
            await handling.stop()

    with broker(tmp_path, steps) as playing:
        run(main(playing, playing.told))


def test_a_task_without_the_private_flag_fails_loudly(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        publish = TaskPublish({})
        assert not publish.is_unread
        monkeypatch.setattr(publish, "task", object())
        with pytest.raises(RuntimeError, match="_log_traceback"):
            _ = publish.is_unread

    run(main())
