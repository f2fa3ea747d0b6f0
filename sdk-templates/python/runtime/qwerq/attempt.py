"""One call of a handler: decode, hooks, the function, and what its end says about the messages. The
same with a broker and without one.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, TypeVar

from .delivery import Message
from .errors import DecodeError
from .event_loop import running_loop
from .failure import say_of, verdict_of
from .hooks import Attempt, Hooks
from .lease import ACK
from .report import warn
from .signals import exit_at_once, exit_code
from .stack import stack_of_error
from .threads import Threads, in_thread
from .unawaited import Calls, current_calls

__all__ = [
    "attempt",
    "attempt_batch",
    "awaited",
    "checked_handler",
    "describe",
    "ends_task",
    "fields",
    "log_failure",
    "raise_if_fatal",
]

F = TypeVar("F", bound=Callable[..., Any])


def checked_handler(function: F) -> F:
    """Refuses what cannot handle anything: what is no function, and a function with a `yield`,
    since a call of it runs nothing.
    """
    if not callable(function):
        raise TypeError(f"a handler is a function, not {type(function).__name__}")
    for called in (function, type(function).__call__):
        if inspect.isgeneratorfunction(called) or inspect.isasyncgenfunction(called):
            raise TypeError(
                f"{getattr(function, '__qualname__', function)} has a `yield`, so a call of it runs nothing; a handler returns"
            )
    return function


def awaited(
    function: Callable[[Any], Any], threads: Threads | None = None
) -> Callable[[Any], Awaitable[Any]]:
    """A handler that can be awaited. A plain function runs in a thread, so that it may block."""
    checked_handler(function)
    is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(
        type(function).__call__
    )

    async def call(argument: Any) -> Any:
        calls = Calls()
        token = current_calls.set(calls)
        try:
            result = await (
                function(argument) if is_async else in_thread(threads, function, argument)
            )
            if result is not None:
                result = await _unwrapped(result)
        except Exception as error:
            if calls.made is not None and verdict_of(error) is not None:
                calls.check()
            raise
        finally:
            calls.is_over = True
            try:
                current_calls.reset(token)
            except ValueError:
                pass  # the garbage collector closes this coroutine, in another context
        if calls.made is not None:
            calls.check(result)
        return result

    return call


async def _unwrapped(result: Any) -> Any:
    """What is wrapped, such as by functools.partial or a decorator, may turn out to be a coroutine."""
    if inspect.isawaitable(result):
        result = await result
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler has a `yield`, so the call has run nothing; a handler returns")
    return result


async def attempt(
    hooks: Sequence[Hooks],
    group: str,
    messages: Sequence[Message[Any]],
    call: Callable[[Any], Awaitable[Any]],
    argument: object,
) -> None:
    """Calls a handler, and settles its messages by how that ends. Those that the handler has
    settled by itself are left alone.
    """
    try:
        if hooks:
            await _with_hooks(hooks, group, messages, partial(call, argument))
        else:
            for message in messages:
                _ = message.body  # what does not decode, no handler gets
            await call(argument)
    except BaseException as error:
        if isinstance(error, SystemExit) and running_loop() is None:
            exit_at_once(exit_code(error))  # a child that the handler has forked
        say = say_of(error)
        # Whoever has settled the messages and cancelled the handler has said why.
        if not say.snooze and (
            not isinstance(error, asyncio.CancelledError)
            or any(message.is_held for message in messages)
        ):
            say = say._replace(stack=stack_of_error(error))
            # What a handler says on purpose needs no stack in the log.
            log_failure(
                group,
                messages,
                say.reason,
                None if isinstance(error, DecodeError) or verdict_of(error) is error else error,
            )
        for message in messages:
            message._settle(say)
        raise_if_fatal(error)
    else:
        for message in messages:
            if message._ack is ACK:
                message._settle(ACK)
            else:
                message._ack_result()


async def attempt_batch(
    hooks: Sequence[Hooks],
    group: str,
    messages: Sequence[Message[Any]],
    call: Callable[[list[Message[Any]]], Awaitable[Any]],
) -> None:
    """Calls a handler with all messages that it can have, if there are any. One that does not
    decode is an attempt of its own, and rejected.
    """
    good: list[Message[Any]] = []
    for message in messages:
        try:
            _ = message.body
            good.append(message)
        except DecodeError:
            await attempt(hooks, group, (message,), _never, None)
    if good:
        await attempt(hooks, group, good, call, list(good))


async def _never(_: object) -> None:
    """For messages that do not decode."""


async def _with_hooks(
    hooks: Sequence[Hooks],
    group: str,
    messages: Sequence[Message[Any]],
    call: Callable[[], Awaitable[Any]],
) -> None:
    async def handle() -> None:
        for message in messages:
            _ = message.body  # what does not decode, no handler gets
        await call()

    next: Callable[[], Awaitable[None]] = handle
    around = Attempt(messages[0].queue, group, messages)
    for hook in reversed(hooks):
        next = partial(hook.handle, around, next)
    await next()


def ends_task(error: BaseException) -> bool:
    """Whether it was this task that was cancelled, and not something that the handler waited for.
    Python 3.10 does not tell.
    """
    if not isinstance(error, asyncio.CancelledError):
        return False
    cancelling = getattr(asyncio.current_task(), "cancelling", None)
    return cancelling is None or cancelling() > 0


def raise_if_fatal(error: BaseException) -> None:
    """Raises the error of a handler again if it must end the task or the program. A handler's
    `sys.exit` never ends the program with 0.
    """
    if isinstance(error, SystemExit) and exit_code(error) == 0:
        raise SystemExit(1) from error
    if isinstance(error, (SystemExit, KeyboardInterrupt)) or ends_task(error):
        raise error


def describe(messages: Sequence[Message[Any]]) -> str:
    """What the log calls the messages of an attempt."""
    first = messages[0]
    return (
        f"message {first.id}, attempt {first.attempt}"
        if len(messages) == 1
        else f"{len(messages)} messages from {first.id} on"
    )


def log_failure(
    group: str, messages: Sequence[Message[Any]], reason: str, error: BaseException | None
) -> None:
    """Logs a failed attempt, with the stack of the error."""
    warn(
        f"{describe(messages)}: not handled: {reason}",
        queue=messages[0].queue,
        error=error,
        extra=fields(group, messages, error=reason),
    )


def fields(group: str, messages: Sequence[Message[Any]], **others: object) -> dict[str, object]:
    """What a line of the log has beside its text, for loggers that write JSON."""
    of_one = (
        {"id": str(messages[0].id), "seq": messages[0].seq, "attempt": messages[0].attempt}
        if len(messages) == 1
        else {}
    )
    return {"queue": messages[0].queue, "group": group, "count": len(messages), **of_one, **others}
