"""Administration of queues and consumer groups. The command line offers further operations."""

from dataclasses import dataclass
from typing import Any

from . import opcode
from .codec import decode, encode
from .delivery import Source, StoredMessage
from .delivery_decoder import decode_fetched, read_message
from .durations import Duration, milliseconds
from .errors import checked_count
from .report import warn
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
lazy from .connection import Connection

__all__ = ["Admin", "QueueInfo"]


@dataclass(frozen=True)
class QueueInfo:
    """A snapshot of a queue's message counts and sequence numbers."""

    name: str
    depth: int
    """The number of stored messages that some group has yet to settle, including delayed ones."""
    ready: int
    delayed: int
    backing_off: int
    in_flight: int
    first_seq: int
    """The sequence number of the oldest stored message."""
    next_seq: int
    """The sequence number that the next message will get."""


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
    """Manages queues and consumer groups. Available as `Client.admin`.

    Methods raise `RefusedError` if the broker refuses the request, for example because the queue
    does not exist or the token lacks the permission.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def ask[T](
        self,
        code: int,
        message: Any,
        expect: int,
        reply: type[T],
        *,
        repeats: bool = False,
    ) -> T:
        """Sends a request and decodes its reply. With `repeats`, it is resent after a reconnect."""
        request = Request(code, encode(message), expect, repeats=repeats)
        return decode(reply, await self.send(request))

    async def send(self, request: Request) -> bytes:
        """Sends a request and returns the payload of its reply."""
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
        on_incompatible: str | None = None,
        unique_until: str | None = None,
    ) -> QueueInfo:
        """Creates a queue, or succeeds if it already exists with the same options.

        Options left as None use the broker's defaults. Raises `RefusedError` if the queue exists
        with other options.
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
            on_incompatible=on_incompatible,
            unique_until=unique_until,
        )
        message = QueueCreate(name, options)
        info = await self.ask(
            opcode.QUEUE_CREATE,
            message,
            opcode.QUEUE_INFO_RESPONSE,
            WireQueueInfo,
            repeats=True,
        )
        return _info(info)

    @watched
    async def delete_queue(self, name: str) -> None:
        """Deletes a queue and all of its messages."""
        await self.ask(opcode.QUEUE_DELETE, QueueName(name), opcode.DONE, Done)

    @watched
    async def purge_queue(self, name: str) -> int:
        """Deletes all messages in a queue and returns how many were deleted."""
        purged = await self.ask(opcode.QUEUE_PURGE, QueueName(name), opcode.QUEUE_PURGED, Purged)
        return purged.messages

    @watched
    async def queue_info(self, name: str) -> QueueInfo:
        """Returns a queue's current message counts and sequence numbers."""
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
        """Creates a consumer group that starts at `start_at`, by default at the oldest message."""
        await self.ask(
            opcode.GROUP_CREATE,
            GroupRequest(queue, group, wire_start_at(start_at)),
            opcode.DONE,
            Done,
        )

    @watched
    async def seek(self, stream: str, group: str, to: StartAt) -> None:
        """Moves a stream's consumer group to `to`, ending its leases and resetting its attempts."""
        done = await self.ask(
            opcode.SEEK,
            GroupRequest(stream, group, wire_start_at(to)),
            opcode.DONE,
            Done,
            repeats=True,
        )
        for warning in done.warnings:
            warn(warning, queue=stream, fold=False)

    @watched
    async def ack_through(self, stream: str, group: str, offset: int) -> None:
        """Acknowledges a stream's messages for a group, up to and including `offset`."""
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
        """Returns up to `limit` stored messages, starting at `from_seq`, without consuming them."""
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
