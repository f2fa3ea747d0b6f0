"""The position of a stream reader without a group, and the warnings that come with deliveries."""

from collections.abc import Iterable
from typing import Any

from .delivery import StoredMessage
from .report import warn, warn_once
from .wire import ConsumeAck, StartAt

__all__ = ["log_deliveries", "resume_position"]


def resume_position(queue: str, requested: StartAt | None, ack: ConsumeAck) -> StartAt | None:
    """Returns where a reader resumes if it reconnects before its next message."""
    if ack.start_offset is None:
        return requested

    start = requested or StartAt(end=True)
    if ack.end_offset is not None and (start.offset or 0) > ack.end_offset:
        warn(
            f"a reader resumes beyond the end of the stream: it expected offset {start.offset}, "
            f"and continues at {ack.start_offset}; if the stream was restored or recreated, "
            "rebuild the reader's state",
            queue=queue,
        )
    return StartAt(offset=ack.start_offset)


def log_deliveries(messages: Iterable[StoredMessage[Any]]) -> None:
    """Logs the gaps before deliveries, and the broker's warnings about them."""
    for message in messages:
        if message.skipped:
            warn(
                "the stream deleted messages before this consumer read them: skipped "
                f"{message.skipped} before offset {message.seq}; raise its retention limits, or "
                "consume faster",
                queue=message.queue,
            )
        if message._warning:
            warn_once(message._warning, queue=message.queue)
