"""Runs work from other threads in a client's event loop."""

import asyncio
from collections.abc import Awaitable, Callable, Generator
from typing import Any
from weakref import WeakSet

from .errors import ClosedError
from .gevent_support import Wakeup, new_wakeup

__all__ = [
    "DONE",
    "call_soon",
    "confirmed",
    "refuse_callers",
    "release_callers",
    "result_of",
    "running_loop",
    "take_error",
]


class _Done:
    """An awaitable that completes immediately."""

    def __await__(self) -> Generator[None]:
        yield from ()


DONE = _Done()


def call_soon(
    loop: asyncio.AbstractEventLoop, act: Callable[..., object], *arguments: object
) -> None:
    """Has the event loop call a function."""
    try:
        loop.call_soon_threadsafe(act, *arguments)
    except RuntimeError:
        pass  # it has ended, and with it all that belongs to it


# The threads that wait in `result_of`, and for which event loop.
_callers: dict[Wakeup, asyncio.AbstractEventLoop] = {}
# The event loops that are ending. A task that began there might never run.
_ending: WeakSet[asyncio.AbstractEventLoop] = WeakSet()


def result_of[T](loop: asyncio.AbstractEventLoop, act: Callable[[], Awaitable[T]]) -> T:
    """Runs something in the event loop, which belongs to another thread, and waits for its result.

    It takes no lock that another call takes, so a signal handler may call it too.
    """
    if running_loop() is loop:
        raise RuntimeError(
            "a blocking call would deadlock, because the client's event loop cannot wait for "
            "itself; use the asyncio client in an `async def` or a hook"
        )
    wakeup = new_wakeup()
    tasks: list[asyncio.Task[T]] = []

    async def acting() -> T:
        return await act()

    def begin() -> None:
        if loop not in _ending:
            tasks.append(loop.create_task(acting()))
            tasks[0].add_done_callback(end)

    def end(task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            task.exception()  # the caller may be gone
        wakeup.send()

    _callers[wakeup] = loop
    try:
        call_soon(loop, begin)
        if not loop.is_closed():
            wakeup.wait()
    except BaseException:
        # Such as Ctrl-C: nobody waits any more.
        call_soon(loop, lambda: [task.cancel() for task in tasks])
        raise
    finally:
        del _callers[wakeup]
        wakeup.close()
    if not tasks or not tasks[0].done() or tasks[0].cancelled():
        # Another thread has closed the client meanwhile.
        raise ClosedError()
    return tasks.pop().result()


def refuse_callers(loop: asyncio.AbstractEventLoop) -> None:
    """Lets `result_of` begin nothing more in an event loop. Its callers then wait for
    `release_callers`.
    """
    _ending.add(loop)


def release_callers(loop: asyncio.AbstractEventLoop) -> None:
    """Wakes the threads that wait for an event loop that is closed now."""
    for wakeup, awaited in _callers.copy().items():
        if awaited is loop:
            wakeup.send()


def confirmed(
    loop: asyncio.AbstractEventLoop, act: Callable[[], Awaitable[None]]
) -> Awaitable[None]:
    """Runs `act` in `loop`. Returns an awaitable within that loop, and blocks elsewhere."""
    if running_loop() is loop:
        return act()
    if not loop.is_running() and not loop.is_closed():
        raise RuntimeError("the client's event loop is not running")
    result_of(loop, act)
    return DONE


def running_loop() -> asyncio.AbstractEventLoop | None:
    """The event loop that runs in this thread."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def take_error(task: asyncio.Task[Any]) -> BaseException | None:
    """Returns the exception of a finished task, or None if it has returned or was cancelled.

    A cancelled task keeps its `CancelledError` until somebody asks for it. That error refers to the
    task's frames, which form a cycle if one of them refers to the task.
    """
    try:
        return task.exception()
    except asyncio.CancelledError:
        return None
