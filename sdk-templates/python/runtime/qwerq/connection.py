"""Keeps the client connected: starts a session, and reconnects when it is lost."""

import asyncio
import atexit
import os
import random
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from time import monotonic
from weakref import WeakKeyDictionary

from . import opcode
from .backoff import Backoff, Reconnect
from .codec import encode
from .connect import Greeting, Link, connect_any, connect_one
from .errors import (
    ClosedError,
    ConnectError,
    DisconnectedError,
    FaultError,
    QwerqError,
    copy_to_raise,
)
from .frame import FRAME_BYTES_DEFAULT
from .probes import connect_with_probes
from .publish_sent import fail_late, resolve_all
from .report import FOLD_INTERVAL, flush, log, printable, warn
from .request import Receiver, Request, Work
from .session import Exit, Session
from .time_limit import within

__all__ = ["Connection"]

ELECTION_TIMEOUT = 10.0
"""How many seconds the first connection waits for a cluster that has no leader."""

ELECTION_PAUSE_MAX = 0.5
"""The maximum retry delay during an election, in seconds."""

LOOK_AGAIN = 0.25
"""Seconds between probes for a new leader while the current one is unresponsive."""

CLOSE_TIMEOUT = 5.0
"""How many seconds a closing client waits for a broker that does not answer."""

OFFLINE_WAIT = 10.0
"""How many seconds into an outage confirmed settlements and extensions wait for a connection."""

FIRST_PAUSE_MAX = 1.0
"""The longest wait between two attempts to make the first connection."""

SLOW_PUBLISH = 5.0
"""Seconds after which an unanswered publish is logged."""

FRAME_OVERHEAD = 64 << 10
"""Frame bytes beyond payload and headers; see max_message_bytes in docs/reference/protocol.md."""

ENDS_UNCONFIRMED = (
    "the program is exiting, but the broker has not confirmed the last acks or submitted "
    "messages. Close the client before exiting"
)

# Maps each connection to the ID of the process that created it.
_connections: WeakKeyDictionary[Connection, int] = WeakKeyDictionary()


class Connection:
    """The connection of one client, through all its sessions."""

    def __init__(
        self,
        work: Work,
        addresses: Sequence[str],
        greeting: Greeting,
        reconnect: Reconnect | None,
        wait: float,
        grace: float,
    ) -> None:
        self.work = work
        self._loop = asyncio.get_running_loop()
        # The error that new requests raise, or None while the client is open.
        self.closed: QwerqError | None = None
        # Whether the most recent broker was a cluster node.
        self.is_cluster = False
        # Whether the most recent broker recognizes a resent message by its retry key.
        # Bytes that one frame carries, as last negotiated.
        self.frame_room = FRAME_BYTES_DEFAULT - FRAME_OVERHEAD
        self.grace = grace
        # Handler tasks to cancel when the grace period expires.
        self.handlers: set[asyncio.Task[None]] = set()
        # The ID of the worker that is opening its subscriptions, or 0.
        self.opening_worker = 0
        self._workers = 0
        self._addresses = addresses
        self._greeting = greeting
        self._backoff = Backoff(reconnect)
        self._wait = wait
        self._session: Session | None = None
        self._running: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None
        self._ended = asyncio.Event()
        self._is_unconfirmed = False
        self._is_watching_publishes = False
        self._is_loop_ending = False
        _connections[self] = os.getpid()

    @property
    def session(self) -> Session | None:
        """The session, while there is one."""
        session = self._session
        return None if session is None or session.is_over else session

    @property
    def state(self) -> str:
        """`connected`, `reconnecting` or `closed`."""
        if self._ended.is_set() or self._loop.is_closed():
            return "closed"
        return "reconnecting" if self.session is None else "connected"

    def wake(self) -> None:
        """Schedules the session to send pending work."""
        if self._session is not None:
            self._session.wake()

    def wake_to_publish(self) -> None:
        """Like `wake`, and starts watching for slow publishes."""
        self.wake()
        if not self._is_watching_publishes:
            self._is_watching_publishes = True
            self._watch_publishes(-1, 0.0)

    def _watch_publishes(self, answers: int, since: float) -> None:
        """Periodically warns if the reply count has stayed at `answers` since `since`."""
        if self.work.window.is_empty:
            self._is_watching_publishes = False
            return
        now = monotonic()
        if answers != self.work.publish_answers:
            since = now
        elif now - since >= SLOW_PUBLISH:
            why = (
                "there is no connection"
                if self.session is None
                else f"{self.session.address} does not answer"
            )
            warn(f"a publish has waited {now - since:.0f} s for a broker: {why}")
        self._loop.call_later(
            SLOW_PUBLISH / 5, self._watch_publishes, self.work.publish_answers, since
        )

    def halt(self) -> None:
        """Stops handing out messages ahead of shutdown. Safe in any thread or signal handler."""
        for receiver in list(self.work.receivers.values()):
            receiver.halt()

    def check_loop(self) -> None:
        """Raises `RuntimeError` in a foreign event loop, where results would never arrive."""
        if self.closed is None and asyncio.get_running_loop() is not self._loop:
            raise RuntimeError(
                "the client belongs to another event loop; connect one in this event loop, or "
                "share a `SyncClient` among threads"
            )

    @contextmanager
    def as_worker(self) -> Generator[None]:
        """Marks the subscriptions that the block creates as one worker's. It must not await."""
        self._workers += 1
        self.opening_worker = self._workers
        try:
            yield
        finally:
            self.opening_worker = 0

    def open(self, receiver: Receiver) -> None:
        """Opens a subscription or a responder, on this connection and on all later ones. Raises
        RefusedError when it cannot be written.
        """
        self.check_loop()
        encode(receiver.consume())
        self.work.receivers[receiver.number] = receiver
        if self.session is not None:
            self.session.open(receiver)

    async def connect(self) -> None:
        """Connects for the first time."""
        began = monotonic()
        pause = 0.05
        while True:
            try:
                link = await connect_any(None, self._addresses, self._greeting, is_first=True)
                break
            except ConnectError as error:
                # Refusals are not `ConnectError`, so they are not retried.
                timeout = (
                    self._wait if error.electing is None else max(self._wait, ELECTION_TIMEOUT)
                )
                left = began + timeout - monotonic()
                if left <= 0:
                    raise
                warn(f"waiting for a broker: {error}")
                await asyncio.sleep(min((error.electing or pause) * (1 + random.random()), left))
                pause = min(pause * 2, FIRST_PAUSE_MAX)
        self.take_over(link)

    def take_over(self, link: Link) -> None:
        """Starts the first session on an established link."""
        self._running = asyncio.get_running_loop().create_task(
            self._run(self._begin(link)), name="qwerq connection"
        )

    async def request(self, request: Request) -> tuple[bytes, Session]:
        """Sends a request once connected, and returns the reply and the session it used."""
        if self.closed is not None:
            raise copy_to_raise(self.closed)
        self.check_loop()
        if request.opcode == opcode.FETCH and self.work.running.is_stopping:
            raise ClosedError()
        self.work.requests[request] = None
        self.wake()
        try:
            reply = await request.reply
        except asyncio.CancelledError:
            if (
                request.reply.done()
                and not request.reply.cancelled()
                and not isinstance(reply := request.reply.result(), QwerqError)
            ):
                # The reply and the cancellation have come in the same turn of the event loop.
                payload, session = reply
                session.orphaned(request.expect, payload)
            raise
        finally:
            if not request.reply.done() or request.reply.cancelled():
                self._cancel(request)
        if isinstance(reply, QwerqError):
            raise copy_to_raise(reply)
        return reply

    def _cancel(self, request: Request) -> None:
        """Cancels a request whose caller has stopped waiting."""
        request.is_cancelled = True
        if self.work.requests.pop(request, request) is None:
            return
        if self.session is not None:
            self.session.cancel(request)

    def _begin(self, link: Link) -> Session:
        session = Session(self.work, link)
        self._session = session
        self.is_cluster = link.agreed.is_cluster
        self.frame_room = max(link.agreed.max_frame_bytes - FRAME_OVERHEAD, 1024)
        link.hand_over(session)
        return session

    async def _run(self, session: Session) -> None:
        """Runs sessions and reconnects between them, for the client's lifetime."""
        try:
            while True:
                leader = await self._follow(session)
                if leader is None:
                    self._end(ClosedError())
                    return
                self._backoff.lasted(monotonic() - session.began)
                self._backoff.hurry(is_failover=session.agreed.is_cluster)
                session = self._begin(await self._reconnect(leader))
        except QwerqError as error:
            log.error("the client gives up: %s", printable(str(error)))
            self._end(error)
        except Exception as error:
            log.exception("the client gives up after an internal error")
            self._end(FaultError("internal", f"the client has failed: {error!r}"))
        except BaseException as error:
            # The event loop is ending.
            try:
                if (
                    isinstance(error, asyncio.CancelledError)
                    and not self._ended.is_set()
                    and not self._is_loop_ending
                ):
                    await self._end_with_loop()
            finally:
                if self.session is not None:
                    self.session.lose("the program ends")
                self._end(ClosedError())
            raise

    async def _end_with_loop(self) -> None:
        """Flushes acks and publishes while `asyncio.run` waits for its cancelled tasks."""
        self._is_loop_ending = self.work.running.is_stopping = True
        session = self.session
        if session is None:
            self._end(ClosedError())
        else:
            self._running = self._loop.create_task(self._run(session), name="qwerq connection")
            for receiver in list(self.work.receivers.values()):
                receiver.stop_taking()
            # The other cancelled tasks settle what they have.
            await asyncio.sleep(0)
            try:
                await self._leave(monotonic())
            except DisconnectedError:
                pass  # only the log is left to hear of it
        if self._is_unconfirmed:
            warn(ENDS_UNCONFIRMED)

    async def _follow(self, session: Session) -> str | None:
        """Waits for the session to end. Returns the next address to try, or None to stop."""
        watch = asyncio.ensure_future(self._watch(session)) if session.agreed.is_cluster else None
        try:
            how: Exit = await asyncio.shield(session.ended)
        finally:
            if watch is not None:
                watch.cancel()
        successor = (
            watch.result() if watch is not None and watch.done() and not watch.cancelled() else None
        )
        if how.how == "closed":
            await within(session.gone, 1.0)
            return None
        if self.work.is_closing:
            self._is_unconfirmed = self._is_unconfirmed or session.is_unconfirmed
            if not self.work.has_any():
                return None
        warn(f"the connection to {session.address} is lost: {how.why}")
        # Whoever led last is the likeliest to lead again.
        return how.leader or successor or session.address

    async def _watch(self, session: Session) -> str | None:
        """Ends an unresponsive session if another node is now leader, and returns that node.

        A paused or partitioned leader does not close its connections, and only a new leader accepts
        clients. Advertised addresses may be unreachable from outside the cluster's network, so a
        client connected through a configured address also probes the other configured ones.
        """
        given: Sequence[str] = self._addresses if session.address in self._addresses else ()
        while not session.is_over:
            await asyncio.sleep(LOOK_AGAIN)
            told = session.successors()
            for other in dict.fromkeys([*given, *told]) if told else ():
                if other == session.address:
                    continue
                try:
                    link = await connect_one(other, self._greeting)
                except QwerqError, OSError:
                    continue
                link.transport.abort()
                if session.successors():
                    session.lose("the node does not answer, and another node is now the leader")
                    return other
                break
        return None

    async def _reconnect(self, leader: str) -> Link:
        """Reconnects with backoff, or raises the last error."""
        last: QwerqError = DisconnectedError(False)
        lost_at = log_at = monotonic()
        connect = connect_with_probes if self._backoff.is_default else connect_any
        while (pause := self._next_pause(last)) is not None:
            await asyncio.sleep(pause)
            try:
                link = await connect(leader, self._addresses, self._greeting)
            except ConnectError as error:
                # The addresses are in random order, so the log would not fold these lines.
                if monotonic() >= log_at:
                    warn(f"waiting for a broker: {error}")
                    log_at = monotonic() + FOLD_INTERVAL
                last = error
                if monotonic() - lost_at >= OFFLINE_WAIT:
                    self.work.leases.fail_waiters()
                fail_late(self.work)
                continue
            self._backoff.connected()
            log.info("connected to %s again", link.address)
            return link
        raise last

    def _next_pause(self, last: QwerqError) -> float | None:
        """Returns the delay before the next attempt, or None if the attempts are used up."""
        if (extra := self._backoff.extra()) is not None:
            return extra
        leases = self.work.leases
        pause = self._backoff.next(
            has_claims=len(leases) > 0 or leases.has_unsent,
            is_outage=isinstance(last, ConnectError) and not last._is_refusal,
        )
        if pause is None or not isinstance(last, ConnectError) or last.electing is None:
            return pause
        # The cluster is there, and an election takes a moment only.
        return max(last.electing, min(pause, ELECTION_PAUSE_MAX)) + random.random() * last.electing

    async def close(self) -> None:
        """Implements `Client.close`. Running handlers can publish and call until they finish."""
        self.check_loop()
        closing = self.begin_close()
        try:
            await asyncio.shield(closing)
        finally:
            if closing.done() and not closing.cancelled():
                self.work.unreported.closed()

    def begin_close(self) -> asyncio.Task[None]:
        """`close` without waiting."""
        if self._closing is None:
            self._closing = asyncio.get_running_loop().create_task(
                self._close(), name="qwerq close"
            )
            # Mark the exception as retrieved; `close` raises it to its caller.
            self._closing.add_done_callback(lambda task: task.cancelled() or task.exception())
        return self._closing

    async def settle_all(self) -> None:
        """Releases unsettled messages and confirms settlements at exit without `close`.

        The connection stays open, because other exit handlers may publish.
        """
        is_heard = await self._stop_taking()
        session = self.session
        if session is not None:
            session.leases.give_back()
            session.catch_up()
        is_unconfirmed = self.work.leases.has_unsent if session is None else session.is_unconfirmed
        if is_unconfirmed and not (is_heard and await self._confirm()):
            warn(
                "the program is exiting, but the broker has not confirmed its last acks; "
                "their messages may be delivered again"
            )
        flush()

    async def _confirm(self) -> bool:
        """Returns whether the broker confirms all settlements within `CLOSE_TIMEOUT`."""
        confirmed = self.work.leases.confirm_all()
        await asyncio.wait([confirmed], timeout=CLOSE_TIMEOUT)
        return confirmed.done() and confirmed.exception() is None

    async def _close(self) -> None:
        if not self._ended.is_set():
            await self._shut_down()
        self.work.unreported.check()

    async def _shut_down(self) -> None:
        running = self.work.running
        running.is_stopping = True
        began = monotonic()
        is_heard = await self._stop_taking()
        await running.finished(self.grace)
        await self._leave(monotonic() if is_heard else began)

    async def _stop_taking(self) -> bool:
        """Unsubscribes, and returns whether the broker confirmed. Calls may arrive until then."""
        for receiver in list(self.work.receivers.values()):
            receiver.stop_taking()
        waiting = [*self.work.requests, *(self.session.waiting() if self.session else ())]
        for request in [request for request in waiting if request.opcode == opcode.FETCH]:
            self._cancel(request)
            request.fail(ClosedError())
        return self.session is None or await self.session.all_parted(CLOSE_TIMEOUT)

    async def _leave(self, since: float) -> None:
        """Finishes closing, once handlers are done or the grace period has expired."""
        for handler in self.handlers:
            handler.cancel()
        session = self.session
        if session is not None or self.work.has_any():
            self.work.leases.give_back()
        if session is not None:
            for request in session.waiting():
                self._cancel(request)
                request.fail(request.disconnected_error())
        self.work.is_closing = True
        self.closed = ClosedError()
        self.work.window.close()
        if session is None and not self.work.has_any():
            self._abandon()
        self.wake()
        while not self._ended.is_set():
            answered = max(since, self.session.answered_at if self.session is not None else 0.0)
            left = answered + CLOSE_TIMEOUT - monotonic()
            if left > 0:
                await within(self._ended, left)
                continue
            # The last frames may not have reached the broker.
            self._is_unconfirmed = self._is_unconfirmed or self.session is not None
            self._abandon()
        if self._is_unconfirmed:
            raise DisconnectedError(True)

    def _abandon(self) -> None:
        """Closes the client without flushing."""
        if self._running is not None:
            self._running.cancel()
        if self.session is not None:
            self.session.lose("the client is closed")
        self._end(ClosedError())

    def _end(self, error: QwerqError) -> None:
        """Marks the client as permanently closed, and fails all pending work with `error`."""
        if self._ended.is_set():
            return
        self.closed = error
        work = self.work
        work.window.close(error)
        if work.leases.has_unsent:
            # This is not an error, because no message is lost.
            warn("the last settlements were not sent, so their messages may be delivered again")
        work.leases.close()
        is_unsent = False
        for queue in work.publish_queues:
            while (batch := queue.take(FRAME_BYTES_DEFAULT)) is not None:
                # A batch sent on any earlier connection may have been stored.
                is_unsent = True
                resolve_all(
                    work, batch.entries, error if batch.lost_at is None else DisconnectedError(True)
                )
        work.publish_queues.clear()
        for request in work.requests:
            is_unsent = True
            request.fail(error)
        work.requests.clear()
        for receiver in list(work.receivers.values()):
            receiver.ended(None if isinstance(error, ClosedError) else error)
        work.receivers.clear()
        self._is_unconfirmed = self._is_unconfirmed or is_unsent
        self._ended.set()
        flush()


@atexit.register
def _warn_at_exit() -> None:
    """Warns of unsent work in event loops that were stopped without cancelling their tasks."""
    for connection, process in list(_connections.items()):
        if process != os.getpid() or connection._ended.is_set() or connection._loop.is_running():
            continue
        if not connection.work.window.is_empty or connection.work.leases.has_notes:
            warn(ENDS_UNCONFIRMED)
