"""Handles replies, refusals and connection loss for publishes in flight."""

from collections.abc import Callable, Iterable, Sequence
from time import monotonic

from . import opcode
from .errors import DisconnectedError, ProtocolError, QwerqError, UnavailableError
from .frame import Frame
from .publish import Published, decode_publish_ack
from .publish_batch import GONE, SENT, WAITING, Batch, PublishQueue, Receipt
from .report import warn_of_contract
from .request import OVERLOADED_PAUSE, OVERLOADED_RETRIES_MAX, Work, expect
from .retry_key import RETRY_BUDGET
lazy from .session import Session

__all__ = [
    "SentPublish",
    "fail_late",
    "in_time",
    "put_back",
    "resolve",
    "resolve_all",
]


class SentPublish:
    """A PUBLISH without an answer."""

    def __init__(self, queue: PublishQueue, batch: Batch) -> None:
        self.queue = queue
        self.batch = batch
        for entry in batch.entries:
            entry.state = SENT

    def answered(self, session: Session, frame: Frame) -> None:
        """See `request.Sent`."""
        work, entries = session.work, self.batch.entries
        self._leave(session)
        expect(frame, opcode.PUBLISH_ACK)
        results = decode_publish_ack(frame.payload)
        if len(results) != len(entries):
            resolve_all(work, entries, DisconnectedError(True))
            raise ProtocolError(
                "malformed-message",
                f"PUBLISH_ACK has {len(results)} results for {len(entries)} messages",
            )
        self.queue.described_in = session.token
        deposed = next(
            (
                result
                for result in results
                if isinstance(result, QwerqError) and result.code == "not-leader"
            ),
            None,
        )
        if deposed is not None:
            # The outcome is unknown, as after a lost connection.
            self.lost(session)
            session.depose(deposed.details)
            return
        first = next((result for result in results if isinstance(result, Published)), None)
        if first is not None and first.contract_unknown and not self.queue.is_warned:
            self.queue.is_warned = True
            warn_of_contract(self.queue.name, work.unknown_contracts)
        again: list[Receipt] = []
        pause = 0.0
        if self.batch.refusals < OVERLOADED_RETRIES_MAX and not self.batch.atomic:
            for entry, result in zip(entries, results):
                if _is_overloaded(result) and not entry.is_unwanted:
                    again.append(entry)
                    pause = max(pause, getattr(result, "retry_after", None) or OVERLOADED_PAUSE)
        if again:
            self._publish_later(
                session,
                Batch(again, refusals=self.batch.refusals, lost_at=self.batch.lost_at),
                pause,
            )
            pairs = [
                (entry, result) for entry, result in zip(entries, results) if entry not in again
            ]
            entries, results = [entry for entry, _ in pairs], [result for _, result in pairs]
        resolve(work, entries, results)

    def refused(self, session: Session, error: QwerqError) -> None:
        """See `request.Sent`."""
        self._leave(session)
        if _is_overloaded(error) and self.batch.refusals < OVERLOADED_RETRIES_MAX:
            self._publish_later(session, self.batch, error.retry_after or OVERLOADED_PAUSE)
        else:
            resolve_all(session.work, self.batch.entries, error)

    def lost(self, session: Session) -> None:
        """Requeues the messages that are safe to resend, and fails the others."""
        work = session.work
        if self.batch.lost_at is None:
            self.batch.lost_at = monotonic()
        for entry in self.batch.entries:
            entry.maybe_stored = True
        kept = _keep(work, self.batch, lambda entry: _may_resend(work, entry))
        if kept is None or len(kept.entries) < len(self.batch.entries):
            session.is_unconfirmed = True
        if kept is not None:
            session.batches.append((self.queue, kept))

    def _leave(self, session: Session) -> None:
        session.work.publish_answers += 1
        session.publishing -= 1
        session.publishing_bytes -= self.batch.size

    def _publish_later(self, session: Session, batch: Batch, pause: float) -> None:
        """Schedules a retry of a refused batch. Publishers can still withdraw meanwhile."""
        batch.refusals += 1
        for entry in batch.entries:
            entry.state = WAITING
        session.after(pause, lambda: put_back(session.work, [(self.queue, batch)]))


def _may_resend(work: Work, entry: Receipt) -> bool:
    """Whether a message outlasts the connection on which it may have been stored."""
    return entry.keyed and (not entry.retry or work.retry_keys.is_kept(entry.retry))


def _is_overloaded(result: object) -> bool:
    return isinstance(result, UnavailableError) and result.code == "overloaded"


def put_back(work: Work, batches: Iterable[tuple[PublishQueue, Batch]]) -> None:
    """Requeues batches at the front, in order, except messages whose publishers gave up."""
    for queue, batch in reversed(list(batches)):
        unwanted = [entry for entry in batch.entries if entry.is_unwanted]
        if unwanted:
            resolve_all(work, unwanted, DisconnectedError(True))
        rest = batch.part(lambda entry: not entry.is_unwanted and entry.state != GONE)
        if rest is not None:
            for entry in rest.entries:
                entry.state = WAITING
            queue.put_back(rest)
            work.list(queue, first=True)


def in_time(work: Work, batch: Batch) -> Batch | None:
    """Fails messages whose retry keys the broker may have forgotten, and returns the rest."""
    if batch.lost_at is None or monotonic() - batch.lost_at <= RETRY_BUDGET:
        return batch
    return _keep(work, batch, lambda entry: not entry.retry)


def fail_late(work: Work) -> None:
    """Fails the messages that can no longer be resent, so that they do not outlast an outage."""

    def rest(batch: Batch) -> Batch | None:
        if batch.lost_at is None:
            return batch
        kept = _keep(work, batch, lambda entry: _may_resend(work, entry))
        return kept and in_time(work, kept)

    for queue in work.publish_queues:
        queue.revise(rest)


def _keep(work: Work, batch: Batch, may: Callable[[Receipt], bool]) -> Batch | None:
    """Returns the messages that satisfy `may`, and fails the others with `DisconnectedError`.

    An atomic batch is kept or failed as a whole.
    """
    kept = [entry for entry in batch.entries if may(entry)]
    if len(kept) == len(batch.entries):
        return batch
    if batch.atomic:
        kept = []
    resolve_all(
        work, [entry for entry in batch.entries if entry not in kept], DisconnectedError(True)
    )
    return Batch(kept, refusals=batch.refusals, lost_at=batch.lost_at) if kept else None


def resolve(
    work: Work, entries: Sequence[Receipt], results: Sequence[Published | QwerqError]
) -> None:
    """Resolves the receipts and frees their share of the publish window."""
    messages = size = 0
    retries: list[int] = []
    for entry, result in zip(entries, results):
        if entry.state == GONE:
            continue
        if entry.retry:
            retries.append(entry.retry)
        entry.resolve(result)
        messages += entry.messages
        size += entry.cost
    work.retry_keys.settle(*retries)
    work.window.give(messages, size)


def resolve_all(work: Work, entries: Sequence[Receipt], error: QwerqError) -> None:
    """Fails all the receipts with the same error."""
    resolve(work, entries, [error] * len(entries))
