"""An in-memory fake broker for tests."""

import asyncio
import os
from asyncio import Future
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from time import time
from types import TracebackType
from typing import Any

from . import opcode, wire
from .attempt import awaited
from .backoff import Reconnect
from .client import Client
from .codec import decode, encode
from .codes import NUMBERS
from .connect import Link
from .django_connections import SharedConnections, shared_connections
from .errors import RefusedError
from .failure import handler_error
from .flow_control import PRIORITY_DEFAULT
from .frame import FRAME_BYTES_DEFAULT, Frame, FrameDecoder, encode_frame
from .hooks import Hooks
from .lease import LeaseAction
from .message_id import MessageId
from .progress import Progress
from .session import Agreed
from .settlement import Outcome, outcome_of
from .stand_in_drain import DRAIN_LIMIT, Drain, running
from .stand_in_management import Management
from .stand_in_messages import Kept, Messages, Sent
from .stand_in_options import DeclaredOptions
from .stand_in_outbox import OutboxRows
from .stand_in_runs import KeyRun
from .stand_in_state import UnderTest
from .value_rules import check_message, check_payload
from .varint import write
from .worker import Worker, client_in_test

__all__ = ["Sent", "StandIn", "current_stand_in", "make_current"]

current_stand_in: ContextVar[StandIn | None] = ContextVar("qwerq stand-in", default=None)
"""The fake broker of the enclosing `async with` block."""

_PREFETCH_DEFAULT = 32

_LEASE_MS = 2**48
"""Thousands of years, so that no lease expires when a test moves the clock."""


@dataclass(eq=False)
class _Consumer:
    """An open subscription."""

    transport: _Transport
    request: wire.Consume
    held: int = 0
    """The number of unsettled messages that a drain has delivered to it."""
    runs: dict[str, KeyRun] = field(default_factory=dict[str, KeyRun])
    """The newest run of each ordering key."""

    @property
    def group(self) -> str:
        return self.request.group or "default"

    @property
    def has_room(self) -> bool:
        request = self.request
        return self.held < (
            # The weight adds the messages for the handler's consecutive turns.
            max(request.concurrency, 1) + max(request.weight, 1) - 1
            if request.adaptive
            else request.prefetch or _PREFETCH_DEFAULT
        )

    def run_of(self, kept: Kept) -> KeyRun:
        """Returns the open run of a message's key, or begins one that ends with the next batch."""
        run = self.runs.get(kept.sent.ordering_key)
        if run is None or not run.is_open:
            size = self.request.batch_size
            run = KeyRun(1 if kept.is_isolated else size - self.held % size)
            self.runs[kept.sent.ordering_key] = run
        return run

    def send(self, deliveries: Sequence[bytes]) -> None:
        """Sends encoded deliveries in one frame. A frame without any ends the wait of a batch."""
        messages = b"".join(_field(2, delivered) for delivered in deliveries)
        subscription = b"\x08" + write(self.request.subscription)
        self.transport.say(opcode.MESSAGE, None, subscription + messages)


@dataclass
class _Lent:
    """A delivery."""

    outcome: Future[Outcome]
    kept: Kept | None
    """Its message, if that was published."""
    reports: list[Progress]
    is_last_attempt: bool = False
    """Whether a failure ends the message."""
    consumer: _Consumer | None = None
    """Its consumer, if a drain has delivered it."""
    run: KeyRun | None = None
    follows: int | None = None
    """The sequence number of the previous message in its key run."""
    awaits_batch: bool = False
    """Whether its batch may still be waiting for more messages."""


@dataclass
class _OpenCall:
    """A call that a responder has not answered yet."""

    responder: _Transport
    response: Future[wire.CallResponse | None]
    """None if the responder has disconnected."""


class StandIn:
    """An in-memory fake broker that records publishes and delivers messages on request.

    Inside `async with`, its `client` is connected to it, and so is `worker.client` of any worker
    that is not running.

    Example::

        async with testing.StandIn() as broker:
            await broker.client.queue("emails").publish(b"hello")
            assert broker.published[0].payload == b"hello"
    """

    client: Client

    def __init__(
        self,
        services: Mapping[str, Callable[[bytes], Any]] | None = None,
        *,
        hooks: Sequence[Hooks] = (),
        config: str | os.PathLike[str] | None = None,
        inline_pools: bool | None = None,
    ) -> None:
        """Creates the fake broker.

        `services` maps queue names to functions that take a request payload and return the reply
        payload. Other calls fail with `no-responders`, except during `serving`. `hooks` are
        installed on the client.

        `config` is the path of a qwerq.toml whose `max_deliveries`, `on_failure`, `delay` and
        `unique_until` apply.
        To read it, this runs `qwer-q` from the PATH, or the program in `QWERQ_BINARY`, and raises
        `RuntimeError` if that fails.

        `inline_pools=True` runs handlers that have a `ProcessPool` in the test's process, where
        its mocks apply. `False` runs them in child processes. So does the default, with a warning.
        """
        self._under_test = UnderTest(inline_pools)
        self._hooks = hooks
        self.published: list[Sent] = []
        """The published messages, in order, including those that repeat an idempotency key."""
        self._messages = Messages(DeclaredOptions(config))
        self._management = Management(self._messages)
        self._drain: Drain | None = None
        self._services = dict(services or {})
        self._calls: dict[bytes, _OpenCall] = {}
        self._serving_blocks = 0
        self._consumers: list[_Consumer] = []
        self._lent: dict[bytes, _Lent] = {}
        self._deliveries = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._waiting: dict[str, list[bytes]] = {}
        self._refused: dict[str, wire.Error] = {}

    async def __aenter__(self) -> StandIn:
        connections = await SharedConnections.of_test()
        self._transport = _Transport(self._hear, self._disconnected)
        self.client = self._connect(self._hooks, self._transport)
        self._outer = current_stand_in.get(), shared_connections.get()
        make_current(self, connections)
        return self

    def _connect(self, hooks: Sequence[Hooks], transport: _Transport | None = None) -> Client:
        client = Client("stand-in", {"reconnect": Reconnect(attempts=0), "hooks": hooks})
        client._connection.work.under_test = self._under_test
        link = Link()
        link.transport = transport or _Transport(self._hear, self._disconnected)
        link.address = "stand-in"
        link.agreed = Agreed(
            FRAME_BYTES_DEFAULT,
            float("inf"),
            float("inf"),
            # Without heartbeats, a test can move the clock freely.
            float("inf"),
            float("inf"),
            "stand-in",
            "",
            False,
        )
        client._connection.take_over(link)
        return client

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        make_current(*self._outer)
        await self.client.close()

    @property
    def delayed(self) -> list[Sent]:
        """The pending delayed messages, in publish order.

        Time does not advance, so a message becomes due only through its parts or `make_due`.
        """
        return self._messages.delayed

    async def drain(self, *workers: Worker, limit: int = DRAIN_LIMIT) -> None:
        """Runs all pending jobs, including those that handlers publish, until none is left.

        The workers run on this broker for the duration of the call, whatever their address.
        Retries run at once. Delayed, snoozed and paused messages stay, and so do those of queues
        without a consumer. A batch does not wait for its time limit, and has key runs if its
        handler asks for them.

        Raises `DrainError` if a job fails permanently, or after `limit` more deliveries than there
        were messages waiting. Retries count only with `retry-forever`.
        """
        # A worker whose task was just created has not started yet.
        await asyncio.sleep(0)
        if self._drain is not None:
            raise RuntimeError("another drain is in progress")

        async with AsyncExitStack() as stack:
            tasks = [
                await stack.enter_async_context(running(one, self._connect)) for one in workers
            ]
            groups = [(one.request.queue, one.group) for one in self._consumers]
            if not groups and not workers:
                raise RuntimeError("nothing consumes the messages; pass a worker to `drain`")

            backlog = sum(self._messages.backlog(*group) for group in dict.fromkeys(groups))
            self._drain = drain = Drain(backlog + limit)
            stack.callback(setattr, self, "_drain", None)
            self._dispatch()
            await asyncio.wait([drain.idle, *tasks], return_when=asyncio.FIRST_COMPLETED)
            has_stopped = any(task.done() for task in tasks)

        if has_stopped:
            raise RuntimeError("a worker has stopped during the drain")
        drain.check(self._messages.new_failures(), self._under_test.errors)

    @asynccontextmanager
    async def serving(self, *workers: Worker) -> AsyncGenerator[None]:
        """Runs the workers during the block, and passes calls to them and to `Service.serve`."""
        self._serving_blocks += 1
        try:
            async with AsyncExitStack() as stack:
                for worker in workers:
                    task = await stack.enter_async_context(running(worker, self._connect))
                    if task.done():
                        task.result()
                yield
        finally:
            self._serving_blocks -= 1

    def make_due(self, queue: str) -> int:
        """Makes the queue's delayed and snoozed messages due, and returns their number."""
        return self._messages.make_due(queue)

    @asynccontextmanager
    async def transaction(self) -> AsyncGenerator[Callable[[str, str], Awaitable[int]]]:
        """Yields a transaction to pass to an outbox in place of a database connection.

        Its messages are published when the block ends, unless that raises an exception.
        """
        rows = OutboxRows()
        try:
            yield rows.insert_async
        finally:
            publishes = rows.end()
        self._relay(publishes)

    def _relay(self, publishes: Sequence[wire.Publish]) -> None:
        results = [result for publish in publishes for result in self._publish(publish).results]
        self._dispatch()
        for result in results:
            if result.error is not None:
                raise RefusedError(result.error.name, result.error.message)

    def refuse(self, queue: str, code: str, message: str) -> None:
        """Makes publishing and subscribing to `queue` fail with this error."""
        self._refused[queue] = wire.Error(NUMBERS.get(code, 0), code, message)

    def allow(self, queue: str) -> None:
        """Undoes `refuse` for `queue`."""
        self._refused.pop(queue, None)

    async def deliver(
        self,
        queue: str,
        message: Any,
        *,
        attempt: int = 1,
        is_last_attempt: bool = False,
        headers: Mapping[str, str] | None = None,
        lane: str = "",
        priority: int = PRIORITY_DEFAULT,
        delay_key: str = "",
    ) -> Outcome:
        """Delivers a message or payload to the queue's consumer, and waits for the outcome.

        An entry of `published` is delivered with its original metadata, even if it is delayed. The
        outcome then updates its status and, for a part, its fan-in set.
        """
        if isinstance(message, Sent):
            kept = self._kept(queue, message.id)
            lent = self._lend(kept, is_last_attempt=False)
            attempt = max(attempt, kept.attempt)
            delivered = self._encode(lent, message, kept.headers(), attempt, is_last_attempt)
        else:
            check_message(message)
            payload = message if isinstance(message, bytes) else message.SerializeToString()
            sent = Sent(queue, payload, {}, "", "", None, lane, priority, delay_key)
            lent = self._lend(None, is_last_attempt=False)
            delivered = self._encode(lent, sent, headers or {}, attempt, is_last_attempt)
        self._waiting.setdefault(queue, []).append(delivered)
        self._send(queue)
        return await lent.outcome

    def _lend(self, kept: Kept | None, *, is_last_attempt: bool) -> _Lent:
        if kept is not None:
            kept.state = "in-flight"
            # The last exception keeps its handler's variables alive, such as a locked file.
            self._under_test.errors.pop((bytes(kept.sent.id), kept.error), None)
        return _Lent(asyncio.get_running_loop().create_future(), kept, [], is_last_attempt)

    def _encode(
        self, lent: _Lent, sent: Sent, headers: Mapping[str, str], attempt: int, is_last: bool
    ) -> bytes:
        """Registers a lease, and returns the encoded delivery."""
        lease = os.urandom(24)
        seq = self._deliveries if lent.kept is None else lent.kept.seq
        self._lent[lease] = lent
        self._deliveries += 1
        return b"".join(
            (
                _field(1, lease)
                + b"\x10"
                + write(seq)
                + b"\x18"
                + write(attempt)
                + b"\x28"
                + write(_LEASE_MS),
                _field(6, sent.id) + b"\x38" + write(int(time() * 1000)),
                *(_field(9, encode(wire.Header(name, value))) for name, value in headers.items()),
                _field(10, b"" if lent.consumer is None else sent.ordering_key.encode()),
                _field(11, sent.lane.encode())
                + b"\x60"
                + write(sent.priority)
                + _field(13, sent.delay_key.encode()),
                _field(15, sent.payload),
                write(16 << 3) + write(is_last),
                b"" if lent.follows is None else write(18 << 3) + write(lent.follows),
            )
        )

    def progress(self, sent: Sent, percent: int, text: str = "") -> None:
        """Simulates another service reporting progress on a published message."""
        kept = self._kept(sent.queue, sent.id)
        kept.state, kept.progress = "in-flight", Progress(percent, text)

    def ack(self, sent: Sent, result: Any = None) -> None:
        """Simulates another service acknowledging a published message.

        `result` is a protobuf message, bytes or None.
        """
        payload = (
            result if result is None or isinstance(result, bytes) else result.SerializeToString()
        )
        self._kept(sent.queue, sent.id).settle(Outcome("acked", result=payload))

    def reject(self, sent: Sent, reason: str) -> None:
        """Simulates another service rejecting a published message."""
        kept = self._kept(sent.queue, sent.id)
        kept.settle(Outcome("rejected", reason))
        kept.is_reported = True

    def _kept(self, queue: str, id: MessageId) -> Kept:
        kept = self._messages.find(queue, id)
        if kept is None:
            raise ValueError(
                f"queue {queue} has no message {id}: it was published elsewhere, replaced or "
                "cancelled"
            )
        return kept

    def _send(self, queue: str) -> None:
        """Sends the messages of `deliver` to the queue's newest consumer."""
        consumers = [one for one in self._consumers if one.request.queue == queue]
        if consumers and queue in self._waiting:
            consumers[-1].send(self._waiting.pop(queue))

    def _dispatch(self) -> None:
        """During a drain, fills every consumer, and ends the drain if nothing is in flight."""
        drain = self._drain
        if drain is None or drain.idle.done():
            return
        self._messages.report_dead_letters()
        for consumer in self._consumers:
            deliveries: list[bytes] = []
            while consumer.request.role == wire.ROLE_CONSUME and consumer.has_room:
                kept = self._next_for(consumer, drain)
                if kept is None:
                    break
                deliveries.append(self._lend_to(consumer, kept))
            if deliveries:
                consumer.send(deliveries)
        # Messages that a handler has submitted follow its ack, in the same write.
        drain.idle.get_loop().call_soon(self._end_if_idle, drain)

    def _next_for(self, consumer: _Consumer, drain: Drain) -> Kept | None:
        """Returns the consumer's next message. A key run counts as one delivery of the drain."""
        queue, group = consumer.request.queue, consumer.group
        open_keys = {key for key, run in consumer.runs.items() if run.is_open}
        if (kept := self._messages.next_in_run(queue, group, open_keys)) is not None:
            return kept
        kept = self._messages.next_ready(queue, group)
        if kept is None:
            return None
        is_limited = self._messages.options.get(queue, "on_failure") != "retry-forever"
        return kept if (is_limited and kept.state == "retrying") or drain.admits(kept) else None

    def _lend_to(self, consumer: _Consumer, kept: Kept) -> bytes:
        """Leases a message during a drain, and returns the encoded delivery."""
        request = consumer.request
        is_last = self._messages.options.is_last_attempt(
            request.queue, consumer.group, kept.attempt
        )
        lent = self._lend(kept, is_last_attempt=is_last)
        lent.consumer = consumer
        lent.awaits_batch = request.batch_size > 0
        if lent.awaits_batch and request.key_runs and kept.sent.ordering_key:
            lent.run = consumer.run_of(kept)
            lent.follows = lent.run.add(kept)
        consumer.held += 1
        return self._encode(lent, kept.sent, kept.headers(), kept.attempt, is_last)

    def _end_if_idle(self, drain: Drain) -> None:
        if drain.idle.done():
            return
        if any(consumer.held for consumer in self._consumers):
            self._start_batches()
        else:
            drain.idle.set_result(None)

    def _start_batches(self) -> None:
        """Ends the wait of partial batches once no other handler can add to them."""
        if any(lent.consumer is not None and not lent.awaits_batch for lent in self._lent.values()):
            return
        for lent in self._lent.values():
            lent.awaits_batch = False
        for consumer in self._consumers:
            if consumer.held:
                consumer.send(())

    def _disconnected(self, transport: _Transport) -> None:
        self._consumers = [one for one in self._consumers if one.transport is not transport]
        for lease, lent in list(self._lent.items()):
            if lent.consumer is not None and lent.consumer.transport is transport:
                self._end_lease(lease, LeaseAction(opcode.RELEASE))
        for call_id, call in list(self._calls.items()):
            if call.responder is transport:
                self._end_call(call_id, None)
        self._dispatch()

    def _hear(self, transport: _Transport, frame: Frame) -> None:
        try:
            self._answer(transport, frame)
        except RefusedError as error:
            transport.say(opcode.ERROR, frame.request_id, encode(_refusal(error)))
        self._dispatch()

    def _answer(self, transport: _Transport, frame: Frame) -> None:
        id = frame.request_id
        if frame.opcode == opcode.PUBLISH:
            transport.say(
                opcode.PUBLISH_ACK, id, encode(self._publish(decode(wire.Publish, frame.payload)))
            )
        elif frame.opcode == opcode.CANCEL_DELAYED:
            cancel = decode(wire.CancelDelayed, frame.payload)
            removed = self._messages.remove(cancel.queue, cancel.delay_key, cancel.id)
            transport.say(opcode.DELAYED_CANCELLED, id, encode(wire.DelayedCancelled(removed)))
        elif frame.opcode == opcode.MESSAGE_STATUS:
            status = self._messages.status(decode(wire.MessageStatus, frame.payload))
            transport.say(opcode.MESSAGE_STATUS_RESPONSE, id, encode(status))
        elif frame.opcode == opcode.PROGRESS:
            self._progress(decode(wire.Progress, frame.payload))
        elif frame.opcode == opcode.CONSUME:
            consume = decode(wire.Consume, frame.payload)
            if consume.queue in self._refused:
                transport.say(opcode.ERROR, id, encode(self._refused[consume.queue]))
                return
            self._consumers.append(_Consumer(transport, consume))
            ack = wire.ConsumeAck(consume.subscription, consume.group or "default", True, 3_600_000)
            if consume.role == wire.ROLE_DEAD_LETTERS:
                ack.on_failure = self._messages.options.get(consume.queue, "on_failure") or "dlq"
                consume.queue = self._messages.add_dead_letter_handler(consume.queue, ack.group)
                consume.role = wire.ROLE_CONSUME
            transport.say(opcode.CONSUME_ACK, id, encode(ack))
            self._send(consume.queue)
        elif frame.opcode in (
            opcode.ACK,
            opcode.NACK,
            opcode.REJECT,
            opcode.RELEASE,
            opcode.EXTEND_VISIBILITY,
        ):
            self._settle(transport, frame)
        elif frame.opcode == opcode.UNSUBSCRIBE:
            number = decode(wire.Unsubscribe, frame.payload).subscription
            self._consumers = [
                one
                for one in self._consumers
                if one.transport is not transport or one.request.subscription != number
            ]
            transport.say(opcode.SUBSCRIPTION_ENDED, id, encode(wire.SubscriptionEnded(number)))
        elif frame.opcode == opcode.CALL:
            task = asyncio.ensure_future(
                self._call(transport, id, decode(wire.Call, frame.payload))
            )
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        elif frame.opcode == opcode.CALL_RESPONSE:
            response = decode(wire.CallResponse, frame.payload)
            self._end_call(response.call_id, response)
        elif frame.opcode in self._management.handlers:
            reply, body = self._management.handlers[frame.opcode](frame.payload)
            transport.say(reply, id, encode(body))
        elif id is not None:
            text = f"the stand-in broker does not support {opcode.name_of(frame.opcode)}"
            raise RefusedError("unsupported", text)

    def _publish(self, publish: wire.Publish) -> wire.PublishAck:
        ack = wire.PublishAck(durability=1)
        recorded = len(self.published)
        roll_back = self._messages.savepoint(publish.queue) if publish.atomic else None
        for item in publish.items:
            if publish.queue in self._refused:
                ack.results.append(wire.PublishResult(error=self._refused[publish.queue]))
                continue
            try:
                check_payload(publish.queue, item.payload)
                result, sent = self._messages.add(publish.queue, item)
            except RefusedError as error:
                result, sent = wire.PublishResult(error=_refusal(error)), None
            ack.results.append(result)
            if sent is not None:
                self.published.append(sent)

        if roll_back is not None and any(result.error for result in ack.results):
            roll_back()
            del self.published[recorded:]
            text = "another item was refused, and the publish is atomic"
            other = wire.Error(NUMBERS["atomic-refused"], "atomic-refused", text)
            ack.results = [wire.PublishResult(error=one.error or other) for one in ack.results]
        return ack

    def _progress(self, report: wire.Progress) -> None:
        lent = self._lent.get(report.lease_id)
        if lent is not None and not lent.outcome.done():
            lent.reports.append(Progress(report.percent, report.text))
            if lent.kept is not None:
                lent.kept.progress = lent.reports[-1]

    def _settle(self, transport: _Transport, frame: Frame) -> None:
        settle = decode(wire.Settle, frame.payload)
        if frame.opcode != opcode.EXTEND_VISIBILITY:
            action = LeaseAction(
                frame.opcode,
                settle.reason,
                settle.delay_ms,
                snooze=settle.snooze,
                stack=settle.stack,
                result=settle.result,
            )
            for lease in settle.lease_ids:
                self._end_lease(lease, action)
        if settle.confirm:
            answer = (
                opcode.EXTEND_VISIBILITY_ACK
                if frame.opcode == opcode.EXTEND_VISIBILITY
                else opcode.SETTLED
            )
            transport.say(answer, frame.request_id, encode(wire.Settled(len(settle.lease_ids))))

    def _end_lease(self, lease: bytes, action: LeaseAction) -> None:
        lent = self._lent.pop(lease, None)
        if lent is None or lent.outcome.done():
            return
        lent.outcome.set_result(outcome_of(action, progress=lent.reports))
        if lent.kept is not None and lent.run is not None:
            lent.run.settle(lent.kept, lent.outcome.result(), lent.is_last_attempt)
        elif lent.kept is not None:
            lent.kept.settle(lent.outcome.result(), lent.is_last_attempt)
            lent.kept.is_reported = lent.consumer is None
        if lent.consumer is not None:
            lent.consumer.held -= 1

    async def _call(self, transport: _Transport, id: int | None, call: wire.Call) -> None:
        service = self._services.get(call.queue)
        if service is None:
            answer = await self._forward(call)
            code = opcode.ERROR if isinstance(answer, wire.Error) else opcode.CALL_RESPONSE
            transport.say(code, id, encode(answer))
            return
        response = wire.CallResponse()
        try:
            response.payload = await awaited(service)(call.payload)
        except Exception as error:
            response.error = handler_error(error, call.queue)
        transport.say(opcode.CALL_RESPONSE, id, encode(response))

    async def _forward(self, call: wire.Call) -> wire.CallResponse | wire.Error:
        """Sends a call to the queue's newest responder, and waits for its answer."""
        responders = [
            one
            for one in self._consumers
            if one.request.role == wire.ROLE_SERVE and one.request.queue == call.queue
        ]
        if not responders or not self._serving_blocks:
            return wire.Error(2004, "no-responders", f"nobody serves queue {call.queue}")

        responder = responders[-1]
        call.call_id, call.subscription = os.urandom(16), responder.request.subscription
        opened = _OpenCall(responder.transport, asyncio.get_running_loop().create_future())
        self._calls[call.call_id] = opened
        responder.transport.say(opcode.CALL, None, encode(call))
        return await opened.response or wire.Error(
            2005, "responder-lost", f"the responder of queue {call.queue} has disconnected"
        )

    def _end_call(self, call_id: bytes, response: wire.CallResponse | None) -> None:
        call = self._calls.pop(call_id, None)
        if call is not None and not call.response.done():
            call.response.set_result(response)


def _refusal(error: RefusedError) -> wire.Error:
    return wire.Error(
        error.number or NUMBERS.get(error.code, 0), error.code, error.message, dict(error.details)
    )


def make_current(broker: StandIn | None, connections: SharedConnections | None) -> None:
    """Sets the broker and the Django connections that handlers use in this context."""
    # A fixture may end in another context than it began in, so this uses no token.
    shared_connections.set(connections)
    current_stand_in.set(broker)
    client_in_test.set(None if broker is None else broker.client)


class _Transport(asyncio.Transport):
    """An in-memory transport between the client and the fake broker."""

    def __init__(
        self, hear: Callable[[_Transport, Frame], None], closed: Callable[[_Transport], None]
    ) -> None:
        super().__init__()
        self._hear = hear
        self._closed = closed
        self._decoder = FrameDecoder(FRAME_BYTES_DEFAULT)
        self._loop = asyncio.get_running_loop()
        self._protocol: Any = None
        self._is_closed = False

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._decoder.push(bytes(data))
        while (frame := self._decoder.next()) is not None:
            self._hear(self, frame)

    def say(self, code: int, id: int | None, payload: bytes) -> None:
        """Sends a frame to the client."""
        if not self._is_closed:
            self._loop.call_soon(self._protocol.data_received, encode_frame(code, id, payload))

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._closed(self)
            self._loop.call_soon(self._protocol.connection_lost, None)

    def abort(self) -> None:
        self.close()


def _field(number: int, value: bytes) -> bytes:
    return write(number << 3 | 2) + write(len(value)) + value
