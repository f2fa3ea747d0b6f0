"""Runs the handlers of a process pool in a test's own process, where its mocks apply."""

import asyncio
import sys
from collections.abc import Callable

from .attempt import awaited
from .report import warn_once
from .stand_in_state import UnderTest

__all__ = ["InlineInitializer", "runs_inline"]


def runs_inline(test: UnderTest | None, queue: str) -> bool:
    """Whether a pooled handler runs in this process. Warns if a test has not chosen."""
    if test is None:
        return False
    if test.inline_pools is not None:
        return test.inline_pools
    # A plain script that uses the test broker has no mocks to lose.
    if "pytest" not in sys.modules and "unittest" not in sys.modules:
        return False

    warn_once(
        "the handler runs in a child process, where the test's mocks do not apply; create the test "
        "broker with `inline_pools=True` to run it in this process, or `False` to keep the child",
        queue=queue,
    )
    return False


class InlineInitializer:
    """A pool's initializer, which runs in this process until it has succeeded once."""

    def __init__(self, function: Callable[[], object]) -> None:
        self._call = awaited(lambda _: function())
        self._is_done = False
        self._task: asyncio.Task[None] | None = None

    async def run_once(self) -> None:
        """Runs the initializer, or waits for the handler that is already running it."""
        if self._is_done:
            return
        if self._task is None or self._task.done() or self._task.get_loop().is_closed():
            self._task = asyncio.create_task(self._run())
        await asyncio.shield(self._task)

    async def _run(self) -> None:
        await self._call(None)
        self._is_done = True
