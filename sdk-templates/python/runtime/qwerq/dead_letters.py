"""Listing, redriving and handling dead letters. Requests follow the pagination to the end."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NoReturn, TypedDict

from . import opcode
from .admin import Admin
from .codec import encode
from .delivery import Message, Source, StoredMessage
from .delivery_decoder import decode_fetched, read_message
from .durations import epoch_milliseconds
from .errors import DecodeError, QwerqError, from_wire
from .failure import raise_if_verdict
from .message_id import MessageId
from .report import warn, warn_once
from .request import Request
from .wire import DeadLetters as WireDeadLetters
from .wire import Redrive
from .wire import Redriven as WireRedriven

__all__ = [
    "DeadLetter",
    "DeadLetterFilter",
    "Redriven",
    "dead_letters",
    "redrive",
    "reporting",
    "warning_if_overdue",
]


class DeadLetterFilter(TypedDict, total=False):
    """Keyword filters of `Queue.dead_letters` and `Queue.redrive`. All given filters must match."""

    group: str
    """Matches dead letters of this consumer group."""
    reason: str
    """Matches dead letters with this reason; see `DeadLetter.reason` for the values."""
    id: MessageId
    """Matches the message with this ID."""
    since: datetime
    """Matches messages dead-lettered at or after this time."""
    until: datetime
    """Matches messages dead-lettered before this time."""


class DeadLetter[T](StoredMessage[T]):
    """A dead-lettered message with the details of its failure.

    `seq` is its position in the dead letter queue.
    """

    @property
    def reason(self) -> str:
        """Why the message was dead-lettered.

        One of `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched`,
        `unevaluated`, `incompatible` or `parts-failed`.
        """
        return self.headers.get("qwerq-reason", "")

    @property
    def error(self) -> str:
        """The error that the consumer reported, or the contract violation."""
        return self.headers.get("qwerq-error", "")

    @property
    def stack(self) -> str:
        """The stack trace of the failed handler, or empty if there is none."""
        return self.headers.get("qwerq-stack", "")

    @property
    def group(self) -> str:
        """The consumer group in which the message failed, or empty if there is none."""
        return self.headers.get("qwerq-group", "")

    @property
    def attempts(self) -> int:
        """The number of delivery attempts that the message used up."""
        text = self.headers.get("qwerq-attempts", "")
        return int(text) if text.isdecimal() else 0

    @property
    def failed_at(self) -> datetime | None:
        """When the message was dead-lettered, or None if unknown."""
        try:
            return datetime.fromisoformat(
                self.headers.get("qwerq-failed-at", "").replace("Z", "+00:00")
            )
        except ValueError:
            return None


@dataclass
class Redriven:
    """The result of `Queue.redrive`."""

    redriven: int = 0
    """The number of dead letters that were requeued."""
    refused: int = 0
    """The number of dead letters that remain because the contract or a limit refused them."""
    refusal: QwerqError | None = None
    """The error for the first refused dead letter, if any."""


def _wire(queue: str, chosen: DeadLetterFilter, from_seq: int) -> WireDeadLetters:
    if unknown := chosen.keys() - DeadLetterFilter.__annotations__.keys():
        raise TypeError(f"unknown dead letter filter: {', '.join(sorted(unknown))}")
    since, until = chosen.get("since"), chosen.get("until")
    return WireDeadLetters(
        queue=queue,
        group=chosen.get("group", ""),
        id=bytes(chosen.get("id", b"")),
        reason=chosen.get("reason", ""),
        since_ms=None if since is None else epoch_milliseconds(since),
        until_ms=None if until is None else epoch_milliseconds(until),
        from_seq=from_seq,
    )


async def dead_letters(
    admin: Admin, source: Source, chosen: DeadLetterFilter, contract: bytes, descriptors: bytes
) -> AsyncIterator[DeadLetter[Any]]:
    """The dead letters of a queue, oldest first. Logs a warning if `contract` misreads one."""
    next_seq: int | None = 0
    while next_seq is not None:
        wanted = _wire(source.queue, chosen, next_seq)
        wanted.contract, wanted.descriptors = contract, descriptors
        request = Request(opcode.DEAD_LETTERS, encode(wanted), opcode.FETCHED, repeats=True)
        payload = await admin.send(request)
        fetched = decode_fetched(payload)
        for at, end in fetched.messages:
            letter = DeadLetter[Any](source)
            read_message(letter, payload, at, end)
            if letter._warning:
                warn_once(letter._warning, queue=source.queue)
            yield letter
        next_seq = fetched.next_seq


async def redrive(admin: Admin, queue: str, chosen: DeadLetterFilter) -> Redriven:
    """Requeues matching dead letters for their original groups and resets their attempts."""
    total = Redriven()
    next_seq: int | None = 0
    while next_seq is not None:
        piece = await admin.ask(
            opcode.REDRIVE, Redrive(_wire(queue, chosen, next_seq)), opcode.REDRIVEN, WireRedriven
        )
        for warning in piece.warnings:
            warn_once(warning, queue=queue)
        total.redriven += piece.redriven
        total.refused += piece.refused
        if total.refusal is None and piece.refusal is not None:
            total.refusal = from_wire(piece.refusal)
        next_seq = piece.next_seq
    return total


def reporting(
    call: Callable[[Any], Awaitable[Any]], source: Source
) -> Callable[[Message[Any]], Awaitable[None]]:
    """Wraps a dead letter handler, so that it gets each delivery as a decoded `DeadLetter`."""
    unreadable = Source(source.queue, _refuse_to_decode, source.message_type)

    async def report(message: Message[Any]) -> None:
        letter = DeadLetter[Any](source)
        vars(letter).update(vars(message), _source=source, _body=None, _lease=None)
        if message._is_unreadable:
            letter._source = unreadable
        else:
            try:
                _ = letter.body
            except DecodeError as error:
                warn(f"dead letter {letter.id} is skipped: {error}", queue=letter.queue)
                return
        raise_if_verdict(await call(letter))

    return report


def _refuse_to_decode(_: bytes) -> NoReturn:
    raise ValueError(
        "it has another contract version, which this one would misread; read `payload` instead, "
        "or use a handler of that version"
    )


def warning_if_overdue(
    call: Callable[[Message[Any]], Awaitable[Any]], job_timeout: float
) -> Callable[[Message[Any]], Awaitable[None]]:
    """Wraps a dead letter handler, so that a call is logged if it exceeds the job's timeout."""

    def log(message: Message[Any]) -> None:
        warn(
            f"message {message.id}: dead letter handler {message._source.dead_letter_handler} is "
            f"still running after the job's timeout of {job_timeout:g} s, and delays other dead "
            "letters; give it its own `timeout`",
            queue=message.queue,
        )

    async def watch(message: Message[Any]) -> None:
        timer = asyncio.get_running_loop().call_later(job_timeout, log, message)
        try:
            await call(message)
        finally:
            timer.cancel()

    return watch
