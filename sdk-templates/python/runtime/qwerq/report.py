"""Logs warnings, collapsing repeats and escaping untrusted text against log injection.

Each event loop tracks its own repeats, so no lock is needed.
"""

import asyncio
import logging
import re
import sys
import textwrap
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from weakref import WeakKeyDictionary

from .event_loop import running_loop

__all__ = ["BLOCKED_ADVICE", "flush", "log", "printable", "warn", "warn_of_contract", "warn_once"]

FOLD_INTERVAL = 10.0
"""Seconds during which repeats of a line are counted instead of logged."""

FOLDED_MAX = 256
"""The maximum number of distinct lines tracked. Further lines share one counter."""

STACK_LINE_MAX = 4096
STACK_LINES_MAX = 400
"""Limits on the line length and line count of a logged trace, whose error text is unbounded."""

BLOCKED_ADVICE = (
    "Make a handler that blocks a plain `def`: it runs in a thread. If it already is one, native "
    "code may hold the GIL: run it in a process with `pool=qwerq.ProcessPool()`"
)

log = logging.getLogger("qwerq")

# Ids, counts and times: words with a digit.
_NUMBERS = re.compile(r"\b[^\W\d]*\d[\w.-]*")


@dataclass
class _Repeats:
    last: str
    count: int = 0


_folded: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[object, _Repeats]] = WeakKeyDictionary()

_logged: set[tuple[str, str]] = set()


def warn(
    text: str,
    *,
    queue: str = "",
    error: BaseException | None = None,
    extra: Mapping[str, object] | None = None,
    fold: bool = True,
) -> None:
    """Logs a line, with the stack of the error.

    With `fold`, a line about the same queue that differs only in its ids and numbers is a repeat.
    """
    line = printable(f"queue {queue}: {text}" if queue else text)
    loop = running_loop()
    if fold and loop is not None:
        table = _folded.setdefault(loop, {})
        key: object = (queue, _NUMBERS.sub("", text))
        if key not in table and len(table) >= FOLDED_MAX:
            key = None
        repeats = table.get(key)
        if repeats is not None:
            repeats.last = line
            repeats.count += 1
            return
        table[key] = _Repeats(line)
        loop.call_later(FOLD_INTERVAL, _end_interval, table, key)
    _write(line, error, extra)


def warn_once(text: str, *, queue: str) -> None:
    """Logs each distinct line once. Beyond `FOLDED_MAX` lines, further ones are folded instead."""
    if (queue, text) in _logged:
        return
    is_full = len(_logged) >= FOLDED_MAX
    if not is_full:
        _logged.add((queue, text))
    warn(text, queue=queue, fold=is_full)


def warn_of_contract(queue: str, warned: set[str]) -> None:
    """Logs that the broker lacks this program's contract, unless the queue is in `warned`."""
    if queue in warned:
        return
    if len(warned) < FOLDED_MAX:
        warned.add(queue)
    warn(
        "the broker does not know the contract that this code was generated from, so messages are "
        "not validated against it; register it with `qwer-q apply`, or regenerate the code with "
        "`qwer-q gen`",
        queue=queue,
    )


def flush() -> None:
    """Logs the counts that are not logged yet: the event loop may end soon."""
    loop = running_loop()
    for repeats in _folded.get(loop, {}).values() if loop is not None else ():
        _log_count(repeats)


def printable(text: str) -> str:
    """The text in one line, with escapes for control characters."""
    return (
        text
        if text.isprintable()
        else "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)
    )


def _write(
    line: str, error: BaseException | None = None, extra: Mapping[str, object] | None = None
) -> None:
    """`logging` passes on the errors of filters and record factories. They must not end a worker or
    its timers.
    """
    try:
        log.warning("%s", line, exc_info=error, extra=extra)
    except Exception as broken:
        with suppress(Exception):
            print(f"qwerq: {line} (the logger has failed: {broken!r})", file=sys.stderr)


def _end_interval(table: dict[object, _Repeats], key: object) -> None:
    if table[key].count:
        _log_count(table[key])
        asyncio.get_running_loop().call_later(FOLD_INTERVAL, _end_interval, table, key)
    else:
        del table[key]


def _log_count(repeats: _Repeats) -> None:
    if repeats.count:
        _write(f"{repeats.count} more like this: {repeats.last}")
        repeats.count = 0


def _indent_stack(record: logging.LogRecord) -> bool:
    """Indents, escapes and truncates a trace, whose error text may span several lines."""
    if record.exc_info and not record.exc_text:
        lines = logging.Formatter().formatException(record.exc_info).split("\n")
        if len(lines) > STACK_LINES_MAX:
            lines[STACK_LINES_MAX // 2 : -STACK_LINES_MAX // 2] = ["..."]
        record.exc_text = textwrap.indent(
            "\n".join(printable(line[:STACK_LINE_MAX]) for line in lines), "  "
        )
    return True


log.addFilter(_indent_stack)
