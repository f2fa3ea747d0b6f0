"""The fake broker's message store: deduplication, delays, fan-in and status."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from time import time
from typing import TypeVar

from . import wire
from .contract import MessageType, decoder
from .errors import RefusedError, invalid
from .flow_control import PRIORITY_DEFAULT
from .message_id import MessageId
from .parts import Part, PartCounts, Parts
from .progress import Progress
from .settlement import Outcome

__all__ = ["Kept", "Messages", "Sent"]

M = TypeVar("M", bound=MessageType)


@dataclass(frozen=True)
class Sent:
    """A published message, as recorded by `StandIn`."""

    queue: str
    payload: bytes
    headers: Mapping[str, str]
    ordering_key: str
    idempotency_key: str
    delay: float | None
    """The delivery delay in seconds, if any."""
    lane: str = ""
    priority: int = PRIORITY_DEFAULT
    delay_key: str = ""
    max_delay: float | None = None
    """The `max_delay` option in seconds, if any."""
    unique_key: str = ""
    parts: Parts | None = None
    part: Part | None = None
    id: MessageId = field(default_factory=MessageId.random, compare=False)

    def body(self, kind: type[M]) -> M:
        """Decodes the payload as `kind`."""
        return decoder(kind)(self.payload)


@dataclass(eq=False)
class Kept:
    """The state of a stored message. Each queue has a single group."""

    sent: Sent
    seq: int
    state: str
    attempt: int = 1
    progress: Progress | None = None
    last: Outcome | None = None
    """How its last attempt has ended."""
    waiting: Kept | None = None
    """Of a part: the message that waits for it."""
    ends: dict[int, bool] = field(default_factory=dict[int, bool])
    """By the index of a part that has ended: whether it was acknowledged."""

    def headers(self) -> dict[str, str]:
        """Returns the delivery headers, including any fan-in counts."""
        if self.sent.parts is None:
            return dict(self.sent.headers)
        count, acknowledged = self.sent.parts.count, sum(self.ends.values())
        return {
            **self.sent.headers,
            **PartCounts(
                count, acknowledged, len(self.ends) - acknowledged, count - len(self.ends)
            ).headers(),
        }

    def is_unmet(self) -> bool:
        """Whether it requires all of its parts to succeed, and one has failed."""
        return (
            self.sent.parts is not None
            and self.sent.parts.require_success
            and not all(self.ends.values())
        )

    def settle(self, outcome: Outcome) -> None:
        """Applies an attempt's outcome to the message and its fan-in set."""
        self.progress, self.last = None, outcome
        self.state = _STATES[outcome.settlement]
        self.attempt += outcome.retried
        waiting, part = self.waiting, self.sent.part
        if (
            (outcome.acked or outcome.rejected)
            and part is not None
            and waiting is not None
            and waiting.state == "delayed"
        ):
            waiting.ends[part.index] = outcome.acked or waiting.ends.get(part.index, False)
            if waiting.sent.parts is not None and len(waiting.ends) == waiting.sent.parts.count:
                waiting.state = "waiting"
                if waiting.is_unmet():
                    waiting.settle(Outcome("rejected", reason="not all parts succeeded"))


_STATES = {
    "acked": "finished",
    "retried": "retrying",
    "snoozed": "snoozed",
    "rejected": "dead-letter",
    "released": "waiting",
}


class Messages:
    """All messages published to the fake broker."""

    def __init__(self) -> None:
        self._all: list[Kept] = []
        # By queue and key: the last message that had it.
        self._by_id: dict[tuple[str, bytes], Kept] = {}
        self._by_delay_key: dict[tuple[str, str], Kept] = {}
        self._by_unique_key: dict[tuple[str, str], Kept] = {}

    @property
    def delayed(self) -> list[Sent]:
        """The messages that are not yet due, in publish order."""
        return [kept.sent for kept in self._all if kept.state == "delayed"]

    def find(self, queue: str, id: bytes) -> Kept | None:
        """The newest one with that id."""
        kept = self._by_id.get((queue, id))
        return None if kept is None or kept.state == "unknown" else kept

    def add(self, queue: str, item: wire.PublishItem) -> tuple[wire.PublishResult, Sent | None]:
        """Stores a message, and returns its publish result and record (None for a duplicate).

        Raises `RefusedError` for conflicting options.
        """
        sent = _sent(queue, item)
        is_delayed = bool(sent.delay) or (item.deliver_at_ms or 0) > time() * 1000
        if sent.max_delay is not None and (not sent.delay_key or sent.parts is not None):
            raise invalid("max_delay needs a delay key, and cannot be combined with parts")
        if sent.unique_key and (is_delayed or sent.delay_key or sent.part is not None):
            raise invalid("a unique key cannot be combined with a delay, a delay key or parts")
        if sent.parts is not None and (
            not sent.delay_key or (item.delay_ms is None and item.deliver_at_ms is None)
        ):
            raise invalid("a message that waits for parts needs a delay key and a deadline")
        if (first := self._first_of(sent)) is not None:
            return wire.PublishResult(first.sent.id, first.seq, duplicate=True), None
        kept = Kept(
            sent,
            len(self._all),
            "delayed" if is_delayed and (sent.parts is None or sent.parts.count) else "waiting",
        )
        kept.waiting = None if sent.part is None else self._waiting_for(queue, sent.part)
        replaced = self.remove(queue, sent.delay_key, b"")
        self._all.append(kept)
        self._by_id[queue, sent.id] = self._by_delay_key[
            queue, sent.delay_key
        ] = self._by_unique_key[queue, sent.unique_key] = kept
        return wire.PublishResult(
            sent.id,
            kept.seq,
            replaced=replaced,
            late=sent.part is not None and kept.waiting is None,
        ), sent

    def remove(self, queue: str, delay_key: str, id: bytes) -> bool:
        """Removes a delayed message by delay key or ID, and returns whether it existed."""
        kept = self._holder(queue, delay_key) or self.find(queue, id)
        if kept is None or kept.state != "delayed":
            return False
        kept.state = "unknown"
        return True

    def status(self, question: wire.MessageStatus) -> wire.MessageStatusResponse:
        """Answers MESSAGE_STATUS like a broker whose queues all keep their records."""
        kept, id, group = (
            self.find(question.queue, question.id),
            MessageId(question.id),
            question.group or "default",
        )
        if kept is None:
            if question.waits:
                raise RefusedError(
                    "message-not-found", f"queue {question.queue} has no message {id}"
                )
            return wire.MessageStatusResponse("unknown", group=group)
        answer = wire.MessageStatusResponse(kept.state, group=group, attempt=kept.attempt)
        if kept.progress is not None:
            answer.percent, answer.progress_text = kept.progress
        if kept.last is not None and not kept.last.snoozed:
            answer.result, answer.error = kept.last.result, kept.last.reason
        if kept.state == "finished":
            answer.outcome = "acknowledged"
        elif kept.state == "dead-letter":
            answer.outcome, answer.reason = (
                "dead-lettered",
                "parts-failed" if kept.is_unmet() else "rejected",
            )
            if question.waits:
                details = {
                    "outcome": answer.outcome,
                    "reason": answer.reason,
                    "error": answer.error,
                    "group": group,
                    "attempt": str(kept.attempt),
                }
                raise RefusedError(
                    "message-failed",
                    f"message {id} is a dead letter: {answer.error}",
                    details=details,
                )
        return answer

    def _holder(self, queue: str, delay_key: str) -> Kept | None:
        kept = self._by_delay_key.get((queue, delay_key))
        return kept if delay_key and kept is not None and kept.state == "delayed" else None

    def _first_of(self, sent: Sent) -> Kept | None:
        """The message of which this one is a duplicate."""
        if sent.unique_key:
            kept = self._by_unique_key.get((sent.queue, sent.unique_key))
            return (
                kept if kept is not None and kept.state == "waiting" and kept.attempt == 1 else None
            )
        holder = self._holder(sent.queue, sent.delay_key)
        return (
            holder
            if holder is not None and sent.parts is not None and holder.sent.parts == sent.parts
            else None
        )

    def _waiting_for(self, queue: str, part: Part) -> Kept | None:
        """Returns a part's fan-in message, or None if it has stopped waiting."""
        holder = self._holder(part.queue or queue, part.delay_key)
        if part.id is not None and (holder is None or holder.sent.id != part.id):
            return None
        if holder is None or holder.sent.parts is None:
            raise RefusedError(
                "message-not-found",
                f"no message with the delay key {part.delay_key} waits for parts",
            )
        if part.index >= holder.sent.parts.count:
            raise invalid(
                f"the index of the part is {part.index}, and the set has {holder.sent.parts.count}"
            )
        return holder


def _sent(queue: str, item: wire.PublishItem) -> Sent:
    parts, part = item.parts, item.part
    return Sent(
        queue,
        item.payload,
        {header.name: header.value for header in item.headers},
        item.ordering_key,
        item.idempotency_key,
        None if item.delay_ms is None else item.delay_ms / 1000,
        item.lane,
        PRIORITY_DEFAULT if item.priority is None else item.priority,
        item.delay_key,
        None if item.max_delay_ms is None else item.max_delay_ms / 1000,
        item.unique_key,
        None if parts is None else Parts(parts.count, parts.group, parts.require_success),
        None
        if part is None
        else Part(part.delay_key, part.index, part.queue, MessageId(part.id) if part.id else None),
        MessageId(item.id or os.urandom(16)),
    )
