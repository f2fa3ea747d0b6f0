"""An in-memory fake broker for tests."""

from __future__ import annotations

import asyncio
import os
from asyncio import Future
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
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
from .errors import RefusedError
from .failure import wire_error
from .flow_control import PRIORITY_DEFAULT
from .frame import FRAME_BYTES_DEFAULT, Frame, FrameDecoder, encode_frame
from .hooks import Hooks
from .lease import LeaseAction
from .message_id import MessageId
from .option_features import FLOW_CONTROL, V0_1_1, V0_1_2
from .progress import Progress
from .session import Agreed
from .settlement import Outcome, outcome_of
from .stand_in_messages import Kept, Messages, Sent
from .value_rules import check_message, check_payload
from .varint import write
from .worker import client_in_test

__all__ = ["Sent", "StandIn", "current_stand_in"]

current_stand_in: ContextVar[StandIn | None] = ContextVar("qwerq stand-in", default=None)
"""The fake broker of the enclosing `async with` block."""


@dataclass
class _Lent:
    """A delivery."""

    outcome: Future[Outcome]
    kept: Kept | None
    """Its message, if that was published."""
    reports: list[Progress]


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
    ) -> None:
        """Creates the fake broker.

        `services` maps queue names to functions that take a request payload and return the reply
        payload. `hooks` are installed on the client.
        """
        self._hooks = hooks
        self.published: list[Sent] = []
        """The published messages, in order."""
        self._messages = Messages()
        self._services = dict(services or {})
        self._subscriptions: dict[str, int] = {}
        self._lent: dict[bytes, _Lent] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._waiting: dict[str, list[bytes]] = {}
        self._refused: dict[str, wire.Error] = {}

    async def __aenter__(self) -> StandIn:
        self.client = Client("stand-in", {"reconnect": Reconnect(attempts=0), "hooks": self._hooks})
        self._transport = _Transport(self._hear)
        link = Link()
        link.transport = self._transport
        link.address = "stand-in"
        link.agreed = Agreed(
            FRAME_BYTES_DEFAULT,
            float("inf"),
            float("inf"),
            3600.0,
            7200.0,
            "stand-in",
            "",
            False,
            frozenset((FLOW_CONTROL, V0_1_1, V0_1_2)),
        )
        self.client._connection.take_over(link)
        self._outer = current_stand_in.get()
        _make_current(self)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        _make_current(self._outer)
        await self.client.close()

    @property
    def delayed(self) -> list[Sent]:
        """The pending delayed messages, in publish order.

        Time does not advance, so a message becomes due only when all its parts have finished.
        """
        return self._messages.delayed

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
        kept, id = None, os.urandom(16)
        if isinstance(message, Sent):
            kept = self._kept(queue, message.id)
            kept.state, attempt = "in-flight", max(attempt, kept.attempt)
            headers, lane, priority, delay_key = (
                kept.headers(),
                message.lane,
                message.priority,
                message.delay_key,
            )
            id, message = message.id, message.payload
        check_message(message)
        payload = message if isinstance(message, bytes) else message.SerializeToString()
        lease = os.urandom(24)
        delivered = b"".join(
            (
                _field(1, lease)
                + b"\x10"
                + write(len(self._lent) if kept is None else kept.seq)
                + b"\x18"
                + write(attempt)
                + b"\x28"
                + write(3_600_000),
                _field(6, id) + b"\x38" + write(int(time() * 1000)),
                *(
                    _field(9, encode(wire.Header(name, value)))
                    for name, value in (headers or {}).items()
                ),
                _field(11, lane.encode())
                + b"\x60"
                + write(priority)
                + _field(13, delay_key.encode()),
                _field(15, payload),
                write(16 << 3) + write(is_last_attempt),
            )
        )
        lent = self._lent[lease] = _Lent(asyncio.get_running_loop().create_future(), kept, [])
        self._waiting.setdefault(queue, []).append(delivered)
        self._send(queue)
        return await lent.outcome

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
        self._kept(sent.queue, sent.id).settle(Outcome("rejected", reason))

    def _kept(self, queue: str, id: MessageId) -> Kept:
        kept = self._messages.find(queue, id)
        if kept is None:
            raise ValueError(
                f"queue {queue} has no message {id}: it was published elsewhere, replaced or "
                "cancelled"
            )
        return kept

    def _send(self, queue: str) -> None:
        number = self._subscriptions.get(queue)
        if number is not None:
            messages = b"".join(_field(2, delivered) for delivered in self._waiting.pop(queue, ()))
            if messages:
                self._transport.say(opcode.MESSAGE, None, b"\x08" + write(number) + messages)

    def _hear(self, frame: Frame) -> None:
        id = frame.request_id
        if frame.opcode == opcode.PUBLISH:
            self._transport.say(
                opcode.PUBLISH_ACK, id, encode(self._publish(decode(wire.Publish, frame.payload)))
            )
        elif frame.opcode == opcode.CANCEL_DELAYED:
            cancel = decode(wire.CancelDelayed, frame.payload)
            removed = self._messages.remove(cancel.queue, cancel.delay_key, cancel.id)
            self._transport.say(
                opcode.DELAYED_CANCELLED, id, encode(wire.DelayedCancelled(removed))
            )
        elif frame.opcode == opcode.MESSAGE_STATUS:
            self._status(frame)
        elif frame.opcode == opcode.PROGRESS:
            self._progress(decode(wire.Progress, frame.payload))
        elif frame.opcode == opcode.CONSUME:
            consume = decode(wire.Consume, frame.payload)
            if consume.queue in self._refused:
                self._transport.say(opcode.ERROR, id, encode(self._refused[consume.queue]))
                return
            self._subscriptions[consume.queue] = consume.subscription
            ack = wire.ConsumeAck(consume.subscription, consume.group or "default", True, 3_600_000)
            self._transport.say(opcode.CONSUME_ACK, id, encode(ack))
            self._send(consume.queue)
        elif frame.opcode in (
            opcode.ACK,
            opcode.NACK,
            opcode.REJECT,
            opcode.RELEASE,
            opcode.EXTEND_VISIBILITY,
        ):
            self._settle(frame)
        elif frame.opcode == opcode.UNSUBSCRIBE:
            number = decode(wire.Unsubscribe, frame.payload).subscription
            self._subscriptions = {
                queue: one for queue, one in self._subscriptions.items() if one != number
            }
            self._transport.say(
                opcode.SUBSCRIPTION_ENDED, id, encode(wire.SubscriptionEnded(number))
            )
        elif frame.opcode == opcode.CALL:
            task = asyncio.ensure_future(self._call(id, decode(wire.Call, frame.payload)))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        elif id is not None:
            error = wire.Error(
                1015,
                "unsupported",
                f"the stand-in broker does not support {opcode.name_of(frame.opcode)}",
            )
            self._transport.say(opcode.ERROR, id, encode(error))

    def _publish(self, publish: wire.Publish) -> wire.PublishAck:
        ack = wire.PublishAck(durability=1)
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
        return ack

    def _status(self, frame: Frame) -> None:
        try:
            answer = self._messages.status(decode(wire.MessageStatus, frame.payload))
            self._transport.say(opcode.MESSAGE_STATUS_RESPONSE, frame.request_id, encode(answer))
        except RefusedError as error:
            self._transport.say(opcode.ERROR, frame.request_id, encode(_refusal(error)))

    def _progress(self, report: wire.Progress) -> None:
        lent = self._lent.get(report.lease_id)
        if lent is not None and not lent.outcome.done():
            lent.reports.append(Progress(report.percent, report.text))
            if lent.kept is not None:
                lent.kept.progress = lent.reports[-1]

    def _settle(self, frame: Frame) -> None:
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
                lent = self._lent.get(lease)
                if lent is not None and not lent.outcome.done():
                    lent.outcome.set_result(outcome_of(action, progress=lent.reports))
                    if lent.kept is not None:
                        lent.kept.settle(lent.outcome.result())
        if settle.confirm:
            answer = (
                opcode.EXTEND_VISIBILITY_ACK
                if frame.opcode == opcode.EXTEND_VISIBILITY
                else opcode.SETTLED
            )
            self._transport.say(
                answer, frame.request_id, encode(wire.Settled(len(settle.lease_ids)))
            )

    async def _call(self, id: int | None, call: wire.Call) -> None:
        service = self._services.get(call.queue)
        if service is None:
            error = wire.Error(2004, "no-responders", f"nobody serves queue {call.queue}")
            self._transport.say(opcode.ERROR, id, encode(error))
            return
        response = wire.CallResponse()
        try:
            response.payload = await awaited(service)(call.payload)
        except Exception as error:
            response.error = wire_error(error)
        self._transport.say(opcode.CALL_RESPONSE, id, encode(response))


def _refusal(error: RefusedError) -> wire.Error:
    return wire.Error(error.number, error.code, error.message, dict(error.details))


def _make_current(broker: StandIn | None) -> None:
    """A fixture may end in another context than it began in, so this uses no token."""
    current_stand_in.set(broker)
    client_in_test.set(None if broker is None else broker.client)


class _Transport(asyncio.Transport):
    """An in-memory transport between the client and the fake broker."""

    def __init__(self, hear: Callable[[Frame], None]) -> None:
        super().__init__()
        self._hear = hear
        self._decoder = FrameDecoder(FRAME_BYTES_DEFAULT)
        self._loop = asyncio.get_running_loop()
        self._protocol: Any = None
        self._is_closed = False

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._decoder.push(bytes(data))
        while (frame := self._decoder.next()) is not None:
            self._hear(frame)

    def say(self, code: int, id: int | None, payload: bytes) -> None:
        """Sends a frame to the client."""
        if not self._is_closed:
            self._loop.call_soon(self._protocol.data_received, encode_frame(code, id, payload))

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._loop.call_soon(self._protocol.connection_lost, None)

    def abort(self) -> None:
        self.close()


def _field(number: int, value: bytes) -> bytes:
    return write(number << 3 | 2) + write(len(value)) + value
