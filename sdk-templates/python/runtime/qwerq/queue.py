"""Queue handles, which publish and consume typed messages or raw bytes."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar, Unpack, cast
from uuid import UUID

from . import opcode
from .attempt import checked_handler
from .batches import Batching
from .codec import encode
from .contract import (
    AnyContract,
    BaseContract,
    Contract,
    decoder,
    encode_message,
    type_name,
)
from .controls import QueueCounts, control, inspect_queue
from .dead_letters import DeadLetter, DeadLetterFilter, Redriven, dead_letters, redrive, reporting
from .delivery import Message, Source, raw
from .delivery_decoder import decode_fetched, read_message
from .durations import Duration, milliseconds, seconds
from .errors import DecodeError, QwerqError, checked_count, copy_to_raise, invalid
from .flow_control import DELAY_KEY_BYTES_MAX, checked_text
from .handling import HandlerOptions, Handling
from .message_id import MessageId
from .named_queue import create_named
from .parts import Part, Parts
from .process_inline import runs_inline
from .publish import NO_OPTIONS, Published, PublishedParts, PublishOptions
from .publish_batch import Receipt
from .publisher import Outgoing, all_of, encode_all, with_places
from .report import warn_once
from .request import Request
from .results import Around, ResultWriter, returning
from .schedules import Schedule, ScheduleOptions, delete_schedule, list_schedules, upsert_schedule
from .shared_limit import SharedLimit, checked_weight, warn_if_ignored
from .status import Status, finished, status_of
from .stream_position import log_deliveries
from .subscription import (
    ConsumeOptions,
    StartAt,
    Subscription,
    SubscriptionOptions,
    checked,
    wire_start_at,
)
from .type_parameters import Body, Group, KeepsRecords, Records
from .unawaited import publishing, watched
from .wire import (
    CancelDelayed,
    Control,
    DelayedCancelled,
    Fetch,
    MessageStatus,
    MessageStatusResponse,
    PauseFor,
    Reads,
)
lazy from .client import Client

__all__ = [
    "BaseQueue",
    "BaseResultQueue",
    "BatchItem",
    "Queue",
    "ResultQueue",
    "payload_of",
    "result_writer",
]

T = TypeVar("T")
R = TypeVar("R")

type BatchItem[T] = T | tuple[T, PublishOptions]
"""A message, or a `(message, options)` pair whose options override those of the batch."""


def payload_of(message: Any) -> bytes:
    """Where there is no contract, messages are bytes."""
    if isinstance(message, bytes):
        return message
    if isinstance(message, (bytearray, memoryview)):
        return bytes(cast(bytes, message))
    raise TypeError(
        f"without a contract a message is bytes, not {type(message).__name__}; generated code has "
        "typed queues"
    )


class BaseQueue(Generic[T, Group, Body, Records]):  # noqa: UP046
    """A `Queue` with the further type parameters of a strict output.

    They are the names of its groups, the type of consumed messages, and whether it keeps records.
    Annotate a parameter with `BaseQueue[Order, Any, Any, Any]` to accept any queue of orders.
    """

    def __init__(self, client: Client, queue: str | AnyContract) -> None:
        """Internal; use `Client.queue`."""
        self._client = client
        self._encode: Callable[[T], bytes]
        if isinstance(queue, BaseContract):
            kind = queue.message
            self.name = queue.queue
            """The queue's name."""
            self.contract: AnyContract | None = queue
            """The generated contract, or None for a queue of raw bytes."""
            self._fingerprint = queue.fingerprint
            queue._declare()
            self._encode = lambda message: encode_message(kind, cast(Any, message))
            self._message_type = type_name(kind)
        else:
            self.name, self.contract, self._fingerprint = queue, None, b""
            self._encode = payload_of
            self._message_type = "message"

    def named(self, name: str) -> Self:
        """Returns a handle with the same contract for the queue called `name`.

        This does not contact the broker; see `create_named`.
        """
        queue = name if self.contract is None else self.contract.named(name)
        return type(self)(self._client, queue)

    @watched
    async def create_named(self, name: str, *, groups: bool = True) -> None:
        """Creates queue `name` with the options, contract and groups of this queue on the broker.

        With `groups=False` it gets no groups. Schedules are not copied. It is safe to call this at
        every startup: an existing queue keeps its options and groups, and gets this queue's active
        contract version.

        Raises `RefusedError` if the queue exists with another mode (`queue-exists`), or if the
        version would break its contract (`schema-incompatible`).
        """
        await create_named(self._client.admin, self.name, name, groups=groups)

    @watched
    async def publish(
        self, message: T, *, timeout: Duration | None = None, **options: Unpack[PublishOptions]
    ) -> Published:
        """Publishes a message and waits until it is durable.

        Concurrent publishes are batched automatically. See `PublishOptions` for the options. By
        default there is no timeout, so the call waits while the client reconnects.

        Raises `RefusedError` if the message is invalid, `UnavailableError` if the broker cannot
        accept it now, `UnconfirmedError` if `timeout` expires, and `DisconnectedError` if the
        connection is lost and resending is unsafe. For the last two, check `maybe_stored`.

        Example::

            emails = client.queue("emails")
            published = await emails.publish(b"hello", idempotency_key="welcome-42", timeout=5)
            print(published.id)
        """
        with publishing():
            payload = self._encode(message)
            return await self._client._publisher.publish(
                self.name, self._fingerprint, payload, options or NO_OPTIONS, timeout
            )

    @watched
    async def submit(self, message: T, **options: Unpack[PublishOptions]) -> Receipt:
        """Starts a publish without waiting for its confirmation.

        Waits only while the publish window is full. After a lost connection, the message is resent
        for up to two minutes, and the broker stores it once.

        Awaiting the receipt is optional. A failure is logged, and unless the receipt raises it, it
        fails the attempt of the handler that submitted the message, or else `Client.close`.
        """
        return await self._client._publisher.submit(
            self.name, self._fingerprint, self._encode(message), options or NO_OPTIONS
        )

    @watched
    async def publish_all(
        self,
        messages: Iterable[BatchItem[T]],
        *,
        timeout: Duration | None = None,
        **options: Unpack[PublishOptions],
    ) -> list[Published]:
        """Publishes several messages and waits until all are durable.

        If some fail, the others are still stored, and this raises `BatchError` with the result of
        each message. `delay_key`, `unique_key` and `id` must be set for each message.
        """
        with publishing():
            outgoing = self._outgoing(messages, options)
            publisher = self._client._publisher
            return all_of(
                await publisher.publish_each(self.name, self._fingerprint, outgoing, timeout)
            )

    @watched
    async def publish_atomic(
        self, messages: Iterable[BatchItem[T]], **options: Unpack[PublishOptions]
    ) -> list[Published]:
        """Publishes several messages so that either all or none are stored.

        They must fit in one frame. Raises the error of the message that caused the refusal.
        """
        with publishing():
            return await self._client._publisher.publish_atomic(
                self.name, self._fingerprint, self._encode_all(messages, options)
            )

    @watched
    async def publish_parts[F](
        self,
        messages: Iterable[BatchItem[T]],
        queue: BaseQueue[F, Any, Any, Any],
        message: F,
        *,
        deadline: Duration,
        group: Group | None = None,
        accept_failures: bool = False,
        require_success: bool = True,
        timeout: Duration | None = None,
        **options: Unpack[PublishOptions],
    ) -> PublishedParts:
        """Publishes `messages` as parts, and a fan-in `message` to `queue` that waits for them.

        The fan-in message is delivered once `group` has acknowledged every part. If a part fails or
        misses the `deadline`, it is dead-lettered. With `accept_failures`, or its equivalent
        `require_success=False`, it is delivered then too.

        The options apply to the fan-in message and must include a `delay_key`, which identifies the
        set. An idempotency key also covers the parts. `timeout` applies separately to publishing
        the fan-in message and the parts.

        Raises `BatchError` if some parts are refused; the fan-in message keeps waiting for them.
        After any error or a crash, repeat the call with the same parts in the same order. The
        broker skips the parts that it already has. A part that has changed runs again, unless its
        idempotency key is known.

        Example::

            pages, books = client.queue("pages"), client.queue("books")
            await pages.publish_parts([b"1", b"2"], books, b"bind", deadline=600, delay_key="b-7")
        """
        with publishing():
            delay_key, key = options.get("delay_key"), options.get("idempotency_key")
            if not delay_key:
                raise invalid("a set of parts needs a `delay_key` as its name")
            if wrong := [
                name for name in ("delay", "deliver_at", "parts") if options.get(name) is not None
            ]:
                raise TypeError(f"`publish_parts` sets `{wrong[0]}` by itself; leave it out")
            # A part that cannot be written ends the call before a message waits for it.
            outgoing = self._encode_all(messages, NO_OPTIONS)
            options["delay"], options["parts"] = (
                deadline,
                Parts(len(outgoing), group or "", require_success and not accept_failures),
            )
            publisher = self._client._publisher
            waiting = await publisher.publish(
                queue.name, queue._fingerprint, queue._encode(message), options, timeout
            )
            if waiting.dead_lettered is not None:
                raise copy_to_raise(waiting.dead_lettered)
            named: list[Outgoing] = [
                (
                    payload,
                    {
                        "idempotency_key": f"{key}/{index}" if key else None,
                        **own,
                        "part": Part(delay_key, index, queue.name, waiting.id),
                    },
                )
                for index, (payload, own) in enumerate(outgoing)
            ]
            return PublishedParts(
                waiting,
                all_of(await publisher.publish_each(self.name, self._fingerprint, named, timeout)),
            )

    def _encode_all(
        self, messages: Iterable[BatchItem[T]], options: PublishOptions
    ) -> list[Outgoing]:
        def encode(message: T) -> bytes:
            try:
                return self._encode(message)
            except TypeError as error:
                raise invalid(str(error)) from None

        return encode_all(messages, options, encode)

    def _outgoing(
        self, messages: Iterable[BatchItem[T]], options: PublishOptions
    ) -> Iterator[Outgoing | QwerqError]:
        for one in with_places(messages, options):
            if isinstance(one, QwerqError):
                yield one
                continue
            message, own = one
            try:
                outgoing: Outgoing | QwerqError = (self._encode(message), own)
            except (QwerqError, TypeError) as error:
                outgoing = error if isinstance(error, QwerqError) else invalid(str(error))
            yield outgoing

    @watched
    async def cancel(self, delay_key: str) -> bool:
        """Cancels the delayed message that has `delay_key`.

        Returns True if it was removed, and False if it does not exist or is already due. First
        waits for this client's earlier publishes to the queue.

        After `DisconnectedError` the outcome is unknown, so cancel again. False can then mean that
        the first request succeeded.
        """
        if not checked_text(delay_key, "the delay key", DELAY_KEY_BYTES_MAX):
            raise invalid(
                "the delay key is empty; give the key that the message was published with"
            )
        return await self._cancel(CancelDelayed(self.name, delay_key=delay_key))

    @watched
    async def cancel_by_id(self, id: MessageId | UUID | str) -> bool:
        """Like `cancel`, but by message ID. This is slower, because the broker must search."""
        return await self._cancel(CancelDelayed(self.name, id=MessageId.of(id)))

    async def _cancel(self, cancel: CancelDelayed) -> bool:
        # The order of the frames is not enough: a publish is sent again after `overloaded` and
        # after a lost connection.
        await self._client._publisher.answered(self.name)
        # It does not repeat: a second request would answer False for a message that the first one
        # has removed.
        cancelled = await self._client.admin.ask(
            opcode.CANCEL_DELAYED,
            cancel,
            opcode.DELAYED_CANCELLED,
            DelayedCancelled,
        )
        return cancelled.removed

    @watched
    async def status(
        self, id: MessageId | UUID | str, *, group: Group | None = None
    ) -> Status[object]:
        """Returns the status of the newest message with this ID.

        `group` defaults to the queue's only group, or else to `default`. A finished message is
        known only while the queue keeps its record (`keep_finished`).
        """
        return await self._status(MessageStatus(self.name, MessageId.of(id), group or ""))

    @watched
    async def wait(
        self: BaseQueue[T, Group, Body, KeepsRecords],
        id: MessageId | UUID | str,
        timeout: Duration,
        *,
        group: Group | None = None,
    ) -> object:
        """Waits until the message is acknowledged, and returns its result or None.

        The wait survives reconnects. A timeout or cancellation does not affect the message.

        Raises `UnavailableError` (`timeout`) or `RefusedError` (`message-failed` with the dead
        letter's error, `message-not-found` or `records-off`).
        """
        question = MessageStatus(self.name, MessageId.of(id), group or "", waits=True)
        with self._client._waiting_for(self.name) as deadlock:
            return await finished(
                MessageId.of(id),
                seconds(timeout),
                lambda: self._status(question),
                # The program may have chosen the id, and not awaited the publish.
                lambda: self._client._publisher.answered(self.name),
                deadlock,
            )

    async def _status(self, question: MessageStatus) -> Status[Any]:
        question.contract, question.descriptors = self._fingerprint, self._descriptors()
        answer = await self._client.admin.ask(
            opcode.MESSAGE_STATUS,
            question,
            opcode.MESSAGE_STATUS_RESPONSE,
            MessageStatusResponse,
            repeats=True,
        )
        if answer.warning:
            warn_once(answer.warning, queue=self.name)
        return status_of(answer, self._decode_result)

    def _decode_result(self, result: bytes) -> Any:
        kind = _result_type(self.contract)
        if kind is None:
            return result
        try:
            return decoder(kind)(result)
        except Exception as error:
            raise DecodeError(f"the result (queue {self.name})", type_name(kind), error) from error

    def consume(
        self, *, group: Group | None = None, **options: Unpack[SubscriptionOptions]
    ) -> Subscription[Body]:
        """Opens a subscription to iterate with `async for`.

        Settle each message yourself. Subscription errors are raised during iteration. See
        `ConsumeOptions` for the options.

        Leaving the loop ends the subscription. Messages already yielded can still be settled, and
        prefetched ones are released without using up an attempt.

        Example::

            async for message in client.queue("emails").consume(group="mailer"):
                print(message.body)
                message.ack()
        """
        return self._subscribe({**options, "group": group}, adaptive=False)

    def _subscribe(
        self,
        options: ConsumeOptions,
        *,
        adaptive: bool,
        has_handler: bool = False,
        returns_results: bool = False,
        shared_limit: tuple[int, int, int] = (0, 0, 0),
        batching: Batching | None = None,
    ) -> Subscription[Body]:
        options = self._with_reads(options)
        number = self._client._next_number()
        source = self._source(options.get("reads"))
        return Subscription(
            self._client._connection,
            number,
            source,
            self._fingerprint,
            options,
            adaptive=adaptive,
            has_handler=has_handler,
            returns_results=returns_results,
            shared_limit=shared_limit,
            batching=batching,
            descriptors=self._descriptors(),
        )

    def handle(
        self,
        handler: Callable[[Message[Body]], Any],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Handling:
        """Starts calling `handler` for each message in the background.

        Messages are settled as described in `Worker.handler`. Use the returned `Handling` to stop.
        """
        return self._handle(handler, group, options, None, timeout)

    def handle_batches(
        self,
        handler: Callable[[list[Message[Body]]], Any],
        *,
        size: int = 100,
        wait: Duration = 1.0,
        key_runs: bool = False,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Handling:
        """Like `handle`, but passes lists of up to `size` messages.

        A partial batch is handled once `wait` has passed since its first message. See
        `Worker.batch_handler` for `key_runs`.
        """
        if size < 1:
            raise invalid(f"a batch cannot have {size} messages")
        options.setdefault("prefetch", min(65_536, 2 * size * (options.get("concurrency") or 1)))
        batching = Batching(size, seconds(wait), key_runs)
        return self._handle(handler, group, options, batching, timeout)

    def handle_dead_letters(
        self,
        handler: Callable[[DeadLetter[T]], Any],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        concurrency: int = 1,
        start_at: StartAt | None = None,
    ) -> Handling:
        """Starts calling `handler` for each dead letter of `group` in the background.

        See `Worker.dead_letter_handler`. `start_at` applies if the group does not exist yet.
        """
        checked_handler(handler)
        time_limit = _time_limit(timeout)
        source = Source(self.name)
        source.dead_letter_handler = getattr(handler, "__qualname__", type(handler).__name__)
        subscription: Subscription[bytes] = Subscription(
            self._client._connection,
            self._client._next_number(),
            source,
            self._fingerprint,
            {"group": group, "concurrency": concurrency, "start_at": start_at},
            adaptive=True,
            dead_letters=True,
            descriptors=self._descriptors(),
        )
        return Handling(
            self._client._connection,
            subscription,
            handler,
            (),  # Hooks would count a dead letter as another attempt of its job.
            concurrency,
            timeout=time_limit,
            around=partial(reporting, source=self._source(None)),
        )

    def _handle(
        self,
        handler: Callable[[Any], Any],
        group: str | None,
        options: HandlerOptions,
        batching: Batching | None,
        timeout: Duration | None,
        results: ResultWriter | None = None,
    ) -> Handling:
        checked_handler(handler)
        time_limit = _time_limit(timeout)
        weight = checked_weight(options.pop("weight", None))

        limit, pool = options.pop("limit", None), options.pop("pool", None)
        message_type = None if self.contract is None else self.contract.message
        pooled = initializer = None
        if pool is not None and runs_inline(self._client._connection.work.under_test, self.name):
            initializer = pool._inline_initializer
        elif pool is not None:
            pooled = pool._bind(self._client, handler, message_type)
        consuming = checked(cast(ConsumeOptions, {**options, "group": group}))
        shared_limit = 0, 0, 0
        if limit is not None:
            if not isinstance(limit, SharedLimit):
                raise TypeError(f"`limit` must be a SharedLimit, not {type(limit).__name__}")
            # The broker counts messages, so it cannot apply the limit to batches.
            slots = limit.size if batching is None else 0
            shared_limit = limit._id, slots, weight
            consuming["concurrency"] = min(options.get("concurrency") or slots or 1, limit.size)
        warn_if_ignored(self.name, limit, options.get("concurrency") or 0, weight)

        around: Around | None = None
        if results is not None:
            around = partial(returning, writer=results)
        elif batching is None and (kind := _result_type(self.contract)) is not None:
            around = partial(returning, writer=result_writer(self.contract), only=kind)
        subscription = self._subscribe(
            consuming,
            adaptive=batching is None and options.get("prefetch") is None,
            has_handler=True,
            returns_results=results is not None,
            shared_limit=shared_limit,
            batching=batching,
        )
        return Handling(
            self._client._connection,
            subscription,
            handler,
            self._client._hooks,
            consuming.get("concurrency") or 1,
            batching,
            time_limit,
            around,
            limit,
            pooled,
            weight or 1,
            initializer,
        )

    @watched
    async def fetch(
        self,
        limit: int = 1,
        *,
        wait: Duration = 0,
        group: Group | None = None,
        visibility_timeout: Duration | None = None,
        detached: bool = False,
        start_at: StartAt | None = None,
        reads: Sequence[str] | None = None,
    ) -> list[Message[Body]]:
        """Pulls up to `limit` messages, waiting up to `wait` for the first.

        Returns an empty list if there are none. Settle each message yourself.

        With `detached`, the leases outlive this connection and are not renewed. Until they expire,
        any client can settle them by ID; see `Client.ack_leases`.
        """
        reads = reads if reads is not None or self.contract is None else self.contract.reads
        message = Fetch(
            queue=self.name,
            group=group or "",
            max=checked_count(limit, "the limit of a fetch"),
            wait_ms=milliseconds(wait),
            visibility_timeout_ms=milliseconds(visibility_timeout or 0),
            detached=detached,
            start_at=wire_start_at(start_at),
            contract=self._fingerprint,
            reads=None if reads is None else Reads(list(reads)),
            descriptors=self._descriptors(),
            claims=True,
        )
        request = Request(opcode.FETCH, encode(message), opcode.FETCHED, may_wait=True)
        payload, session = await self._client._connection.request(request)
        source = self._source(reads)
        messages: list[Message[Body]] = []
        for at, end in decode_fetched(payload).messages:
            fetched: Message[Body] = Message(source)
            read_message(fetched, payload, at, end)
            messages.append(fetched)
        log_deliveries(messages)
        if messages and messages[0]._lease_id:
            ids = [fetched._lease_id for fetched in messages]
            for fetched, lease in zip(
                messages, session.leases.hold(ids, request, messages[0]._lease_ms / 1000, detached)
            ):
                fetched._lease = lease
                session.leases.take(lease)
        return messages

    def dead_letters(self, **chosen: Unpack[DeadLetterFilter]) -> AsyncIterator[DeadLetter[T]]:
        """Iterates over the matching dead letters, oldest first. See `DeadLetterFilter`.

        Example::

            async for letter in client.queue("emails").dead_letters(group="mailer"):
                print(letter.id, letter.error)
        """
        return dead_letters(
            self._client.admin, self._source(None), chosen, self._fingerprint, self._descriptors()
        )

    @watched
    async def redrive(self, **chosen: Unpack[DeadLetterFilter]) -> Redriven:
        """Requeues matching dead letters for their original groups and resets their attempts."""
        return await redrive(self._client.admin, self.name, chosen)

    @watched
    async def pause(
        self,
        *,
        group: Group | None = None,
        lane: str | None = None,
        duration: Duration | None = None,
    ) -> None:
        """Stops deliveries from the queue, or from one group or lane, until `resume`.

        With `duration`, the pause ends by itself. Publishes and running handlers continue.
        """
        pause = PauseFor(None if duration is None else milliseconds(duration))
        await control(self._client.admin, Control(self.name, group or "", lane, pause=pause))

    @watched
    async def resume(self, *, group: Group | None = None, lane: str | None = None) -> None:
        """Ends the pause that has the same `group` and `lane`, if there is one."""
        await control(self._client.admin, Control(self.name, group or "", lane, resume=True))

    @watched
    async def counts(self) -> QueueCounts:
        """Returns the number of messages in each state, and whether the queue is paused."""
        counts, _ = await inspect_queue(self._client.admin, self.name)
        return counts

    @watched
    async def upsert_schedule(
        self, name: str, body: T, **options: Unpack[ScheduleOptions]
    ) -> Schedule[T]:
        """Creates or replaces a schedule that publishes `body`. See `ScheduleOptions`.

        A pause is kept, and so is the next run unless the times change, so it is safe to call this
        at every startup. Omitted options return to their defaults, and `apply --prune` keeps the
        schedule.

        Example::

            await client.queue("reports").upsert_schedule("acme", b"acme", cron="0 3 * * *")
        """
        payload = self._encode(body)
        contract = (self._fingerprint, self._descriptors())
        return await upsert_schedule(
            self._client.admin, self.name, name, body, payload, options, contract
        )

    @watched
    async def schedules(self) -> list[Schedule[T]]:
        """Returns the queue's schedules, ordered by name. This takes one request for each."""
        return await list_schedules(self._client.admin, self._source(None), self._fingerprint)

    @watched
    async def delete_schedule(self, name: str) -> bool:
        """Deletes a schedule, and returns whether it existed."""
        return await delete_schedule(self._client.admin, self.name, name)

    def _with_reads(self, options: ConsumeOptions) -> ConsumeOptions:
        if self.contract is not None and self.contract.reads is not None:
            options.setdefault("reads", self.contract.reads)
        return options

    def _descriptors(self) -> bytes:
        return b"" if self.contract is None else self.contract._descriptors()

    def _source(self, reads: Sequence[str] | None) -> Source:
        decode = raw if self.contract is None else decoder(self.contract.message, reads)
        return Source(self.name, decode, self._message_type)

    def __repr__(self) -> str:
        return f"<Queue {self.name!r} of {self._message_type}>"


class Queue[T](BaseQueue[T, str, T, KeepsRecords]):
    """A handle for publishing and consuming messages of type `T`. See `Client.queue`."""

    # `Client.queue` returns this type only for a `Contract` or a name.
    contract: Contract[Any] | None  # pyright: ignore[reportIncompatibleVariableOverride]


class BaseResultQueue(BaseQueue[T, Group, Body, Records], Generic[T, R, Group, Body, Records]):  # noqa: UP046
    """A `ResultQueue` with the further type parameters of a strict output."""

    if TYPE_CHECKING:

        async def status(
            self, id: MessageId | UUID | str, *, group: Group | None = None
        ) -> Status[R]:
            """Like `Queue.status`, with a typed result."""
            ...

        async def wait(
            self: BaseResultQueue[T, R, Group, Body, KeepsRecords],
            id: MessageId | UUID | str,
            timeout: Duration,
            *,
            group: Group | None = None,
        ) -> R | None:
            """Like `Queue.wait`, with a typed result."""
            ...

    def process(
        self,
        handler: Callable[[Message[Body]], R | Awaitable[R | None] | None],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Handling:
        """Like `handle`, but any return value must be the result; see `Worker.process`."""
        return self._handle(handler, group, options, None, timeout, result_writer(self.contract))


class ResultQueue[T, R](BaseResultQueue[T, R, str, T, KeepsRecords], Queue[T]):
    """A queue whose handlers return results of type `R`. Without a contract they are bytes."""


def _time_limit(timeout: Duration | None) -> float | None:
    time_limit = None if timeout is None else seconds(timeout)
    if time_limit == 0:
        raise invalid("the timeout of a handler cannot be 0; None sets no limit")
    return time_limit


def _result_type(contract: AnyContract | None) -> type[Any] | None:
    return getattr(contract, "result", None)


def result_writer(contract: AnyContract | None) -> ResultWriter:
    """How the results of a queue are written. Raises TypeError if its contract has none."""
    if contract is None:
        return ResultWriter(payload_of)
    kind = _result_type(contract)
    if kind is None:
        raise TypeError(
            f"the contract of queue {contract.queue} has no result; use `handler`, or give it one "
            "and run `qwer-q gen` again"
        )
    return ResultWriter(
        partial(encode_message, kind, expects="the contract's result is"), contract.fingerprint
    )
