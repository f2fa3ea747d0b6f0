"""The client's publish path: backpressure, retry keys, hooks, timeouts and cancellation.

See `publish_batch` for buffering and `publish` for encoding.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any, cast
from weakref import WeakValueDictionary

from .codec import utf8
from .durations import Duration, seconds
from .errors import (
    BatchError,
    ClosedError,
    QwerqError,
    RefusedError,
    UnconfirmedError,
    copy_to_raise,
    invalid,
    too_large,
)
from .hooks import Done, Hooks, Publishing
from .publish import Published, PublishOptions, encode_item
from .publish_batch import SENT, WAITING, PublishQueue, Receipt
from .report import warn
from .time_limit import ends_within
from .unawaited import current_calls
lazy from .connection import Connection

__all__ = ["Outgoing", "Publisher", "Result", "all_of", "with_places"]

KEY_BYTES_MAX = 1024
"""The longest idempotency key."""

IDLE_QUEUES_MAX = 1024
"""The maximum number of buffers that are kept for queues without a pending publish."""

Outgoing = tuple[bytes, PublishOptions]
"""A payload and its publish options."""

Result = Published | QwerqError


class Publisher:
    """Publishes for one client."""

    def __init__(self, connection: Connection, hooks: Sequence[Hooks]) -> None:
        self._connection = connection
        self._work = connection.work
        self._window = connection.work.window
        # Skip hooks that do not override `publish`.
        self._hooks = [hook for hook in hooks if type(hook).publish is not Hooks.publish]
        # The buffers by queue and contract. A program may publish to ever new queues, so only the
        # latest ones outlive their publishes.
        self._queues: WeakValueDictionary[tuple[str, bytes], PublishQueue] = WeakValueDictionary()
        self._latest: dict[tuple[str, bytes], PublishQueue] = {}

    async def publish(
        self,
        queue: str,
        contract: bytes,
        payload: bytes,
        options: PublishOptions,
        timeout: Duration | None,
        is_resent: bool = False,
    ) -> Published:
        """Publishes one message and returns when it is durable.

        `is_resent` is for the submits of a process pool, which wait without a timeout.
        """
        if timeout is not None:
            [result] = await self.publish_each(queue, contract, [(payload, options)], timeout)
            if isinstance(result, QwerqError):
                raise copy_to_raise(result)
            return result
        receipt = await self._submit(
            self._queue(queue, contract), payload, options, False, is_resent
        )
        try:
            return await receipt
        except asyncio.CancelledError:
            self._give_up(receipt)
            raise

    def submit(
        self, queue: str, contract: bytes, payload: bytes, options: PublishOptions
    ) -> Awaitable[Receipt]:
        """Queues a message as soon as the publish window has capacity."""
        return self._submit(self._queue(queue, contract), payload, options, True, True)

    async def answered(self, queue: str) -> None:
        """Returns when all that was published to the queue so far has its results, under any
        contract.
        """
        self._connection.check_loop()
        # Let newly created publishing tasks start first.
        await asyncio.sleep(0)
        for done in [
            done
            for line in self._queues.values()
            if line.name == queue
            for done in line.unanswered()
        ]:
            await done.wait()

    @property
    def has_hooks(self) -> bool:
        """Whether any publish hooks are installed."""
        return bool(self._hooks)

    def known_queue(self, queue: str, contract: bytes) -> PublishQueue | None:
        """Returns the queue's outgoing buffer if it exists. Thread-safe."""
        return self._latest.get((queue, contract))

    def needs_retry_key(self, options: PublishOptions) -> bool:
        """Whether an awaited publish gets a retry key.

        It is resent only to a cluster. A single broker may be down for long, so the caller gets an
        error at once, and can use its fallback.
        """
        return self._connection.is_cluster and not options.get("idempotency_key")

    def adopt(
        self, queue: PublishQueue, item: bytes, size: int, options: PublishOptions, retry: int
    ) -> Receipt:
        """Registers a message that a caller sent on the borrowed socket; see `borrowed_socket`."""
        receipt = self._noted(queue, item, size, options, retry)
        self._window.take_at_once(1, receipt.cost)
        self._connection.wake_to_publish()
        return receipt

    def _queue(self, queue: str, contract: bytes) -> PublishQueue:
        self._connection.check_loop()
        found = self._latest.get((queue, contract))
        if found is None:
            found = self._queues.setdefault((queue, contract), PublishQueue(queue, contract))
            self._latest[queue, contract] = found
            if len(self._latest) > IDLE_QUEUES_MAX:
                del self._latest[next(iter(self._latest))]
        return found

    async def _submit(
        self,
        queue: PublishQueue,
        payload: bytes,
        options: PublishOptions,
        is_submitted: bool = False,
        is_resent: bool = False,
    ) -> Receipt:
        receipt = self._receipt(queue, payload, options, is_resent)
        try:
            if not self._window.try_take(1, receipt.cost):
                await self._window.take(1, receipt.cost)
        except BaseException as error:
            self._forgo(receipt, error)
            raise
        if is_submitted:
            receipt.unreported = self._work.unreported
            receipt.unreported.submitted()
            calls = current_calls.get()
            if calls is not None and not calls.is_over:
                receipt.join(calls.submits())
        queue.push(receipt)
        if not queue.is_listed:
            self._work.list(queue)
            self._connection.wake_to_publish()
        return receipt

    async def publish_each(
        self,
        queue: str,
        contract: bytes,
        messages: Iterable[Outgoing | QwerqError],
        timeout: Duration | None,
    ) -> list[Result]:
        """Publishes many; one result each, in their order. An error among the messages is its own
        result.
        """
        receipts: list[Receipt | QwerqError] = []
        if timeout is None:
            try:
                await self._hand_in(self._queue(queue, contract), messages, receipts)
            except asyncio.CancelledError:
                self._give_up_all(receipts)
                raise
        else:
            messages = list(messages)
            task = asyncio.ensure_future(
                self._hand_in(self._queue(queue, contract), messages, receipts)
            )
            try:
                await ends_within(task, seconds(timeout))
            finally:
                if not task.done():
                    task.cancel()
                    self._give_up_all(receipts)
            if task.done():
                task.result()
            else:
                await ends_within(task, None)
            receipts += [
                one if isinstance(one, QwerqError) else UnconfirmedError(False)
                for one in messages[len(receipts) :]
            ]
        return [_result(receipt) for receipt in receipts]

    async def _hand_in(
        self,
        queue: PublishQueue,
        messages: Iterable[Outgoing | QwerqError],
        receipts: list[Receipt | QwerqError],
    ) -> None:
        """Hands the messages in, and waits until the result of each is there."""
        for message in messages:
            if isinstance(message, QwerqError):
                receipts.append(message)
                continue
            try:
                receipts.append(await self._submit(queue, *message))
            except ClosedError as error:
                if not receipts:
                    raise
                receipts.append(_known(error))
            except (QwerqError, TypeError) as error:
                # Others may be under way, and the caller needs to know what became of them.
                receipts.append(_known(error))
        for receipt in receipts:
            if isinstance(receipt, Receipt) and receipt.result is None:
                await receipt.outcome()

    async def publish_atomic(
        self, queue: str, contract: bytes, messages: Iterable[Outgoing | QwerqError]
    ) -> list[Published]:
        """Implements `Queue.publish_atomic`."""
        line = self._queue(queue, contract)
        receipts: list[Receipt] = []
        size = 0
        try:
            for one in messages:
                if isinstance(one, QwerqError):
                    raise copy_to_raise(one)
                receipts.append(self._receipt(line, *one))
                size += len(receipts[-1].item)
            if not receipts:
                return []
            if size > self._connection.frame_room:
                raise too_large(size, self._connection.frame_room)
            # The first receipt carries the window cost of the whole batch.
            for receipt in receipts:
                receipt.messages = receipt.cost = 0
                receipt.group = receipts
            receipts[0].messages = min(len(receipts), self._window.messages_max)
            receipts[0].cost = self._window.cost(size)
            await self._window.take(receipts[0].messages, receipts[0].cost)
        except BaseException as error:
            for receipt in receipts:
                self._forgo(receipt, error)
            raise
        line.push_atomic(receipts)
        self._work.list(line)
        self._connection.wake_to_publish()
        try:
            results = [await receipt.outcome() for receipt in receipts]
        except asyncio.CancelledError:
            self._give_up(receipts[0])
            raise
        errors = [result for result in results if isinstance(result, QwerqError)]
        if errors:
            cause = next((error for error in errors if error.code != "atomic-refused"), errors[0])
            raise copy_to_raise(cause)
        return [result for result in results if isinstance(result, Published)]

    def _receipt(
        self,
        queue: PublishQueue,
        payload: bytes,
        options: PublishOptions,
        is_resent: bool = False,
    ) -> Receipt:
        """Runs the hooks, validates and encodes a message, and returns its receipt.

        `is_resent` asks for a retry key on a single broker too. In a cluster, all messages get one.
        """
        if not self._hooks:
            return self._written(queue, payload, options, is_resent)
        around = _Around(self._hooks, queue.name)
        try:
            receipt = self._written(queue, payload, around.added(options), is_resent)
        except BaseException as error:
            around.failed(error)
            raise
        receipt.when_resolved(around.done)
        return receipt

    def _written(
        self, queue: PublishQueue, payload: bytes, options: PublishOptions, is_resent: bool
    ) -> Receipt:
        connection = self._connection
        if connection.closed is not None:
            raise copy_to_raise(connection.closed)
        needs_key = is_resent or connection.is_cluster
        if needs_key and not (options and options.get("idempotency_key")):
            # In a cluster, a borrow has keys that are not counted yet.
            if connection.is_cluster and (session := connection.session) is not None:
                session.take_back()
            number, key = self._work.retry_keys.take_encoded()
        else:
            number, key = 0, None
        try:
            item = encode_item(payload, options, key)
            # The frame's overhead has room for the retry key and its two bytes of framing.
            room = connection.frame_room
            if len(item) > room and (key is None or len(item) > room + len(key) + 2):
                raise too_large(len(item), room)
        except BaseException:
            if number:
                self._work.retry_keys.settle(number)
            raise
        return self._noted(queue, item, len(payload), options, number)

    def _noted(
        self, queue: PublishQueue, item: bytes, size: int, options: PublishOptions, retry: int
    ) -> Receipt:
        return Receipt(
            queue,
            item,
            retry > 0 or bool(options and options.get("idempotency_key")),
            retry,
            self._window.cost(size),
        )

    def _forgo(self, receipt: Receipt, error: BaseException) -> None:
        """Fails a message that was never queued."""
        self._settle_key(receipt)
        receipt.resolve(_known(error))

    def _settle_key(self, receipt: Receipt) -> None:
        """Retires the retry key of a message that will not be resent."""
        if receipt.retry:
            self._work.retry_keys.settle(receipt.retry)

    def _give_up_all(self, receipts: Iterable[Receipt | QwerqError]) -> None:
        for receipt in receipts:
            if isinstance(receipt, Receipt) and receipt.result is None:
                self._give_up(receipt)

    def _give_up(self, receipt: Receipt) -> None:
        """Abandons a publish, or its whole atomic batch. Unsent messages are withdrawn."""
        if receipt.result is not None:
            return
        entries = receipt.group or (receipt,)
        error = UnconfirmedError(receipt.state == SENT or receipt.maybe_stored)
        if receipt.state == WAITING:
            receipt.queue.forget(entries)
            self._window.give(
                sum(entry.messages for entry in entries), sum(entry.cost for entry in entries)
            )
            for entry in entries:
                self._settle_key(entry)
        for entry in entries:
            entry.is_unwanted = True
            entry.resolve(error)


class _Around:
    """The hooks around one message."""

    def __init__(self, hooks: Sequence[Hooks], queue: str) -> None:
        self._publishing = Publishing(queue)
        self._dones: list[Done] = []
        for hook in hooks:
            try:
                done = hook.publish(self._publishing)
            except BaseException as error:
                self.failed(error)
                raise
            if done is not None:
                self._dones.append(done)

    def added(self, options: PublishOptions) -> PublishOptions:
        """The message's options, with the headers of the hooks."""
        if not self._publishing.headers:
            return options
        return {
            **options,
            "headers": {**self._publishing.headers, **(options.get("headers") or {})},
        }

    def failed(self, error: BaseException) -> None:
        """Notifies the hooks of a failure before sending."""
        self.done(_known(error))

    def done(self, result: Result) -> None:
        """Tells the hooks, the innermost first."""
        while self._dones:
            try:
                self._dones.pop()(result)
            except Exception as error:
                warn(f"a hook failed after a publish to {self._publishing.queue}", error=error)


def _known(error: BaseException) -> QwerqError:
    """Returns the result of a publish that raised `error`, without a reference to its frames."""
    if isinstance(error, QwerqError):
        return copy_to_raise(error).with_traceback(None)
    if isinstance(error, asyncio.CancelledError):
        return UnconfirmedError(False)
    return invalid(str(error) or type(error).__name__)


def _result(receipt: Receipt | QwerqError) -> Result:
    result = receipt if isinstance(receipt, QwerqError) else receipt.result
    assert result is not None, "all have been waited for"
    return result


def all_of(results: Sequence[Result]) -> list[Published]:
    """Returns the confirmations, or raises `BatchError` if any message failed."""
    published = [result for result in results if isinstance(result, Published)]
    if len(published) < len(results):
        raise BatchError(results)
    return published


def with_places[M](
    messages: Iterable[M | tuple[M, PublishOptions]], shared: PublishOptions
) -> Iterator[tuple[M, PublishOptions] | QwerqError]:
    """Yields each message of a batch with its own options merged over the shared ones.

    A shared idempotency key would deduplicate the batch against itself, so messages after the first
    get their index appended (`import-42#1`). If that makes a key too long, or if they share an
    option that identifies one message, all messages are refused before any is sent.
    """
    if single := [name for name in ("delay_key", "unique_key", "id") if shared.get(name)]:
        messages = list(messages)
        if len(messages) > 1:
            error = invalid(
                f"`{single[0]}` identifies one message, so a batch cannot share it; set it for "
                "each message"
            )
            yield from [error] * len(messages)
            return
    key = shared.get("idempotency_key")
    if key:
        messages = list(messages)
        longest = len(utf8(key, "the idempotency key")) + (
            len(f"#{len(messages) - 1}") if len(messages) > 1 else 0
        )
        if longest > KEY_BYTES_MAX:
            error = invalid(
                f"the idempotency key has {longest} bytes including the last message's `#index` "
                f"suffix; use at most {KEY_BYTES_MAX}"
            )
            yield from [error] * len(messages)
            return
    for place, message in enumerate(messages):
        options = shared
        if key and place:
            options = cast(PublishOptions, {**shared, "idempotency_key": f"{key}#{place}"})
        one: Any = message
        if isinstance(one, tuple):
            body, own = cast(tuple[M, PublishOptions], one)
            yield body, cast(PublishOptions, {**options, **own})
        else:
            body = one
            yield body, options


def encode_all[M](
    messages: Iterable[M | tuple[M, PublishOptions]],
    shared: PublishOptions,
    encode: Callable[[M], bytes],
) -> list[Outgoing]:
    """Encodes a batch that is sent whole or not at all. An error names its message's position."""
    # A generator may reuse its message, so each is encoded before the next is read.
    items = with_places(messages, shared)
    outgoing: list[Outgoing] = []
    for index, item in enumerate(items):
        if isinstance(item, QwerqError):
            raise copy_to_raise(item)
        try:
            outgoing.append((encode(item[0]), item[1]))
        except (RefusedError, TypeError) as error:
            count = index + 1 + sum(1 for _ in items)
            if count > 1:
                _add_position(error, index, count)
            raise
    return outgoing


def _add_position(error: RefusedError | TypeError, index: int, count: int) -> None:
    position = f" (message {index + 1} of {count})"
    if isinstance(error, RefusedError):
        error.message += position
        error.details = {**error.details, "index": str(index)}
        error.args = (error.message,)
    else:
        error.args = (f"{error}{position}",)
