"""Follows the publishes of a handler's tasks, so that a failure nobody reads fails the attempt."""

import asyncio
from collections.abc import Sequence

__all__ = ["TaskPublish", "confirm_publishes"]


class TaskPublish:
    """A context manager around one publish. It stays in `listed` unless the publish succeeds."""

    __slots__ = ("_ended", "_listed", "is_pending", "task")

    def __init__(self, listed: dict[TaskPublish, None]) -> None:
        self._listed = listed
        self._ended: asyncio.Event | None = None
        self.is_pending = True
        self.task = asyncio.current_task()

    def __enter__(self) -> None:
        self._listed[self] = None

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.is_pending = False
        if kind is None or not issubclass(kind, Exception):
            self._listed.pop(self, None)
            self.task = None
        if self._ended is not None:
            self._ended.set()

    @property
    def is_unread(self) -> bool:
        """Whether the publish has failed, and its task has ended with an exception nobody read."""
        if self.task is None:
            return False
        # asyncio has no public name for the flag behind "Task exception was never retrieved".
        is_unread: bool | None = getattr(self.task, "_log_traceback", None)
        if is_unread is None:
            raise RuntimeError(
                "this event loop's tasks have no `_log_traceback`, so the client cannot tell "
                "whether the handler has seen a failed publish; use asyncio's tasks, or upgrade "
                "the client"
            )
        return is_unread

    async def wait(self) -> None:
        """Waits until the publish has ended."""
        if self.is_pending:
            self._ended = asyncio.Event()
            await self._ended.wait()


async def confirm_publishes(publishes: Sequence[TaskPublish]) -> BaseException | None:
    """Waits for the publishes, and returns the first failure that nobody has read."""
    for publish in publishes:
        await publish.wait()
    if any(publish.is_unread for publish in publishes):
        await asyncio.sleep(0)  # a task's callbacks and waiters run one turn after its end
    errors = [one.task.exception() for one in publishes if one.task is not None and one.is_unread]
    return errors[0] if errors else None
