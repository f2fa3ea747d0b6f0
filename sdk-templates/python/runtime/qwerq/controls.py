"""Pauses and resumes a queue, and counts its messages by state."""

from dataclasses import dataclass

from . import opcode, wire
from .admin import Admin
from .errors import IgnoreRefusal

__all__ = ["QueueCounts", "control", "inspect_queue"]


@dataclass(frozen=True)
class QueueCounts:
    """A queue's message counts by state, returned by `Queue.counts`."""

    ready: int
    """The number of messages that wait for a consumer."""
    delayed: int
    """The number of messages that are not yet due."""
    in_flight: int
    """The number of messages that are leased to a consumer."""
    backing_off: int
    """The number of messages that wait for a retry."""
    dead: int
    """The number of messages in the queue's dead letter queue."""
    paused: bool
    """Whether the whole queue is paused."""


async def control(admin: Admin, change: wire.Control) -> None:
    """Applies a pause or a resume."""
    await admin.ask(opcode.CONTROL, change, opcode.CONTROLLED, wire.Controlled, repeats=True)


async def inspect_queue(admin: Admin, queue: str) -> tuple[QueueCounts, str]:
    """Returns a queue's counts and the name of its dead letter queue."""
    name = wire.QueueName(queue)
    info = await admin.ask(
        opcode.QUEUE_INFO, name, opcode.QUEUE_INFO_RESPONSE, wire.QueueInfo, repeats=True
    )

    controls = await admin.ask(
        opcode.CONTROLS_GET, name, opcode.CONTROLS, wire.Controls, repeats=True
    )
    paused = controls.pause is not None

    configured = None if info.options is None else info.options.dead_letter_queue
    # The broker reports the default as `none`.
    target = configured if configured and configured != "none" else f"{queue}.dlq"
    dead = 0
    if not queue.endswith(".dlq"):
        with IgnoreRefusal("queue-not-found"):
            dead = (await admin.queue_info(target)).depth

    counts = QueueCounts(info.ready, info.delayed, info.in_flight, info.backing_off, dead, paused)
    return counts, target
