"""Runs a handler over a subscription, with concurrency and time limits.

One task per message would halve the throughput of fast handlers. A task is therefore reused, unless
the handler changed its context, cancelled it or kept a reference to it.
"""

import asyncio
import sys
from asyncio import Future, Task
from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import contextmanager
from contextvars import copy_context
from functools import partial
from math import inf
from time import monotonic
from typing import Any, cast
from weakref import getweakrefcount

from . import opcode
from .abandoned import STUCK_AFTER, Abandoned
from .attempt import attempt, attempt_batch, awaited, describe, is_async, log_failure
from .batches import Batching, still_in_order
from .deadlock import SlotWaits, current_slots
from .delivery import Message
from .errors import ClosedError
from .event_loop import take_error
from .failure import CANCELLED, limited
from .hooks import Hooks
from .key_overlap import RunningKeys
from .lease import MAX_LEASE_OVER, SETTLED, LeaseAction
from .process_starter import Starter
from .replay import failure_of, repeat_snoozed
from .report import warn
from .results import Around
from .shared_limit import Share, SharedLimit
from .stack import stack_of_task
from .subscription import Opened, Subscription, SubscriptionOptions
from .threads import Threads
from .unawaited import watched
lazy from .connection import Connection
lazy from .process_inline import InlineInitializer
lazy from .process_pool import PooledHandler, ProcessPool

__all__ = ["HandlerOptions", "Handling"]

THREADS_MAX = 1024

ABANDONED_SPARE = 64
"""New handlers pause while the abandoned ones exceed `concurrency` by this number."""

WATCH_PAUSE = 0.01
"""The shortest time between two checks of all running handlers, in seconds."""

OVERLAP_SNOOZE = 1.0
"""Seconds for which a message is snoozed while its previous attempt still runs in a thread."""

OVERLAP_WAIT_MIN = 30.0
"""The least seconds for which a cancelled handler with a timeout holds back other attempts."""

CLAIM_REFUSED = "the lease ended while the client was disconnected"
"""The reason in the RECALL for a refused claim."""

_strong_references: Callable[[object], int] = getattr(sys, "getrefcount", lambda _: 0)


class HandlerOptions(SubscriptionOptions, total=False):
    """The keyword options that handlers take in addition to `ConsumeOptions`."""

    limit: SharedLimit | None
    """A concurrency limit shared with other handlers. It replaces the worker's `concurrency`.

    The handler's own `concurrency` defaults to its size, or to 1 for batches, and cannot exceed it.
    """
    weight: int | None
    """The handler's share of the turns under a shared limit, from 1 (the default) to 1,000.

    While several queues have messages waiting, they get free slots in proportion to their weights.
    """
    pool: ProcessPool | None
    """Runs the handler in child processes instead of the event loop or threads."""


class Handling:
    """A running handler, returned by `Queue.handle`. It survives reconnects until it is stopped."""

    def __init__(
        self,
        connection: Connection,
        subscription: Subscription[Any],
        handler: Callable[[Any], Any],
        hooks: Sequence[Hooks],
        concurrency: int,
        batching: Batching | None = None,
        timeout: float | None = None,
        around: Around | None = None,
        limit: SharedLimit | None = None,
        pooled: PooledHandler | None = None,
        weight: int = 1,
        initializer: InlineInitializer | None = None,
    ) -> None:
        """Internal; use `Queue.handle`. `around` wraps the handler to process its return value."""
        self._connection = connection
        self._subscription = subscription
        self._loop = asyncio.get_running_loop()
        self._name = f"qwerq {subscription.queue}"
        self._threads = Threads(
            self._name,
            min(concurrency, THREADS_MAX),
            self._abandon_thread,
            are_daemons=timeout is not None,
        )
        call = awaited(handler, self._threads, self._confirm)
        self._pooled = pooled
        self._starter: Starter | None = None
        if pooled is not None:
            pooled.open()
            max_lease = connection.work.leases.max_lease
            self._starter = Starter(pooled, subscription, concurrency, max_lease)
            call = partial(self._call_in_child, self._starter)
        elif initializer is not None:
            call = partial(self._call_inline, initializer, call)
        self._call: Callable[[Any], Awaitable[Any]] = call if around is None else around(call)
        self._hooks = [hook for hook in hooks if type(hook).handle is not Hooks.handle]
        self._batching = batching
        self._timeout = inf if timeout is None else timeout
        # How long to wait for a cancelled handler, which may never return.
        self._overlap_wait = (
            connection.work.leases.max_lease if timeout is None else max(timeout, OVERLAP_WAIT_MIN)
        )
        self._concurrency = concurrency
        self._running_keys = RunningKeys()
        # The initial context variables of each handler call.
        self._context = copy_context()
        # A worker sets it when all of its subscriptions are open.
        self.may_begin = asyncio.Event()
        self.may_begin.set()
        # Each task, with the messages of its handler and the time when that began.
        self._tasks: dict[Task[None], tuple[Sequence[Message[Any]], float] | None] = {}
        # How many of them wait for messages.
        self._waiting = 0
        # The retired tasks whose acks wait for the publishes of their handlers.
        self._confirming: dict[Task[None], Sequence[Message[Any]]] = {}
        self._abandoned = Abandoned(subscription.queue)
        # The waits for abandoned threads, by the ID and sequence number of each of their messages.
        self._overdue: dict[tuple[bytes, int], Future[Any]] = {}
        self._runs_in_loop = pooled is None and is_async(handler)
        self._share = None if limit is None else Share(limit, weight, concurrency, self._loop)
        subscription._share = self._share
        slots = SlotWaits(concurrency) if limit is None else limit._waits
        if not subscription._is_for_dead_letters:
            slots.queues.add(subscription.queue)
        self._context.run(current_slots.set, slots)
        # Only one task waits for a slot, so that the queues of a limit take turns.
        self._in_line = asyncio.Lock()
        self._slot_holders: set[Task[None]] = set()
        self._watch: asyncio.TimerHandle | None = None
        self._watch_at = inf
        self._ended = asyncio.Event()
        self._error: Exception | None = None
        # The calls that have outlived their connection, each with its callback for `Orphans`.
        self._orphans: dict[Task[None], Callable[[], None]] = {}
        subscription._orphans = connection.work.orphans
        connection.work.before_disconnect.add(self._before_disconnect)
        connection.work.cancellers.add(self._cancel_taken)
        self._begin()

    async def ready(self) -> Opened:
        """Waits until the broker accepts the subscription, or raises the broker's error."""
        return await self._subscription.ready()

    async def wait(self) -> None:
        """Waits until handling has stopped.

        Raises the error that ended the subscription, if any.
        """
        try:
            await self._ended.wait()
        except asyncio.CancelledError:
            self._cut()
            raise
        if self._pooled is not None:
            await self._pooled.wait_closed()
        if self._error is not None:
            raise self._error

    @watched
    async def stop(self) -> None:
        """Stops receiving messages and waits for running handlers.

        After `grace` (25 s by default) they are cancelled, and their messages use up an attempt.
        """
        self._subscription.leave()
        self.may_begin.set()
        if tasks := [*self._tasks, *self._confirming]:
            await asyncio.wait(tasks, timeout=self._connection.grace)
        if cancelled := self._cut():
            # They may still need what the caller closes next.
            await asyncio.wait(cancelled, timeout=STUCK_AFTER)
        if self._abandoned.running and self._timeout == inf:
            text = (
                "a cancelled handler is stuck, and the program cannot end before it returns. "
                "Give the handler a timeout"
            )
            warn(text, queue=self._subscription.queue)
        await self.wait()

    def halt(self) -> None:
        """Prevents new handler calls; `stop` must follow. Safe in any thread or signal handler."""
        self._subscription.halt()

    def _cut(self) -> list[Task[None]]:
        """Ends the subscription, and cancels the handlers that run."""
        self._subscription.leave()
        self.may_begin.set()
        busy = [(task, work[0]) for task, work in self._tasks.items() if work is not None]
        busy += self._confirming.items()
        for task, messages in busy:
            self._abandon(task, messages, CANCELLED)
        return [task for task, _ in busy]

    # Tasks.

    def _begin(self) -> None:
        """Starts a task. Bypasses the task factory, which might run it before it is listed."""
        task = self._context.run(lambda: Task(self._work(), loop=self._loop, name=self._name))
        self._tasks[task] = None
        self._connection.handlers.add(task)
        task.add_done_callback(self._failed)

    def _replace(self, task: Task[None]) -> None:
        """Retires a task, and starts a replacement unless the subscription is exhausted."""
        if task in self._tasks:
            del self._tasks[task]
            if not self._subscription.is_exhausted:
                self._begin()
            if task in self._confirming:
                return
        elif self._confirming.pop(task, None) is None:
            return
        self._connection.handlers.discard(task)
        if not self._tasks and not self._confirming:
            if self._watch is not None:
                self._watch.cancel()
            self._threads.close()
            if self._pooled is not None:
                self._pooled.close()
            self._connection.work.cancellers.discard(self._cancel_taken)
            self._connection.work.before_disconnect.discard(self._before_disconnect)
            self._ended.set()

    def _failed(self, task: Task[None]) -> None:
        """The task was cancelled, or the subscription has ended with an error."""
        error = take_error(task)
        if isinstance(error, Exception) and not isinstance(error, ClosedError):
            self._error = self._error or error
            self._subscription.leave()
        self._replace(task)

    async def _work(self) -> None:
        task = cast("Task[None]", asyncio.current_task())
        references = _strong_references(task) + getweakrefcount(task)
        await self._wait_for_room()
        subscription, batching, tasks = self._subscription, self._batching, self._tasks
        while True:
            self._waiting += 1
            try:
                messages: Sequence[Message[Any]]
                if self._share is not None:
                    messages = await self._take_slot(task, self._share)
                elif batching is None:
                    message = subscription.take_in_turn() or await subscription.next()
                    messages = () if message is None else (message,)
                    del message
                else:
                    messages = await self._batch(batching)
            finally:
                self._waiting -= 1
            if not messages:
                break
            if self._overdue and not (messages := self._snooze_overdue(messages)):
                self._free_slot(task)
                continue
            if self._waiting == 0 and len(tasks) < self._concurrency:
                self._begin()
            if self._starter is not None:
                messages = await self._starter.reserve(messages, partial(self._step_aside, task))
                if not messages:
                    continue
            now, lease = monotonic(), messages[0]._lease
            tasks[task] = messages, now
            if now + self._timeout < self._watch_at or (
                lease is not None and lease.grant.renewed_until < self._watch_at
            ):
                self._watch_until(
                    min(now + self._timeout, inf if lease is None else lease.grant.renewed_until)
                )
            is_unordered = lease is None and self._concurrency > 1
            keys = self._running_keys.begin(messages) if is_unordered else None
            try:
                if batching is None:
                    await attempt(
                        self._hooks, subscription.group, messages, self._call, messages[0]
                    )
                else:
                    await attempt_batch(self._hooks, subscription.group, messages, self._call)
            finally:
                if keys:
                    self._running_keys.end(keys)
                if self._starter is not None:
                    self._starter.finish(messages)
                if self._slot_holders:
                    self._free_slot(task, messages)
                if task in self._orphans:
                    self._after_thread(messages, self._orphans.pop(task))
            if lease is None and not self._stop_if_failed(messages) and task in tasks:
                tasks[task] = None  # the wait has no time limit
                await repeat_snoozed(subscription, messages)
            # Drop the references before waiting for more messages.
            del messages
            if (
                task not in tasks
                or _strong_references(task) + getweakrefcount(task) != references
                or self._has_trace(task)
            ):
                break
            tasks[task] = None
        task.remove_done_callback(self._failed)
        self._replace(task)

    def _stop_if_failed(self, messages: Sequence[Message[Any]]) -> bool:
        """Ends a replay in which one of these messages has failed, and returns whether it has."""
        error = failure_of(messages)
        if error is None:
            return False
        self._error = self._error or error
        self._subscription.halt()
        self._subscription.leave()
        return True

    async def _confirm(self, argument: Any, stored: Callable[[], Awaitable[None]]) -> None:
        """Delays the ack of a handler's messages until `stored` has confirmed its publishes."""
        task = cast("Task[None]", asyncio.current_task())
        work = self._tasks.get(task)
        if work is not None:
            messages = work[0]
        elif self._hooks:  # a hook may run the handler in another task
            messages = argument if self._batching else (argument,)
        else:
            return  # the handler was cancelled
        if not any(message.is_held for message in messages):
            return  # the attempt cannot fail any more, so `close` reports a failure
        # Hooks must see a failed submit too, so with hooks the slot stays taken meanwhile.
        if work is not None and not self._hooks:
            self._confirming[task] = messages
            self._free_slot(task)
            self._replace(task)
        await stored()

    def _has_trace(self, task: Any) -> bool:
        """Whether the task was cancelled, or its context has changed."""
        if task.cancelling():
            return True
        try:
            return copy_context() != self._context
        except Exception:  # a value that cannot be compared
            return True

    async def _wait_for_room(self) -> None:
        await self.may_begin.wait()
        abandoned = self._abandoned.running
        while (
            len(abandoned) >= self._concurrency + ABANDONED_SPARE and not self._subscription.is_over
        ):
            if self._share is not None:
                self._share.cancel()
            ended, _ = await asyncio.wait(abandoned, timeout=1, return_when=asyncio.FIRST_COMPLETED)
            if not ended:
                warn(
                    f"{len(abandoned)} handlers are stuck, so no new handler starts until one of "
                    "them returns",
                    queue=self._subscription.queue,
                )

    async def _batch(self, batching: Batching) -> list[Message[Any]]:
        """Collects the next batch. Returns an empty list once the subscription has ended."""
        async with batching.filling:
            while (first := await self._subscription.next()) is not None:
                if messages := await self._fill(batching, first):
                    return messages
            return []

    async def _fill(self, batching: Batching, first: Message[Any]) -> list[Message[Any]]:
        """The batch that begins with that message, without those whose leases end meanwhile. Empty
        also if the subscription ends.
        """
        subscription = self._subscription
        batching.add(first)
        until = monotonic() + batching.wait
        is_open = False
        try:
            while not batching.fill(subscription) and batching.messages:
                if (left := until - monotonic()) <= 0 or not await subscription.more(left):
                    break
            is_open = not subscription.is_over
        finally:
            messages = batching.finish(subscription)
            for message in messages:
                if not is_open or message.is_stale:
                    # The handler never saw this message.
                    message.release()
        return still_in_order([one for one in messages if not one.is_stale]) if is_open else []

    # Shared limits.

    async def _take_slot(self, task: Task[None], share: Share) -> list[Message[Any]]:
        """Returns the messages of the next call once it has a slot, or an empty list at the end."""
        async with self._in_line:
            messages = await self._subscription._take_with_slot(share)
        if messages:
            self._slot_holders.add(task)
        return messages

    def _free_slot(self, task: Task[None], messages: Sequence[Message[Any]] = ()) -> None:
        """Frees the task's slot, if it has one, as soon as no thread works on `messages`."""
        share = self._share
        if share is None or task not in self._slot_holders:
            return
        self._slot_holders.remove(task)
        self._after_thread(messages, share.release)

    def _step_aside(self, task: Task[None]) -> None:
        """Frees the slot of a task that waits for a child, and so cannot take the next one."""
        self._free_slot(task)
        if self._share is not None:
            self._share.cancel()

    def _after_thread(self, messages: Sequence[Message[Any]], act: Callable[[], None]) -> None:
        """Calls `act` as soon as the wait for any abandoned thread of `messages` is over."""
        for message in messages if self._overdue else ():
            if (thread := self._overdue.get(_identity(message))) is not None:
                thread.add_done_callback(lambda _: act())
                return
        act()

    # Reconnects.

    def _before_disconnect(self) -> None:
        """Records the running calls as orphans, and releases the jobs that have not started."""
        work = self._connection.work
        for task, running in self._tasks.items():
            if running is not None and task not in self._orphans:
                self._orphans[task] = work.orphans.add(self._subscription.group, running[0])
        filling = () if self._batching is None else self._batching.messages
        unstarted = [*filling, *(() if self._starter is None else self._starter.waiting)]
        work.leases.release([message._lease_id for message in unstarted if message.is_held])

    # Process pools.

    async def _call_in_child(self, starter: Starter, argument: Any) -> Any:
        is_batch = self._batching is not None
        messages = argument if is_batch else [argument]
        return await starter.call(messages, is_batch, self._untimed(messages[0]))

    async def _call_inline(
        self, initializer: InlineInitializer, call: Callable[[Any], Awaitable[Any]], argument: Any
    ) -> Any:
        with self._untimed(argument if self._batching is None else argument[0]):
            await initializer.run_once()
        return await call(argument)

    @contextmanager
    def _untimed(self, message: Message[Any]) -> Generator[None]:
        """Suspends the timeout of the message's attempt, and restarts it afterwards."""
        self._set_start(message, inf)
        try:
            yield
        finally:
            self._set_start(message, monotonic())

    def _set_start(self, message: Message[Any], start: float) -> None:
        for task, work in self._tasks.items():
            if work is not None and message in work[0]:
                self._tasks[task] = work[0], start
                if start + self._timeout < self._watch_at:
                    self._watch_until(start + self._timeout)

    # Cancelling: time limits, and operators.

    def _cancel_taken(self) -> None:
        """Cancels each handler from which an operator has taken a message, if it holds no other."""
        for task, work in list(self._tasks.items()):
            if work is None or any(message.is_held for message in work[0]):
                continue
            ended = [
                message._lease
                for message in work[0]
                if message._lease is not None and message._lease.is_ended
            ]
            why = next((lease.lost_because for lease in ended if lease.cancels), "")
            # Nothing would run a last attempt again, so it finishes even if its claim is refused.
            is_spared = why == CLAIM_REFUSED and any(one.is_last_attempt for one in work[0])
            if why and not is_spared:
                for lease in ended:
                    lease.is_logged = True
                self._abandon(task, work[0], f"the handler is cancelled: {why}")

    def _watch_until(self, at: float) -> None:
        """One timer serves all handlers. It is set to the earliest limit."""
        if self._watch is not None:
            self._watch.cancel()
        self._watch_at = at
        self._watch = self._loop.call_later(
            max(at - monotonic(), WATCH_PAUSE), self._enforce_limits
        )

    def _enforce_limits(self) -> None:
        now, soonest = monotonic(), inf
        self._watch, self._watch_at = None, inf
        for task, work in list(self._tasks.items()):
            if work is None:
                continue
            messages, began = work
            leases = [
                message._lease
                for message in messages
                if message._lease is not None and message._lease.state != SETTLED
            ]
            last_moment = min([lease.last_moment() for lease in leases], default=inf)
            if now >= began + self._timeout:
                self._abandon(
                    task,
                    messages,
                    f"the handler did not finish within its timeout of {self._timeout:g} s",
                )
            elif now >= last_moment:
                self._abandon(task, messages, MAX_LEASE_OVER)
            else:
                soonest = min(soonest, began + self._timeout, last_moment)
        if soonest < inf:
            self._watch_until(soonest)

    def _abandon(self, task: Task[None], messages: Sequence[Message[Any]], reason: str) -> None:
        """Fails the attempt, and goes on without waiting for the handler."""
        log_failure(self._subscription.group, messages, reason, None)
        # A message that a shutdown interrupts skips the backoff, so that it is not overtaken.
        delay_ms = 0 if reason == CANCELLED else None
        action = LeaseAction(opcode.NACK, limited(reason), delay_ms, stack=stack_of_task(task))
        for message in messages:
            message._settle(action)
        self._stop_if_failed(messages)
        task.cancel(reason)
        if self._runs_in_loop:
            self._free_slot(task)
        self._abandoned.add(task, describe(messages))
        if task in self._orphans:
            self._wait_for(task).add_done_callback(lambda _: self._give_up_on_orphan(task))
        self._replace(task)

    def _give_up_on_orphan(self, task: Task[None]) -> None:
        if (returned := self._orphans.pop(task, None)) is not None:
            returned()

    def _wait_for(self, handler: Future[Any]) -> Future[None]:
        """Returns a future that completes when a cancelled handler ends, or is presumed hung."""
        over: Future[None] = self._loop.create_future()

        def end(_: object = None) -> None:
            timer.cancel()
            if not over.done():
                over.set_result(None)

        timer = self._loop.call_later(self._overlap_wait, end)
        handler.add_done_callback(end)
        return over

    def _abandon_thread(self, call: Future[Any], argument: Any) -> None:
        messages = argument if self._batching else (argument,)
        self._abandoned.add(call, describe(messages))
        wait = self._wait_for(call)
        for key in map(_identity, messages):
            self._overdue[key] = wait
            wait.add_done_callback(partial(self._overdue.pop, key))
        if not self._ended.is_set():
            self._threads.replace()

    def _snooze_overdue(self, messages: Sequence[Message[Any]]) -> list[Message[Any]]:
        """Snoozes the messages whose previous attempt still runs, and returns the others."""
        others: list[Message[Any]] = []
        for message in messages:
            if _identity(message) not in self._overdue:
                others.append(message)
                continue
            message.snooze(OVERLAP_SNOOZE)
            warn(
                f"{describe([message])}: snoozed, because its previous attempt still runs. The "
                f"wait ends {self._overlap_wait:g} s after its cancellation. A thread cannot be "
                "killed; use `pool=qwerq.ProcessPool()` to enforce the timeout",
                queue=message.queue,
            )
        return still_in_order(others)


def _identity(message: Message[Any]) -> tuple[bytes, int]:
    """Identifies a message across its deliveries."""
    return message._id, message.seq
