"""Stopping a program by a signal.

The handlers are Python's own and not those of an event loop. They run even while the event loop is
blocked, and they leave alone what the program has given to `loop.add_signal_handler`. A forked
child gets back the handlers that were there before.
"""

import inspect
import os
import signal
import sys
import threading
from collections.abc import Callable
from time import monotonic
from types import FrameType
from typing import Any, NoReturn

from .event_loop import running_loop

__all__ = ["exit_at_once", "exit_code", "is_in_signal_handler", "stop_on_signals"]

SAME_SIGNAL = 1.0
"""Seconds during which a repeated SIGTERM is ignored: timeout(1) and some shells send two."""

STOPPING = (signal.SIGTERM, signal.SIGINT)

_listeners: list[_Listener] = []
_forking = threading.local()


def stop_on_signals(stop: Callable[[], object]) -> Callable[[], None]:
    """Calls `stop` on the first signal, and exits immediately on the second.

    `stop` may run between any two instructions of the main thread. Returns a function that restores
    the previous handlers.
    """
    if threading.current_thread() is not threading.main_thread():
        raise RuntimeError(
            "only the main thread can handle signals; call the client's `close` from there"
        )
    return _Listener(stop).forget


class _Listener:
    """The handler of SIGTERM and SIGINT."""

    def __init__(self, stop: Callable[[], object]) -> None:
        self._stop = stop
        self._first: float | None = None
        self._loop = running_loop()
        self._before = {number: signal.getsignal(number) for number in STOPPING}
        self._waking: list[int] = []
        for number, before in self._before.items():
            # Any thread may receive a signal. With a handler of its own the event loop wakes up
            # then, so that the main thread runs ours.
            if (
                self._loop is not None
                and os.name == "posix"
                and before in (signal.SIG_DFL, signal.default_int_handler)
            ):
                self._loop.add_signal_handler(number, lambda: None)
                self._waking.append(number)
            signal.signal(number, self)
        _listeners.append(self)

    def __call__(self, number: int, _: FrameType | None) -> None:
        now = monotonic()
        if self._first is None:
            self._first = now
            self._stop()
        elif number != signal.SIGTERM or now - self._first >= SAME_SIGNAL:
            exit_at_once(128 + number)

    def forget(self, *, is_child: bool = False) -> None:
        """Puts back the handlers from before, unless the program has set others since."""
        if self in _listeners:
            _listeners.remove(self)
        for number, before in self._before.items():
            if _handler_of(number) is self:
                if self._loop is not None and number in self._waking and not is_child:
                    self._loop.remove_signal_handler(number)
                signal.signal(number, signal.SIG_DFL if before is None else before)


def _handler_of(number: int) -> object:
    return signal.getsignal(number)


def _before_fork() -> None:
    """Python would drop a signal that reaches the child before it has its own handlers, so signals
    wait until then.
    """
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOPPING) if _listeners else None


def _after_fork() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _in_child() -> None:
    """Resets signal handling in a forked child, whose signals would wake the parent's loop."""
    for listener in _listeners[::-1]:
        if listener._loop is not None:
            signal.set_wakeup_fd(-1)
        listener.forget(is_child=True)
    for number in STOPPING:
        if getattr(_handler_of(number), "__module__", None) == "asyncio.unix_events":
            signal.set_wakeup_fd(-1)
            signal.signal(
                number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL
            )
    _after_fork()


if sys.platform != "win32":
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)


def is_in_signal_handler() -> bool:
    """Whether a signal handler is among the callers. Python passes it the frame that it has
    interrupted, which is the next one on the stack.
    """
    frame = inspect.currentframe()
    while frame is not None and frame.f_back is not None:
        given = inspect.getargvalues(frame)
        rest: Any = given.locals.get(given.varargs or "")
        arguments = [given.locals.get(name) for name in given.args] + [
            *(rest if type(rest) is tuple else ())
        ]
        frame = frame.f_back
        if any(argument is frame for argument in arguments):
            return True
    return False


def exit_code(asked: SystemExit) -> int:
    """The status with which Python would end."""
    return asked.code if isinstance(asked.code, int) else int(asked.code is not None)


def exit_at_once(code: int) -> NoReturn:
    """Ends the program, whatever threads still run."""
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)
