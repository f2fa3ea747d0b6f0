"""The threads of a handler that is a plain function. Python cannot cancel a thread, so a cancelled
call is left to run.
"""

import asyncio
import os
import sys
import threading
from asyncio import Future
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from queue import SimpleQueue
from types import FrameType
from typing import Any

from .event_loop import call_soon
from .signals import exit_at_once, exit_code

__all__ = ["Threads", "frames_in_thread", "in_thread"]

Job = Callable[[], None]
Result = tuple[Any, BaseException | None]


class Threads:
    """Up to `count` threads, which start when they are needed."""

    def __init__(
        self,
        name: str,
        count: int,
        abandon: Callable[[Future[Any], Any], None],
        *,
        are_daemons: bool = False,
    ) -> None:
        """`abandon` gets a call that was cancelled while it ran, and its argument. The program does
        not wait for daemons when it ends.
        """
        self.abandon = abandon
        self._name = name
        self._count = count
        self._are_daemons = are_daemons
        self.pool = self._make()

    def _make(self) -> ThreadPoolExecutor | _Daemons:
        return (_Daemons if self._are_daemons else ThreadPoolExecutor)(self._count, self._name)

    def replace(self) -> None:
        """Further calls get new threads. The old ones end when their calls return."""
        self.close()
        self.pool = self._make()

    def close(self) -> None:
        """Each thread ends when its call returns."""
        self.pool.shutdown(wait=False)


class _Daemons:
    """A pool of daemon threads. Python waits for the threads of a ThreadPoolExecutor at exit, even
    for one that never returns.
    """

    def __init__(self, count: int, name: str) -> None:
        self._name = name
        self._count = count
        self._started = 0
        self._idle = threading.Semaphore(0)
        self._jobs: SimpleQueue[Job | None] = SimpleQueue()

    def submit(self, job: Job) -> None:
        if self._started < self._count and not self._idle.acquire(blocking=False):
            threading.Thread(
                target=self._work, name=f"{self._name}_{self._started}", daemon=True
            ).start()
            self._started += 1
        self._jobs.put(job)

    def shutdown(self, wait: bool) -> None:
        for _ in range(self._started):
            self._jobs.put(None)

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
            del job
            self._idle.release()


async def in_thread(threads: Threads | None, function: Callable[[Any], Any], argument: Any) -> Any:
    """Calls the function in a thread, with a copy of the context. Without `threads` it takes one of
    the event loop.
    """
    loop, context = asyncio.get_running_loop(), copy_context()
    # An exception refers to the frames that it has passed, and they refer to this list. It is
    # always emptied, so that the handler's local variables need not wait for the cycle collector.
    outcome: list[Result] = []
    awaited: Future[None] = loop.create_future()
    has_returned = False
    # For a caller that is cancelled before that.
    returned: Future[None] | None = None

    def tell() -> None:
        nonlocal has_returned
        has_returned = True
        if not awaited.done():
            awaited.set_result(None)
            return
        outcome.clear()
        if returned is not None:
            returned.set_result(None)

    def job() -> None:
        if not awaited.cancelled():
            outcome.append(context.run(_result, function, argument))
        call_soon(loop, tell)

    if threads is None:
        loop.run_in_executor(None, job)
    else:
        threads.pool.submit(job)
    try:
        await awaited
    except asyncio.CancelledError:
        outcome.clear()
        if threads is not None and not has_returned:
            returned = loop.create_future()
            threads.abandon(returned, argument)
        raise

    result, error = outcome.pop()
    if error is None:
        return result
    try:
        raise error
    finally:
        del error  # its trace refers to this call


def frames_in_thread(waiting: FrameType) -> list[FrameType]:
    """If that is a frame of `in_thread`: the frames of the function that it waits for, the
    innermost last.
    """
    if waiting.f_code is in_thread.__code__:
        argument = waiting.f_locals["argument"]
        by_thread = sys._current_frames()
        by_thread.pop(threading.get_ident(), None)  # this frame must not refer to itself
        for innermost in by_thread.values():
            frames: list[FrameType] = []
            frame: FrameType | None = innermost
            while frame is not None:
                if frame.f_code is _result.__code__ and frame.f_locals.get("argument") is argument:
                    return frames[::-1]
                frames.append(frame)
                frame = frame.f_back
    return []


def _result(function: Callable[[Any], Any], argument: Any) -> Result:
    """Returns the function's result or exception as a value.

    Futures cannot carry every exception, such as `StopIteration`.
    """
    process = os.getpid()
    try:
        return function(argument), None
    except BaseException as error:
        if isinstance(error, SystemExit) and os.getpid() != process:
            exit_at_once(exit_code(error))  # a child that the handler has forked
        return None, error
