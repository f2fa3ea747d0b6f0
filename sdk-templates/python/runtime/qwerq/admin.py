"""Queues, groups and positions, as far as services need them; operators have the command line."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

from . import opcode
from .codec import decode, encode
from .delivery import Source, StoredMessage
from .delivery_decoder import decode_fetched, read_message
from .durations import Duration, milliseconds
from .errors import checked_count
from .request import Request
from .subscription import StartAt, wire_start_at
from .unawaited import watched
from .wire import (
    CommitOffset,
    Done,
    GroupRequest,
    Peek,
    Purged,
    QueueCreate,
    QueueName,
    QueueOptions,
)
from .wire import QueueInfo as WireQueueInfo

if TYPE_CHECKING:
    from .connection import Connection

__all__ = ["Admin", "QueueInfo"]

T = TypeVar("T")


@dataclass(frozen=True)
class QueueInfo:
    """What the broker says of a queue."""

    name: str
    depth: int
    """Messages stored and not settled by all groups, delayed ones included."""
    ready: int
    delayed: int
    backing_off: int
    in_flight: int
    first_seq: int
    """The oldest stored position."""
    next_seq: int
    """The position that the next message gets."""


def _info(info: WireQueueInfo) -> QueueInfo:
    return QueueInfo(
        info.name,
        info.depth,
        info.ready,
        info.delayed,
        info.backing_off,
        info.in_flight,
        info.first_seq,
        info.next_seq,
    )


class Admin:
    """What services ask of a broker beside publishing and consuming."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def ask(
        self,
        code: int,
        message: Any,
        expect: int,
        reply: type[T],
        *,
        repeats: bool = False,
        flow_control: str = "",
        needs_0_1_1: str = "",
    ) -> T:
        """One request and its decoded reply. What repeats may be sent again after a lost
        connection.
        """
        request = Request(
            code,
            encode(message),
            expect,
            repeats=repeats,
            flow_control=flow_control,
            needs_0_1_1=needs_0_1_1,
        )
        return decode(reply, await self.send(request))

    async def send(self, request: Request) -> bytes:
        """One request and the payload that answers it."""
        payload, _ = await self._connection.request(request)
        return payload

    @watched
    async def create_queue(
        self,
        name: str,
        *,
        mode: str | None = None,
        visibility_timeout: Duration | None = None,
        max_deliveries: int | None = None,
        on_failure: str | None = None,
        retry_backoff: Duration | None = None,
        schema_mode: str | None = None,
        max_messages: int | None = None,
        lane_by: str | None = None,
        lane_max_messages: int | None = None,
        max_in_flight: int | None = None,
        rate: str | None = None,
        lane_max_in_flight: int | None = None,
        lane_rate: str | None = None,
        burst: int | None = None,
        lane_burst: int | None = None,
        keep_finished: Duration | None = None,
        keep_finished_bytes: int | None = None,
        find_by: str | None = None,
    ) -> QueueInfo:
        """Creates a queue; one that exists with the same options is no error. What is None is the
        broker's default.
        """
        options = QueueOptions(
            mode=mode,
            visibility_timeout_ms=None
            if visibility_timeout is None
            else milliseconds(visibility_timeout),
            max_deliveries=max_deliveries,
            on_failure=on_failure,
            retry_backoff_first_ms=None if retry_backoff is None else milliseconds(retry_backoff),
            schema_mode=schema_mode,
            max_messages=max_messages,
            lane_by=lane_by,
            lane_max_messages=lane_max_messages,
            max_in_flight=max_in_flight,
            rate=rate,
            lane_max_in_flight=lane_max_in_flight,
            lane_rate=lane_rate,
            burst=burst,
            lane_burst=lane_burst,
            keep_finished_ms=None if keep_finished is None else milliseconds(keep_finished),
            keep_finished_bytes=keep_finished_bytes,
            find_by=find_by,
        )
        has_flow = any(
            value is not None
            for value in (
                lane_by,
                lane_max_messages,
                max_in_flight,
                rate,
                lane_max_in_flight,
                lane_rate,
            )
        )
        needs = "lanes and limits of deliveries" if has_flow else ""
        records = (
            "records of finished messages"
            if any(value is not None for value in (keep_finished, keep_finished_bytes, find_by))
            else ""
        )
        newer = "a burst" if burst or lane_burst else records
        message = QueueCreate(name, options)
        info = await self.ask(
            opcode.QUEUE_CREATE,
            message,
            opcode.QUEUE_INFO_RESPONSE,
            WireQueueInfo,
            repeats=True,
            flow_control=needs,
            needs_0_1_1=newer,
        )
        return _info(info)

    @watched
    async def delete_queue(self, name: str) -> None:
        """Deletes a queue with all that it holds."""
        await self.ask(opcode.QUEUE_DELETE, QueueName(name), opcode.DONE, Done)

    @watched
    async def purge_queue(self, name: str) -> int:
        """Deletes all messages of a queue, and says how many there were."""
        purged = await self.ask(opcode.QUEUE_PURGE, QueueName(name), opcode.QUEUE_PURGED, Purged)
        return purged.messages

    @watched
    async def queue_info(self, name: str) -> QueueInfo:
        """Tells about a queue."""
        return _info(
            await self.ask(
                opcode.QUEUE_INFO,
                QueueName(name),
                opcode.QUEUE_INFO_RESPONSE,
                WireQueueInfo,
                repeats=True,
            )
        )

    @watched
    async def create_group(
        self, queue: str, group: str, *, start_at: StartAt = "beginning"
    ) -> None:
        """Creates a consumer group that begins there."""
        await self.ask(
            opcode.GROUP_CREATE,
            GroupRequest(queue, group, wire_start_at(start_at)),
            opcode.DONE,
            Done,
        )

    @watched
    async def seek(self, stream: str, group: str, to: StartAt) -> None:
        """Makes a group of a stream go on there; its leases and attempts end."""
        await self.ask(
            opcode.SEEK,
            GroupRequest(stream, group, wire_start_at(to)),
            opcode.DONE,
            Done,
            repeats=True,
        )

    @watched
    async def ack_through(self, stream: str, group: str, offset: int) -> None:
        """Settles all messages of a stream for a group, up to and including that offset."""
        await self.ask(
            opcode.COMMIT_OFFSET,
            CommitOffset(stream, group, offset),
            opcode.DONE,
            Done,
            repeats=True,
        )

    @watched
    async def peek(
        self, queue: str, *, from_seq: int = 0, limit: int = 1
    ) -> list[StoredMessage[bytes]]:
        """Reads stored messages from a position on, without leases and without a group."""
        request = Request(
            opcode.PEEK,
            encode(Peek(queue, from_seq, checked_count(limit, "the limit of a peek"))),
            opcode.FETCHED,
            repeats=True,
        )
        payload = await self.send(request)
        source = Source(queue)
        messages: list[StoredMessage[bytes]] = []
        for at, end in decode_fetched(payload).messages:
            message = StoredMessage[bytes](source)
            read_message(message, payload, at, end)
            messages.append(message)
        return messages
