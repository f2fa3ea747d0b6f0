"""Formats stack traces of failed or hung handlers, omitting this package's frames."""

import linecache
import os
from asyncio import Task
from collections.abc import Iterable
from traceback import walk_tb
from types import FrameType
from typing import Any

from .failure import cause_of, limited, members_of
from .threads import frames_in_thread

__all__ = ["stack_of_error", "stack_of_task"]

STACK_BYTES_MAX = 4096
"""The broker's size limit for this text, in bytes."""

ERRORS_MAX = 6
"""The maximum number of exceptions shown, including causes and group members."""

SOURCE_MAX = 160
"""The maximum length of a source line or exception name, in characters."""

_OWN = os.path.dirname(__file__) + os.sep

Place = tuple[FrameType, int]


def stack_of_error(error: BaseException) -> str:
    """The frames of an error, then those of the errors within it. Their texts are in the reason."""
    errors = [("", error)]
    for _, outer in errors:
        within = [
            ("Caused by ", cause_of(outer)),
            *(("In the group: ", member) for member in members_of(outer)),
        ]
        for relation, inner in within:
            if (
                inner is not None
                and len(errors) < ERRORS_MAX
                and not any(inner is seen for _, seen in errors)
            ):
                errors.append((relation, inner))
    parts = [
        (relation + type(one).__name__[:SOURCE_MAX], _foreign(walk_tb(one.__traceback__)))
        for relation, one in errors
    ]
    parts = [(title, places) for title, places in parts if places]
    # Format short traces first, so that longer ones get their unused bytes.
    texts, room = [""] * len(parts), STACK_BYTES_MAX
    for done, at in enumerate(sorted(range(len(parts)), key=lambda at: len(parts[at][1]))):
        texts[at] = _text(*parts[at], room // (len(parts) - done) - 1)
        room -= len(texts[at].encode()) + 1
    return "\n".join(texts)


def stack_of_task(task: Task[None]) -> str:
    """Returns the current stack of a handler's task or thread."""
    frames: list[FrameType] = []
    awaited: Any = task.get_coro()
    while (frame := getattr(awaited, "cr_frame", None)) is not None:
        frames += [frame, *frames_in_thread(frame)]
        awaited = awaited.cr_await
    places = _foreign((frame, frame.f_lineno) for frame in frames)
    return _text("The handler was here", places, STACK_BYTES_MAX) if places else ""


def _foreign(places: Iterable[Place]) -> list[Place]:
    return [place for place in places if not place[0].f_code.co_filename.startswith(_OWN)]


def _text(title: str, places: list[Place], room: int) -> str:
    """Formats as many of the innermost frames as fit in `room` bytes."""
    head, gap = limited(f"{title} (most recent call last):"), "\n  ..."
    left = room - len(head.encode()) - len(gap)
    shown: list[str] = []
    for frame, line in reversed(places):
        code = frame.f_code
        source = linecache.getline(code.co_filename, line or 0).strip()[:SOURCE_MAX]
        text = limited(
            f'\n  File "{code.co_filename}", line {line}, in {code.co_name}'
            + (f"\n    {source}" if source else "")
        )
        left -= len(text.encode())
        if left < 0 and shown:
            shown.append(gap)
            break
        shown.append(text)
    return (head + "".join(reversed(shown))).encode()[:room].decode("utf-8", "ignore")
