"""Runs one handler attempt: decoding, hooks, the call and settlement. Also used by `testing`."""

import asyncio
import inspect
import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from .batches import still_in_order
from .delivery import Message
from .django_connections import ORM, AsyncConnections, with_fresh_connections
from .errors import DecodeError
from .event_loop import running_loop
from .failure import action_of, raise_if_verdict, verdict_of
from .hooks import Attempt, Hooks
from .lease import ACK
from .publish_batch import Receipt, confirm_submits
from .report import warn
from .signals import exit_at_once, exit_code
from .stack import stack_of_error
from .task_publishes import TaskPublish, confirm_publishes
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
    "is_async",
    "log_failure",
    "raise_if_fatal",
    "unwrapped",
]


def checked_handler[F: Callable[..., Any]](function: F) -> F:
    """Rejects non-callables, and generator functions, whose body a call would not run."""
    if not callable(function):
        raise TypeError(f"a handler must be a function, not {type(function).__name__}")
    for called in (function, type(function).__call__):
        if inspect.isgeneratorfunction(called) or inspect.isasyncgenfunction(called):
            raise TypeError(
                f"{getattr(function, '__qualname__', function)} has a `yield`, so calling it runs "
                "nothing; a handler must not be a generator"
            )
    return function


def is_async(function: Callable[..., Any]) -> bool:
    """Whether a handler is an `async def`, or an object whose `__call__` is one."""
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def awaited(
    function: Callable[[Any], Any],
    threads: Threads | None = None,
    confirm: Callable[[Any, Callable[[], Awaitable[None]]], Awaitable[None]] | None = None,
) -> Callable[[Any], Awaitable[Any]]:
    """A handler that can be awaited. A plain function runs in a thread, so that it may block.

    When it has returned, and some of its publishes have not succeeded, `confirm` receives its
    argument and a function that waits for them.
    """
    checked_handler(function)
    blocking = None if is_async(function) else partial(with_fresh_connections, function)
    connections = AsyncConnections()

    async def call(argument: Any) -> Any:
        if blocking is None and ORM in sys.modules:
            await connections.close_broken()
        calls = Calls()
        token = current_calls.set(calls)
        try:
            result = await (
                function(argument) if blocking is None else in_thread(threads, blocking, argument)
            )
            if result is not None:
                result = await unwrapped(result)
            if calls.made is not None:
                calls.check(result)
                if calls.made and confirm is not None:
                    await asyncio.sleep(0)  # lets the calls begin that it has passed to new tasks
        except Exception as error:
            if calls.made is not None and verdict_of(error) is not None:
                calls.check()
            raise
        finally:
            publishes = calls.end()
            try:
                current_calls.reset(token)
            except ValueError:
                pass  # the garbage collector closes this coroutine, in another context
        if (calls.submitted or publishes) and confirm is not None:
            await confirm(argument, partial(_stored, list(calls.submitted or ()), publishes))
        return result

    return call


async def _stored(submits: Sequence[Receipt], publishes: Sequence[TaskPublish]) -> None:
    """Waits for a handler's messages, and raises RuntimeError if one has failed unread."""
    errors = await confirm_submits(submits), await confirm_publishes(publishes)
    for error in errors:
        if error is not None:
            raise RuntimeError("the handler did not await a publish, and it failed") from error


async def unwrapped(result: Any) -> Any:
    """Awaits the result of a coroutine function hidden by a decorator or `functools.partial`."""
    if inspect.isawaitable(result):
        result = await result
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(
            "the handler has a `yield`, so its body never ran; a handler must not be a generator"
        )
    return result


async def attempt(
    hooks: Sequence[Hooks],
    group: str,
    messages: Sequence[Message[Any]],
    call: Callable[[Any], Awaitable[Any]],
    argument: object,
) -> None:
    """Calls a handler, then settles any unsettled messages according to its outcome."""
    try:
        if hooks:
            await _with_hooks(hooks, group, messages, partial(call, argument))
        else:
            for message in messages:
                _ = message.body  # what does not decode, no handler gets
            raise_if_verdict(await call(argument))
    except BaseException as error:
        if isinstance(error, SystemExit) and running_loop() is None:
            exit_at_once(exit_code(error))  # a child that the handler has forked
        action = action_of(error)
        # If the client cancelled the handler and settled its messages, it already logged why.
        if not action.snooze and (
            not isinstance(error, asyncio.CancelledError)
            or any(message.is_held for message in messages)
        ):
            action = action._replace(stack=action.stack or stack_of_error(error))
            # Deliberate verdicts such as `Reject` are logged without a stack trace.
            log_failure(
                group,
                messages,
                action.reason,
                None if isinstance(error, DecodeError) or verdict_of(error) is error else error,
            )
        for message in messages:
            if message._source.errors is not None:
                message._source.errors[message._id, action.reason] = error
            if message._source.is_replay:
                message._failure = error
            message._settle(action)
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
    """Calls a batch handler with the decodable messages, and rejects the others one by one."""
    good: list[Message[Any]] = []
    for message in messages:
        try:
            _ = message.body
            good.append(message)
        except DecodeError:
            await attempt(hooks, group, (message,), _never, None)
    if len(good) < len(messages):
        # A rejected message returns if the queue retries forever, so its run must wait for it.
        good = still_in_order(good)
    if good:
        await attempt(hooks, group, good, call, list(good))


async def _never(_: object) -> None:
    """A placeholder handler for undecodable messages, which is never reached."""


async def _with_hooks(
    hooks: Sequence[Hooks],
    group: str,
    messages: Sequence[Message[Any]],
    call: Callable[[], Awaitable[Any]],
) -> None:
    async def handle() -> None:
        for message in messages:
            _ = message.body  # what does not decode, no handler gets
        raise_if_verdict(await call())

    next: Callable[[], Awaitable[None]] = handle
    around = Attempt(messages[0].queue, group, messages)
    for hook in reversed(hooks):
        next = partial(hook.handle, around, next)
    await next()


def ends_task(error: BaseException) -> bool:
    """Whether this task itself was cancelled, rather than something it awaited."""
    if not isinstance(error, asyncio.CancelledError):
        return False
    task = asyncio.current_task()
    return task is None or task.cancelling() > 0


def raise_if_fatal(error: BaseException) -> None:
    """Raises the error of a handler again if it must end the task or the program. A handler's
    `sys.exit` never ends the program with 0.
    """
    if isinstance(error, SystemExit) and exit_code(error) == 0:
        raise SystemExit(1) from error
    if isinstance(error, (SystemExit, KeyboardInterrupt)) or ends_task(error):
        try:
            raise error
        finally:
            del error  # its trace refers to this call


def describe(messages: Sequence[Message[Any]]) -> str:
    """Describes an attempt's messages for the log."""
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
    source = messages[0]._source
    if name := source.dead_letter_handler:
        outcome = f"dead letter handler {name} failed, and is retried until it returns"
    else:
        is_dropped = source.is_leaseless and not source.is_replay
        outcome = "not handled, and is dropped" if is_dropped else "not handled"
    warn(
        f"{describe(messages)}: {outcome}: {reason}",
        queue=messages[0].queue,
        error=error,
        extra=fields(group, messages, error=reason),
    )


def fields(group: str, messages: Sequence[Message[Any]], **others: object) -> dict[str, object]:
    """Returns the structured logging fields of an attempt."""
    of_one = (
        {"id": str(messages[0].id), "seq": messages[0].seq, "attempt": messages[0].attempt}
        if len(messages) == 1
        else {}
    )
    return {"queue": messages[0].queue, "group": group, "count": len(messages), **of_one, **others}
