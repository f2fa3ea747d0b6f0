"""One connection after the handshake: turns pending work into frames, and frames into results.

Subscriptions and unsent work live in `request.Work`, which the next session takes over. Frames
produced in one event loop iteration are sent in one write.
"""

import asyncio
from asyncio import Future
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from time import monotonic

from . import opcode
from .codec import decode, encode
from .delivery_decoder import decode_deliver, decode_fetched, lease_ids
from .errors import ProtocolError, QwerqError, from_wire, stale_lease, too_large
from .frame import Frame, encode_frame
from .lease import ACK, Note
from .publish_batch import BATCH_BYTES_MAX, Batch, PublishQueue
from .publish_sent import SentPublish, in_time, put_back, resolve_all
from .report import BLOCKED_ADVICE, warn, warn_of_contract, warn_once
from .request import CallRequest, Receiver, Request, Sent, Work, expect
from .responder import give_back
from .time_limit import within
from .wire import (
    Call,
    CallResponse,
    Cancel,
    ClusterStatusResponse,
    ConsumeAck,
    Credit,
    GoAway,
    Recall,
    Settled,
    SubscriptionEnded,
    Unsubscribe,
)
from .wire import Error as WireError
lazy from .borrowed_socket import BorrowedSocket
lazy from .connect import Link

__all__ = ["Agreed", "Exit", "Session"]

OUT_BYTES_MAX = 1 << 20
"""Bytes that may wait for the transport before publishes are left in their queues."""

RESUBSCRIBE_PAUSE = 1.0
"""Seconds before resubscribing after a retryable error."""

DRAIN_LIMIT = 4.0
"""Seconds that in-flight work may take after GOAWAY."""

LAST_CALLS_LIMIT = 1.0
"""Seconds that a former leader may take to answer the calls that were sent to it."""

ASK_AFTER = 1.0
"""Seconds of unexpected silence after which a cluster node is probed."""

REQUEST_ID_MAX = (1 << 32) - 1


@dataclass(frozen=True)
class Agreed:
    """The connection parameters negotiated in the handshake."""

    max_frame_bytes: int
    window_requests: float
    """The maximum number of unanswered PUBLISH frames."""
    window_bytes: float
    """The maximum total size of unanswered PUBLISH frames."""
    heartbeat: float
    """Idle seconds after which the client sends a heartbeat."""
    silence: float
    """Seconds of silence after which the broker is presumed dead."""
    session: str
    broker_version: str
    is_cluster: bool
    """The broker is a node of a cluster, so that another one may take over."""


@dataclass(frozen=True)
class Exit:
    """How a session ended."""

    how: str
    """`closed` by this side, `goaway`: sent away by the broker, or `lost`."""
    why: object = None
    leader: str = ""
    """The leader address that the broker suggested, if any."""


class Session(asyncio.Protocol):
    """One connection."""

    def __init__(self, work: Work, link: Link) -> None:
        self.work = work
        self.agreed = link.agreed
        # Where the broker was reached.
        self.address = link.address
        self.leases = work.leases
        # Requests that the next connection sends again.
        self.again: list[Request] = []
        self.batches: list[tuple[PublishQueue, Batch]] = []
        # Whether a settlement is unconfirmed, or a request was lost with the connection.
        self.is_unconfirmed = False
        # PUBLISH frames without an answer, and their bytes.
        # Identifies this session without keeping it alive.
        self.token = object()
        self.publishing = 0
        self.publishing_bytes = 0
        # When the broker last answered something.
        self.answered_at = monotonic()
        self.began = self.answered_at
        # When pending output was last written.
        self.pumped_at = self.answered_at
        # Done when the session has ended, and when its socket is closed.
        self.ended: Future[Exit] = asyncio.get_running_loop().create_future()
        self.gone = asyncio.Event()
        # Callers of a blocking client have the socket.
        self.borrowed_socket: BorrowedSocket | None = None
        self._loop = asyncio.get_running_loop()
        self._transport = link.transport
        self._decoder = link.decoder
        self._sent: dict[int, Sent] = {}
        # Subscriptions with an UNSUBSCRIBE in flight, which may still receive frames.
        self._ending: dict[int, Receiver] = {}
        self._parted = asyncio.Event()
        self._later: list[tuple[float, Callable[[], object]]] = []
        self._out: list[bytes] = []
        self._out_bytes = 0
        self._is_blocked = False
        self._last_id = 0
        self._is_scheduled = False
        self._heard_at = self.answered_at
        self._said_at = self.answered_at
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = float("inf")
        self._others: list[str] = []
        self._question: int | None = None
        self._drain_until: float | None = None
        self._leader = ""
        self._is_deposed = False
        self._is_done = False
        self._decoder.limit = self.agreed.max_frame_bytes

    @property
    def is_over(self) -> bool:
        """Whether the session has ended."""
        return self.ended.done()

    def start(self) -> None:
        """Claims earlier leases, resubscribes, processes buffered input, and sends pending work."""
        for frame in self.work.settlements.frames():
            self._put(frame)
        self.leases.connected(self.wake, self.catch_up)
        for note in self.leases.take_notes():
            self._send_note(note)

        for receiver in list(self.work.receivers.values()):
            self.open(receiver)
        if self.agreed.is_cluster:
            self._ask_who_is_there()
        self.data_received(b"")
        self._arm()
        self.wake()

    # Transport callbacks.

    def data_received(self, data: bytes) -> None:
        """Bytes have arrived."""
        if self.is_over:
            return
        self._heard_at = monotonic()
        self._question = None
        decoder = self._decoder
        decoder.push(data)
        try:
            while (frame := decoder.next()) is not None:
                self._receive(frame)
                if self.is_over:
                    return
        except QwerqError as error:
            self.lose(error)
        except (ValueError, IndexError) as error:
            self.lose(ProtocolError("malformed-message", f"a frame does not decode: {error}"))

    def pause_writing(self) -> None:
        """Pauses sending while the transport's buffer is full."""
        self._is_blocked = True

    def resume_writing(self) -> None:
        """The transport takes bytes again."""
        self._is_blocked = False
        self.wake()

    def connection_lost(self, exc: Exception | None) -> None:
        """The transport is closed."""
        self.gone.set()
        self.lose(exc or ConnectionResetError("the broker closed the connection"))

    # Operations for the client.

    def wake(self) -> None:
        """Schedules a write for the next event loop iteration, so that frames are batched."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._pump)

    def catch_up(self) -> None:
        """Writes acks, renewals and the heartbeat now, without a turn of the event loop: a handler
        is about to begin, and it may block.
        """
        self.take_back()
        if not self.is_over:
            self._send_due_frames(monotonic())
            self._write()

    def open(self, receiver: Receiver) -> None:
        """Opens a subscription."""
        consume = receiver.consume()
        consume.claims = consume.follows_controls
        consume.resumes = consume.claims and receiver.was_open
        self._send(opcode.CONSUME, encode(consume), _SentConsume(receiver))
        self.wake()

    def unsubscribe(self, receiver: Receiver) -> Future[None]:
        """Ends a subscription, whose leases run on until they are settled; the result comes when
        the broker has agreed.
        """
        done: Future[None] = self._loop.create_future()
        self._ending[receiver.number] = receiver
        message = Unsubscribe(receiver.number, keep_leases=True)
        self._send(opcode.UNSUBSCRIBE, encode(message), _SentUnsubscribe(receiver, done))
        self.wake()
        return done

    def credit(self, subscription: int, prefetch: int, prefetch_bytes: int) -> None:
        """Grants a subscription credit."""
        self._put(
            encode_frame(
                opcode.CREDIT, None, encode(Credit(subscription, prefetch, prefetch_bytes))
            )
        )
        self.wake()

    def respond(self, response: CallResponse) -> None:
        """Sends a call's reply, unless the connection that it arrived on has ended."""
        if not self.is_over:
            payload = encode(response)
            if len(payload) > self.agreed.max_frame_bytes:
                # The broker would close the connection, and with it end all other calls and leases.
                refusal = too_large(len(payload), self.agreed.max_frame_bytes)
                payload = encode(
                    CallResponse(
                        call_id=response.call_id,
                        error=WireError(
                            refusal.number, refusal.code, f"the reply: {refusal.message}"
                        ),
                    )
                )
            self._put(encode_frame(opcode.CALL_RESPONSE, None, payload))
            self.is_unconfirmed = True
            self.wake()

    def cancel(self, request: Request) -> None:
        """Sends CANCEL for a long-running request. Others finish before it could arrive."""
        if request.id is not None and self._sent.get(request.id) is request and request.may_wait:
            self._put(encode_frame(opcode.CANCEL, None, encode(Cancel(request.id))))
            self.wake()

    def waiting(self) -> list[Request]:
        """Returns the in-flight requests that may wait for another client."""
        return [
            sent
            for sent in self._sent.values()
            if isinstance(sent, Request) and sent.may_wait and not sent.is_cancelled
        ]

    def after(self, seconds: float, act: Callable[[], object]) -> None:
        """Runs `act` after a delay, or as soon as the session ends."""
        self._later.append((monotonic() + seconds, act))
        self.wake()

    def successors(self) -> list[str]:
        """Probes a silent node, and returns the other nodes if the probe is unanswered."""
        is_expected = self._drain_until is None and (self._sent or self.work.receivers)
        if not is_expected or monotonic() < self._heard_at + ASK_AFTER:
            return []
        if self._question is not None:
            return self._others
        self._ask_who_is_there()
        return []

    def lose(self, why: object) -> None:
        """Aborts the connection and marks the session as lost."""
        self._finish(Exit("lost", why), self._transport.abort)

    # Lending the socket; see `borrowed_socket`.

    @property
    def is_idle(self) -> bool:
        """Whether there is no pending work, expected reply or partial frame."""
        work = self.work
        if (
            self._sent
            or self._is_scheduled
            or self._later
            or self._out
            or self.borrowed_socket is not None
            or self._drain_until is not None
        ):
            return False
        if (
            work.receivers
            or work.requests
            or work.running.is_stopping
            or not work.window.is_empty
            or len(self.leases)
        ):
            return False
        return (
            self._question is None
            and self._decoder.is_empty
            and not self._transport.get_write_buffer_size()
        )

    def plain_socket(self) -> int | None:
        """Returns the socket's file descriptor, or None if it uses TLS or is closing."""
        socket = self._transport.get_extra_info("socket")
        is_plain = self._transport.get_extra_info("sslcontext") is None
        return (
            socket.fileno()
            if socket is not None and is_plain and not self._transport.is_closing()
            else None
        )

    def lend(self, borrowed: BorrowedSocket) -> None:
        """Leaves the socket alone until `take_back`."""
        self._transport.pause_reading()
        self.borrowed_socket = borrowed

    def take_back(self) -> None:
        """Ends the borrow, if there is one. What a caller has read may end the session."""
        borrowed = self.borrowed_socket
        if borrowed is not None:
            # A signal handler finds the borrow here for as long as the event loop may wait for its
            # lock.
            borrowed.recall()
            self.borrowed_socket = None
            self._heard_at = self._said_at = self.answered_at = borrowed.answered_at
            self._transport.resume_reading()
            borrowed.hand_over()

    def adopt(self, id: int, sent: SentPublish, unwritten: bytes, read: bytes) -> None:
        """Goes on with a PUBLISH that a caller has begun."""
        self._sent[id] = sent
        self.publishing += 1
        self.publishing_bytes += sent.batch.size
        self._transport.write(unwritten)
        if read:
            self.data_received(read)

    # Writing.

    def _ask_who_is_there(self) -> None:
        """Sends CLUSTER_STATUS as a liveness probe, which also discovers the other nodes."""
        self._question = self.next_id()
        self._put(encode_frame(opcode.CLUSTER_STATUS, self._question, b""))
        self.wake()

    def _pump(self) -> None:
        self._is_scheduled = False
        self._write()

    def _write(self) -> None:
        self.take_back()
        if self.is_over:
            return
        self.pumped_at = monotonic()
        for note in self.leases.take_notes():
            self._send_note(note)
        if self.work.requests:
            self._send_requests()
        if self.work.publish_queues:
            self._send_publishes()
        if self.work.is_closing:
            self._finish_closing()
        self._flush()
        self._leave_when_done()
        self._arm()

    def _send_note(self, note: Note) -> None:
        payload = note.payload()
        if note.leases and note.action.settles:
            self.work.settlements.add(note.action.opcode, payload, len(note.leases))
        if note.waiters is not None:
            self._send(note.action.opcode, payload, _SentNote(note))
            self.is_unconfirmed = False
        else:
            self._put(encode_frame(note.action.opcode, None, payload))
            self.is_unconfirmed = (
                self.is_unconfirmed or note.action.opcode != opcode.EXTEND_VISIBILITY
            )

    def _may_send(self) -> bool:
        """Whether the transport has capacity. Until then, work stays queued and cancellable."""
        return (
            self._drain_until is None and not self._is_blocked and self._out_bytes < OUT_BYTES_MAX
        )

    def _send_requests(self) -> None:
        for request in list(self.work.requests):
            if not self._may_send():
                return
            del self.work.requests[request]
            request.refresh(self.began)
            if len(request.payload) + 4 > self.agreed.max_frame_bytes:
                request.fail(too_large(len(request.payload), self.agreed.max_frame_bytes - 4))
            else:
                request.id = self._send(request.opcode, request.payload, request)

    def _send_publishes(self) -> None:
        """Turns waiting batches into PUBLISH frames, queue after queue, as far as window and
        transport allow.
        """
        agreed, queues = self.agreed, self.work.publish_queues
        while queues and self._may_send():
            has_room = (
                self.publishing < agreed.window_requests
                and self.publishing_bytes + BATCH_BYTES_MAX < agreed.window_bytes
            )
            if self.publishing and not has_room:
                return
            queue = queues.pop(0)
            batch = queue.take(agreed.max_frame_bytes // 2)
            if batch is None:
                queue.is_listed = False
                continue
            queues.append(queue)
            batch = in_time(self.work, batch)
            if batch is None:
                continue
            payload = queue.payload([entry.item for entry in batch.entries], batch.atomic)
            payload += queue.description(self.token)
            if len(payload) + 4 > agreed.max_frame_bytes:
                resolve_all(
                    self.work, batch.entries, too_large(len(payload), agreed.max_frame_bytes - 4)
                )
                continue
            self.publishing += 1
            self.publishing_bytes += batch.size
            self._send(opcode.PUBLISH, payload, SentPublish(queue, batch))

    def _finish_closing(self) -> None:
        """Marks a closing session as done once everything is sent and confirmed."""
        waits = self.work.requests or self.work.publish_queues or self._later
        if self._is_done or self._sent or (waits and self._drain_until is None):
            return
        if self.is_unconfirmed:
            # An empty confirmed ACK acts as a barrier for all earlier frames.
            self._send_note(Note(ACK, []))
        else:
            self._is_done = not waits

    def _leave_when_done(self) -> None:
        if self._out_bytes:
            return
        if self._is_deposed:
            self._leave_former_leader()
        elif self._is_done:
            self._finish(Exit("closed"), self._transport.close)
        elif self._drain_until is not None:
            is_quiet = not self._sent and (
                self.work.is_closing or (self.leases.are_claimable and not self.work.calls)
            )
            if is_quiet or monotonic() >= self._drain_until:
                self._notify_handlers()
                self.leases.release_unclaimable()
                for note in self.leases.take_notes():
                    self._send_note(note)
                self._flush()
                self._finish(
                    Exit("goaway", "the broker is going away", self._leader), self._transport.close
                )

    def _send(self, code: int, payload: bytes, sent: Sent) -> int:
        id = self.next_id()
        self._sent[id] = sent
        self._put(encode_frame(code, id, payload))
        return id

    def next_id(self) -> int:
        """A request id that is not in use."""
        while True:
            self._last_id = 1 if self._last_id >= REQUEST_ID_MAX else self._last_id + 1
            if self._last_id not in self._sent:
                return self._last_id

    def _put(self, frame: bytes) -> None:
        self._out.append(frame)
        self._out_bytes += len(frame)

    def _flush(self) -> None:
        if self._out_bytes:
            data = self._out[0] if len(self._out) == 1 else b"".join(self._out)
            self._out.clear()
            self._out_bytes = 0
            now = monotonic()
            self._warn_if_blocked(now)
            self._said_at = now
            self._transport.write(data)

    # Reading.

    def _receive(self, frame: Frame) -> None:
        code, id = frame.opcode, frame.request_id
        if code == opcode.MESSAGE:
            deliver = decode_deliver(frame.payload)
            receiver = self.work.receivers.get(deliver.subscription)
            if receiver is None:
                # These messages were in flight when UNSUBSCRIBE was sent.
                self._release(frame.payload, deliver.messages)
            else:
                receiver.delivered(self, frame.payload, deliver)
        elif code == opcode.ERROR:
            self._on_error(id, decode(WireError, frame.payload))
        elif code == opcode.CALL:
            self._on_call(decode(Call, frame.payload))
        elif code == opcode.RECALL:
            self._on_recall(decode(Recall, frame.payload))
        elif code == opcode.GOAWAY:
            away = decode(GoAway, frame.payload)
            if self._drain_until is None:
                self._drain_until = monotonic() + DRAIN_LIMIT
                self._leader = away.leader
            self.wake()
        elif code == opcode.CLUSTER_STATUS_RESPONSE:
            status = decode(ClusterStatusResponse, frame.payload)
            self._others = [
                member.client_address
                for member in status.members
                if member.id != status.node_id and member.client_address
            ]
        elif id is not None:
            sent = self._forget(id)
            if sent is None:
                self.orphaned(code, frame.payload)
            else:
                sent.answered(self, frame)
        elif code == opcode.SUBSCRIPTION_ENDED:
            ended = decode(SubscriptionEnded, frame.payload)
            self._end_subscription(ended.subscription, ended.reason)
        # Heartbeats and unknown opcodes are ignored.

    def _forget(self, id: int) -> Sent | None:
        self.answered_at = self._heard_at
        self.wake()
        return self._sent.pop(id, None)

    def orphaned(self, code: int, payload: bytes) -> None:
        """Discards the reply to a cancelled request, releasing any fetched messages."""
        if code == opcode.FETCHED:
            self._release(payload, decode_fetched(payload).messages)

    def _release(self, data: bytes, messages: list[tuple[int, int]]) -> None:
        self.leases.release(lease_ids(data, messages))

    def _on_recall(self, recall: Recall) -> None:
        if recall.ended:
            self.leases.end(recall.lease_ids, recall.ended, recall.cancel)
        else:
            self.leases.recall(recall.lease_ids)
        for receiver in self.work.receivers.values():
            receiver.recalled()
        for cancel in list(self.work.cancellers) if recall.ended else ():
            cancel()

    def _on_error(self, id: int | None, wire: WireError) -> None:
        error = from_wire(wire)
        if error.code == "not-leader" and wire.subscription is None:
            # Leave the request pending, so that it is treated as on a lost connection.
            self.depose(error.details)
        elif id is not None:
            sent = self._forget(id)
            if wire.call_not_started and isinstance(sent, CallRequest):
                sent.turned_away(self, error)
            elif sent is not None:
                sent.refused(self, error)
        elif wire.subscription is not None:
            self._end_subscription(wire.subscription, wire)
        elif isinstance(error, ProtocolError):
            raise error
        elif "waiting" in error.details:
            warn_once(error.message, queue=error.details.get("queue", ""))
        # Others are about frames that have no answer.

    def depose(self, details: Mapping[str, str]) -> None:
        """Ends the session after a leader change. Pending requests have unknown outcomes.

        In a planned handover the node still answers calls, so the session waits for that.
        """
        self._is_deposed = True
        self._leader = details.get("leader", "")
        self._drain_until = monotonic() + (LAST_CALLS_LIMIT if "answers_calls" in details else 0.0)
        self._leave_former_leader()
        self._arm()

    def _leave_former_leader(self) -> None:
        awaits_call = any(isinstance(request, CallRequest) for request in self.waiting())
        if not awaits_call or monotonic() >= (self._drain_until or 0.0):
            self._finish(
                Exit("goaway", "the broker is no longer the leader", self._leader),
                self._transport.abort,
            )

    def _on_call(self, call: Call) -> None:
        # One that crossed an UNSUBSCRIBE is answered like any other: the broker would not give it
        # to somebody else.
        receiver = self.work.receivers.get(call.subscription) or self._ending.get(call.subscription)
        if receiver is None:
            give_back(self, call)
        else:
            receiver.called(self, call)

    def _end_subscription(self, number: int, reason: WireError | None) -> None:
        self.leases.lose(number)
        receiver = self.work.receivers.pop(number, None)
        if receiver is not None:
            if reason is not None and reason.message.endswith("queue was deleted"):
                # The broker identifies the subscription only by its number.
                reason.message += f" (queue `{receiver.queue}`)"
            receiver.ended(None if reason is None else from_wire(reason))

    def parted(self, receiver: Receiver) -> None:
        """Records that an UNSUBSCRIBE has completed."""
        self._ending.pop(receiver.number, None)
        if not self._ending:
            self._parted.set()

    async def all_parted(self, limit: float) -> bool:
        """Returns whether all pending UNSUBSCRIBEs complete within `limit` seconds."""
        if self._ending and not self.is_over:
            self._parted.clear()
            await within(self._parted, limit)
        return not self._ending or self.is_over

    # Timers.

    def _arm(self) -> None:
        """Sets the timer to the earliest deadline."""
        if self.is_over:
            return
        due = min(self._said_at + self.agreed.heartbeat, self._heard_at + self.agreed.silence)
        if self.leases.sweep_due is not None:
            due = min(due, self.leases.sweep_due)
        if self._drain_until is not None:
            due = min(due, self._drain_until)
        for at, _ in self._later:
            due = min(due, at)
        if due < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = due
            self._timer = self._loop.call_later(max(0.0, due - monotonic()), self._tick)

    def _tick(self) -> None:
        self.take_back()
        if self.is_over:
            return
        now = monotonic()
        self._timer = None
        self._timer_at = float("inf")
        if now >= self._heard_at + self.agreed.silence:
            self.lose(TimeoutError(f"the broker was silent for {self.agreed.silence:g} s"))
            return
        due = [act for at, act in self._later if at <= now]
        self._later = [(at, act) for at, act in self._later if at > now]
        for act in due:
            act()
        self._send_due_frames(now)
        self._pump()

    def _warn_if_blocked(self, now: float) -> None:
        """Warns if the heartbeat, due at half the broker's timeout, is well overdue."""
        quiet = now - self._said_at
        if quiet >= self.agreed.silence * 0.75:
            warn(
                f"the event loop was blocked, and no heartbeat left for {quiet:.1f} s. After "
                f"{self.agreed.silence:g} s the broker closes the "
                f"connection and delivers its messages again. {BLOCKED_ADVICE}"
            )

    def _send_due_frames(self, now: float) -> None:
        self.leases.sweep(now)
        if now >= self._said_at + self.agreed.heartbeat and not self._out_bytes:
            if self._is_blocked:
                # The write buffer is full, so a heartbeat would not help.
                self._said_at = now
            else:
                self._put(encode_frame(opcode.HEARTBEAT, None, b""))

    # Shutdown.

    def _notify_handlers(self) -> None:
        for notify in self.work.before_disconnect:
            notify()

    def _finish(self, how: Exit, close: Callable[[], None]) -> None:
        self.take_back()
        if self.is_over:
            return
        self._warn_if_blocked(monotonic())
        self.ended.set_result(how)
        if self._timer is not None:
            self._timer.cancel()
        close()
        self._notify_handlers()
        self.leases.disconnected(how.why)
        self.work.settlements.expire()
        sent = list(self._sent.values())
        self._sent.clear()
        for one in sent:
            one.lost(self)
        for _, act in self._later:
            act()
        self._later.clear()
        self.work.requests = {**dict.fromkeys(self.again), **self.work.requests}
        put_back(self.work, self.batches)
        for receiver in list(self.work.receivers.values()):
            receiver.lost()


class _SentConsume:
    """A CONSUME without an answer."""

    def __init__(self, receiver: Receiver) -> None:
        self._receiver = receiver

    def answered(self, session: Session, frame: Frame) -> None:
        expect(frame, opcode.CONSUME_ACK)
        ack = decode(ConsumeAck, frame.payload)
        if ack.contract_unknown:
            warn_of_contract(self._receiver.queue, session.work.unknown_contracts)
        self._receiver.opened(ack)

    def refused(self, session: Session, error: QwerqError) -> None:
        """Resubscribes after a retryable error, and otherwise ends the subscription."""
        receiver, receivers = self._receiver, session.work.receivers
        if receivers.get(receiver.number) is not receiver:
            return
        if error.retryable and (receiver.was_open or error.code != "storage-full"):
            session.after(error.retry_after or RESUBSCRIBE_PAUSE, self._again(session))
        else:
            del receivers[receiver.number]
            receiver.ended(error)

    def _again(self, session: Session) -> Callable[[], None]:
        def again() -> None:
            if (
                not session.is_over
                and session.work.receivers.get(self._receiver.number) is self._receiver
            ):
                session.open(self._receiver)

        return again

    def lost(self, session: Session) -> None:
        """The next connection opens all subscriptions."""


class _SentUnsubscribe:
    """An UNSUBSCRIBE without an answer."""

    def __init__(self, receiver: Receiver, done: Future[None]) -> None:
        self._receiver = receiver
        self._done = done

    def answered(self, session: Session, frame: Frame) -> None:
        expect(frame, opcode.SUBSCRIPTION_ENDED)
        self.lost(session)

    def refused(self, session: Session, error: QwerqError) -> None:
        """Treats a refusal as success, since the subscription is gone either way."""
        self.lost(session)

    def lost(self, session: Session) -> None:
        """The connection took the subscription with it."""
        session.parted(self._receiver)
        if not self._done.done():
            self._done.set_result(None)


class _SentNote:
    """A settlement that is to be confirmed."""

    def __init__(self, note: Note) -> None:
        self._note = note

    def answered(self, session: Session, frame: Frame) -> None:
        is_extension = self._note.action.opcode == opcode.EXTEND_VISIBILITY
        expect(frame, opcode.EXTEND_VISIBILITY_ACK if is_extension else opcode.SETTLED)
        refused = {lease.index: lease.error for lease in decode(Settled, frame.payload).refused}
        for index, waiter in enumerate(self._note.waiters or ()):
            if waiter.done():
                continue
            if index in refused:
                error = refused[index]
                waiter.set_exception(stale_lease() if error is None else from_wire(error))
            else:
                waiter.set_result(None)

    def refused(self, session: Session, error: QwerqError) -> None:
        self._note.fail(error)

    def lost(self, session: Session) -> None:
        session.is_unconfirmed = True
        session.leases.unanswered(self._note)
