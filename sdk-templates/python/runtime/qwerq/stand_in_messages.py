"""The fake broker's message store: deduplication, delays, fan-in, delivery order and status."""

import os
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from time import time
from typing import Any

from . import wire
from .contract import MessageType, decoder
from .errors import RefusedError, invalid
from .flow_control import PRIORITY_DEFAULT
from .message_id import MessageId
from .parts import Part, PartCounts, Parts
from .progress import Progress
from .retry_key import MARK
from .settlement import Outcome
from .stand_in_options import DeclaredOptions

__all__ = ["Kept", "Messages", "Sent"]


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

    def body[M: MessageType](self, kind: type[M]) -> M:
        """Decodes the payload as `kind`."""
        return decoder(kind)(self.payload)


@dataclass(eq=False)
class Kept:
    """The state of a stored message in one group."""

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
    copies: dict[str, Kept] = field(default_factory=dict[str, "Kept"])
    """Its state in each group other than the queue's first."""
    drops: bool = False
    """Whether its queue drops failed messages."""
    failure: str = ""
    """Why it has failed permanently, as the reason of a dead letter."""
    is_reported: bool = False
    """Whether the test knows of that failure, so that a drain does not report it."""
    is_isolated: bool = False
    """Whether it has failed in a key run, and so shares no other one."""

    @property
    def is_unsettled(self) -> bool:
        """Whether it is due and has not ended."""
        return self.state in _UNSETTLED

    @property
    def error(self) -> str:
        """The error of its last attempt."""
        return "" if self.last is None or self.last.snoozed else self.last.reason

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

    def make_due(self) -> None:
        """Ends its delay or snooze. It fails if it requires the success of parts that lack it."""
        self.state = "waiting"
        parts = self.sent.parts
        if parts is not None and parts.require_success and sum(self.ends.values()) < parts.count:
            self.settle(Outcome("rejected", reason="not all parts succeeded"))
            self.failure = "parts-failed"

    def settle(self, outcome: Outcome, is_last_attempt: bool = False) -> None:
        """Applies an attempt's outcome to the message and its fan-in set."""
        self.progress, self.last = None, outcome
        self.state = _STATES[outcome.settlement]
        self.failure = ""
        if outcome.rejected or (outcome.retried and is_last_attempt):
            self.failure = "rejected" if outcome.rejected else "max-deliveries"
            self.state = "finished" if self.drops else "dead-letter"
        elif outcome.retried:
            self.attempt += 1

        waiting, part = self.waiting, self.sent.part
        if (
            (outcome.acked or self.failure)
            and part is not None
            and waiting is not None
            and waiting.state == "delayed"
        ):
            waiting.ends[part.index] = outcome.acked or waiting.ends.get(part.index, False)
            if waiting.sent.parts is not None and len(waiting.ends) == waiting.sent.parts.count:
                waiting.make_due()


_STATES = {
    "acked": "finished",
    "retried": "retrying",
    "snoozed": "snoozed",
    "rejected": "dead-letter",
    "released": "waiting",
}

_READY = ("waiting", "retrying")
_UNSETTLED = (*_READY, "in-flight", "snoozed")


class Messages:
    """All messages published to the fake broker."""

    def __init__(self, options: DeclaredOptions) -> None:
        self.options = options
        self.pauses: set[tuple[str, str, str | None]] = set()
        """The queue, group and lane of each pause. The group "" and the lane None mean all."""
        self._all: list[Kept] = []
        self._by_queue: defaultdict[str, list[Kept]] = defaultdict(list)
        self._first_groups: dict[str, str] = {}
        # By queue and group: the dead letters that its handler has a copy of.
        self._reported: dict[tuple[str, str], set[Kept]] = {}
        # By queue and key: the last message that had it.
        self._by_id: dict[tuple[str, bytes], Kept] = {}
        self._by_idempotency_key: dict[tuple[str, str], Kept] = {}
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
        """Stores a message, and returns its publish result and record.

        A duplicate has a record only if it repeats an idempotency key. Raises `RefusedError` for
        conflicting options.
        """
        sent = _sent(queue, item)
        is_delayed = bool(sent.delay) or (item.deliver_at_ms or 0) > time() * 1000
        if item.delay_ms is None and item.deliver_at_ms is None:
            is_delayed = int(self.options.get(queue, "delay_ms") or 0) > 0
        if sent.max_delay is not None and (not sent.delay_key or sent.parts is not None):
            raise invalid("max_delay needs a delay key, and cannot be combined with parts")
        if sent.unique_key and (sent.delay_key or sent.part is not None):
            raise invalid("a unique key cannot be combined with a delay key or parts")
        if sent.parts is not None and (
            not sent.delay_key or (item.delay_ms is None and item.deliver_at_ms is None)
        ):
            raise invalid("a message that waits for parts needs a delay key and a deadline")
        if (first := self._by_idempotency_key.get((queue, sent.idempotency_key))) is not None:
            duplicate = wire.PublishResult(first.sent.id, first.seq, duplicate=True)
            return duplicate, replace(sent, id=first.sent.id)
        if (first := self._first_of(sent)) is not None:
            return wire.PublishResult(first.sent.id, first.seq, duplicate=True), None
        kept = Kept(
            sent,
            len(self._all),
            "delayed" if is_delayed and (sent.parts is None or sent.parts.count) else "waiting",
            drops=self.options.get(queue, "on_failure") == "drop",
        )
        kept.waiting = None if sent.part is None else self._waiting_for(queue, sent.part)
        replaced = self.remove(queue, sent.delay_key, b"")
        self._all.append(kept)
        self._by_queue[queue].append(kept)
        if sent.idempotency_key:
            self._by_idempotency_key[queue, sent.idempotency_key] = kept
        self._by_id[queue, sent.id] = self._by_delay_key[
            queue, sent.delay_key
        ] = self._by_unique_key[queue, sent.unique_key] = kept
        return wire.PublishResult(
            sent.id,
            kept.seq,
            replaced=replaced,
            late=sent.part is not None and kept.waiting is None,
        ), sent

    def savepoint(self, queue: str) -> Callable[[], None]:
        """Returns a function that undoes the later calls of `add` for the queue."""
        count = len(self._all)
        states = {kept: kept.state for kept in self._by_queue[queue]}
        indexes = self._by_id, self._by_idempotency_key, self._by_delay_key, self._by_unique_key
        copies: list[tuple[dict[Any, Kept], dict[Any, Kept]]] = [
            (one, one.copy()) for one in indexes
        ]

        def roll_back() -> None:
            del self._all[count:]
            self._by_queue[queue] = list(states)
            for kept, state in states.items():
                kept.state = state
            for index, copy in copies:
                index.clear()
                index.update(copy)

        return roll_back

    def remove(self, queue: str, delay_key: str, id: bytes) -> bool:
        """Removes a delayed message by delay key or ID, and returns whether it existed."""
        kept = self._holder(queue, delay_key) or self.find(queue, id)
        if kept is None or kept.state != "delayed":
            return False
        kept.state = "unknown"
        return True

    def next_ready(self, queue: str, group: str) -> Kept | None:
        """Returns the group's first deliverable message of the highest priority."""
        best: Kept | None = None
        blocked_keys: set[str] = set()
        for kept in self._in_group(queue, group):
            if kept.state not in _UNSETTLED or kept.sent.ordering_key in blocked_keys:
                continue
            if kept.sent.ordering_key:
                blocked_keys.add(kept.sent.ordering_key)
            is_better = best is None or kept.sent.priority > best.sent.priority
            if is_better and kept.state in _READY and not self._is_paused(kept.sent, group):
                best = kept
        return best

    def next_in_run(self, queue: str, group: str, keys: set[str]) -> Kept | None:
        """Returns a message that may follow the in-flight ones of one of these ordering keys."""
        keys = set(keys)
        for kept in self._in_group(queue, group) if keys else ():
            key = kept.sent.ordering_key
            if key not in keys or not kept.is_unsettled or kept.state == "in-flight":
                continue
            is_ready = kept.state == "waiting" and not self._is_paused(kept.sent, group)
            if is_ready and not kept.is_isolated:
                return kept
            keys.remove(key)
        return None

    def backlog(self, queue: str, group: str) -> int:
        """Counts the due messages that the group has not settled."""
        return sum(kept.state in _UNSETTLED for kept in self._in_group(queue, group))

    def make_due(self, queue: str) -> int:
        """Ends the delays and snoozes of a queue's messages, and returns their number."""
        held = [
            kept
            for kept in _with_copies(self._by_queue[queue])
            if kept.state in ("delayed", "snoozed")
        ]
        for kept in held:
            kept.make_due()
        return len(held)

    def new_failures(self) -> list[Kept]:
        """Returns the permanent failures in any group that have not been reported yet."""
        failed = [kept for kept in _with_copies(self._all) if kept.failure and not kept.is_reported]
        for kept in failed:
            kept.is_reported = True
        return failed

    def add_dead_letter_handler(self, queue: str, group: str) -> str:
        """Registers a handler, and returns the name of the hidden queue that it consumes."""
        self._reported.setdefault((queue, group), set())
        return _report_queue(queue, group)

    def report_dead_letters(self) -> None:
        """Copies new dead letters to the hidden queues of their handlers."""
        for (queue, group), reported in self._reported.items():
            without_group = [one for one in self._by_queue[queue] if one.failure == "parts-failed"]
            for kept in (*self._in_group(queue, group), *without_group):
                if kept.state != "dead-letter" or kept in reported:
                    continue
                reported.add(kept)
                headers = {
                    **kept.headers(),
                    "qwerq-reason": kept.failure,
                    "qwerq-error": kept.error,
                    "qwerq-attempts": str(kept.attempt),
                    "qwerq-group": group,
                    "qwerq-source-queue": queue,
                    "qwerq-failed-at": datetime.now(UTC).isoformat(),
                }
                hidden = _report_queue(queue, group)
                sent = replace(kept.sent, queue=hidden, headers=headers, parts=None, part=None)
                self._all.append(Kept(sent, len(self._all), "waiting"))
                self._by_queue[hidden].append(self._all[-1])

    def info(self, queue: str) -> wire.QueueInfo:
        """Answers QUEUE_INFO with the counts of the queue's first group."""
        states = Counter(kept.state for kept in self._by_queue[queue])
        depth = sum(states[state] for state in (*_UNSETTLED, "delayed"))
        if queue.endswith(".dlq"):
            sources = _with_copies(self._by_queue[queue.removesuffix(".dlq")])
            depth += sum(kept.state == "dead-letter" for kept in sources)
        return wire.QueueInfo(
            queue,
            depth=depth,
            ready=sum(states[state] for state in _READY),
            delayed=states["delayed"],
            backing_off=states["snoozed"],
            in_flight=states["in-flight"],
        )

    def _in_group(self, queue: str, group: str) -> list[Kept]:
        """Returns the group's state of each message. Status and fan-in follow the first group."""
        messages = self._by_queue[queue]
        if self._first_groups.setdefault(queue, group) == group:
            return messages
        for kept in messages:
            is_due = kept.state not in ("delayed", "unknown") and kept.failure != "parts-failed"
            if is_due and group not in kept.copies:
                copy = Kept(kept.sent, kept.seq, "waiting", ends=kept.ends, drops=kept.drops)
                kept.copies[group] = copy
        return [kept.copies[group] for kept in messages if group in kept.copies]

    def _is_paused(self, sent: Sent, group: str) -> bool:
        return any(
            queue == sent.queue and paused in ("", group) and lane in (None, sent.lane)
            for queue, paused, lane in self.pauses
        )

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
        if kept.state == "finished" and not kept.failure:
            answer.outcome = "acknowledged"
        elif kept.state in ("finished", "dead-letter"):
            answer.outcome = "dropped" if kept.drops else "dead-lettered"
            answer.reason = "" if kept.drops else kept.failure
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
            return kept if kept is not None and self._holds_unique_key(kept) else None
        holder = self._holder(sent.queue, sent.delay_key)
        return (
            holder
            if holder is not None and sent.parts is not None and holder.sent.parts == sent.parts
            else None
        )

    def _holds_unique_key(self, kept: Kept) -> bool:
        if kept.state == "delayed":
            return True
        if self.options.get(kept.sent.queue, "unique_until") == "finished":
            return any(one.is_unsettled for one in _with_copies([kept]))
        return kept.state == "waiting" and kept.attempt == 1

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


def _report_queue(queue: str, group: str) -> str:
    return f"{queue}:{group}:dead-letters"


def _with_copies(messages: list[Kept]) -> Iterator[Kept]:
    for kept in messages:
        yield kept
        yield from kept.copies.values()


def _sent(queue: str, item: wire.PublishItem) -> Sent:
    parts, part = item.parts, item.part
    return Sent(
        queue,
        item.payload,
        {header.name: header.value for header in item.headers},
        item.ordering_key,
        # A retry key is the client's own, not the publisher's.
        "" if item.idempotency_key.startswith(MARK) else item.idempotency_key,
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
