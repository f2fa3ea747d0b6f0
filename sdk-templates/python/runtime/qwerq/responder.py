"""Runs call handlers, with a concurrency limit and each caller's deadline."""

import asyncio
from asyncio import Future
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar, copy_context
from time import monotonic
from typing import Any, cast

from .abandoned import Abandoned
from .attempt import awaited, ends_task, raise_if_fatal
from .codec import utf8
from .delivery import Decode
from .delivery_decoder import Deliver
from .errors import ClosedError, DecodeError, QwerqError
from .event_loop import take_error
from .failure import INTERNAL, handler_error, is_relayed_fault
from .hooks import Hooks, run_around
from .report import warn, warn_once
from .subscription import PREFETCH_MAX, TURN, checked
from .threads import Threads
from .unawaited import watched
from .wire import ROLE_SERVE, Call, CallResponse, Consume, ConsumeAck, Error, Header
lazy from .connection import Connection
lazy from .session import Session

__all__ = ["HANDLED_CALL", "Request", "Responder", "give_back", "headers_of"]


CONCURRENCY_DEFAULT = 32

TOO_LATE = Error(2003, "timeout", "the caller has stopped waiting")

HANDLED_CALL: ContextVar[bytes] = ContextVar("qwerq handled call", default=b"")
"""The id of the call whose handler is running. A stopping broker still accepts its calls."""


class _UndecodableRequest(DecodeError):
    """The caller's fault, unlike a `DecodeError` that a handler raises."""


class Request[T]:
    """An incoming call, with the decoded request in `body`."""

    def __init__(
        self, queue: str, body: T, headers: Mapping[str, str], schema_version: int, until: float
    ) -> None:
        self.queue = queue
        self.body = body
        self.headers = headers
        self.schema_version = schema_version
        """The contract version that validated the payload, or 0 if the queue has no contract."""
        self.reply_headers: dict[str, str] = {}
        """Headers to send with the reply. The handler may add to them."""
        self._until = until

    @property
    def remaining(self) -> float:
        """The seconds left until the caller's deadline, when the handler is cancelled."""
        return max(0.0, self._until - monotonic())


def headers_of(headers: Mapping[str, str] | None) -> list[Header]:
    """Validates headers and converts them to protocol messages."""
    for name, value in (headers or {}).items():
        utf8(name, "the name of a header")
        utf8(value, f"the header `{name}`")
    return [Header(name, value) for name, value in (headers or {}).items()]


class Responder:
    """Serves a queue's calls, across reconnects, until stopped. Returned by `Service.serve`."""

    def __init__(
        self,
        connection: Connection,
        number: int,
        queue: str,
        contract: bytes,
        concurrency: int | None,
        decode: Decode,
        encode: Callable[[Any], bytes],
        message_type: str,
        handler: Callable[[Any], Any],
        hooks: Sequence[Hooks] = (),
        descriptors: bytes = b"",
    ) -> None:
        """Internal; use `Service.serve`."""
        self.number = number
        self.was_open = False
        self.queue = queue
        self._connection = connection
        self._worker = connection.opening_worker
        self._contract = contract
        self._descriptors = descriptors
        self._concurrency = min(
            checked({"concurrency": concurrency}).get("concurrency") or CONCURRENCY_DEFAULT,
            PREFETCH_MAX,
        )
        self._decode = decode
        self._encode = encode
        self._message_type = message_type
        self._hooks = hooks
        self._abandoned = Abandoned(queue)
        self._threads = Threads(
            f"qwerq {queue}",
            self._concurrency,
            lambda thread, _: self._abandoned.add(thread, "a call"),
        )
        self._call = awaited(handler, self._threads)
        # The initial context variables of each handler call.
        self._context = copy_context()
        # Calls that wait until another one is over, and those that are being answered.
        self._line: deque[tuple[Session, Call, float]] = deque()
        self._running: set[asyncio.Task[None]] = set()
        self._is_over = False
        self._ready: Future[None] = asyncio.get_running_loop().create_future()
        self._ended: Future[None] = asyncio.get_running_loop().create_future()
        for future in (self._ready, self._ended):
            future.add_done_callback(lambda future: future.cancelled() or future.exception())
        closed = connection.closed or (
            ClosedError() if connection.work.running.is_stopping else None
        )
        if closed is not None:
            self.ended(closed)
        else:
            connection.open(self)

    async def ready(self) -> None:
        """Waits until the broker accepts the subscription, or raises the broker's error."""
        await asyncio.shield(self._ready)

    async def wait(self) -> None:
        """Waits until serving has stopped and all calls are answered.

        Raises the error that ended the subscription, if any.
        """
        await asyncio.shield(self._ended)
        while self._running:
            await asyncio.wait(self._running)
        # A call that crosses the UNSUBSCRIBE still needs a thread.
        self._threads.replace()

    @watched
    async def stop(self) -> None:
        """Stops serving, and waits up to `grace` (25 s by default) for running handlers.

        Calls that have not started are passed to other responders.
        """
        heard = self.leave()
        if heard is not None:
            await heard
        if self._running:
            _, late = await asyncio.wait(self._running, timeout=self._connection.grace)
            for task in late:
                task.cancel()
        await self.wait()

    def leave(self) -> Future[None] | None:
        """Unsubscribes, and returns a future for the broker's confirmation.

        Calls that arrive before the confirmation are still answered.
        """
        work, session = self._connection.work, self._connection.session
        if work.receivers.pop(self.number, None) is None:
            return None
        for from_session, call, _ in self._line:
            give_back(from_session, call)
        self._line.clear()
        self.ended(None)
        return None if session is None else session.unsubscribe(self)

    # Callbacks from the connection; see `request.Receiver`.

    def consume(self) -> Consume:
        """See `request.Receiver`."""
        return Consume(
            subscription=self.number,
            queue=self.queue,
            prefetch=self._concurrency,
            concurrency=self._concurrency,
            role=ROLE_SERVE,
            limits_handlers=True,
            worker=self._worker,
            contract=self._contract,
            descriptors=self._descriptors,
        )

    def opened(self, ack: ConsumeAck) -> None:
        """See `request.Receiver`."""
        self.was_open = True
        if not self._ready.done():
            self._ready.set_result(None)

    def delivered(self, session: Session, data: bytes, deliver: Deliver) -> None:
        """A responder gets no messages."""

    def called(self, session: Session, call: Call) -> None:
        """See `request.Receiver`."""
        if call.warning:
            warn_once(call.warning, queue=self.queue)
        until = monotonic() + call.timeout_ms / 1000
        if len(self._running) < self._concurrency:
            self._begin(session, call, until)
        elif self._is_over:
            give_back(session, call)
        else:
            self._line.append((session, call, until))

    def recalled(self) -> None:
        """A responder gets no messages."""

    def lost(self) -> None:
        """See `request.Receiver`. Its callers have been told."""
        self._line.clear()

    def ended(self, error: QwerqError | None) -> None:
        """See `request.Receiver`."""
        self._is_over = True
        if not self._ready.done():
            self._ready.set_exception(error or ClosedError())
        if not self._ended.done():
            if error is None or isinstance(error, ClosedError):
                self._ended.set_result(None)
            else:
                self._ended.set_exception(error)

    def halt(self) -> None:
        """See `request.Receiver`. Calls are answered until the broker has heard of the stop."""

    def stop_taking(self) -> None:
        """See `request.Receiver`."""
        self.leave()

    def _begin(self, session: Session, call: Call, until: float) -> None:
        task = self._context.run(
            lambda: asyncio.Task(self._answer(session, call, until), name=f"qwerq {self.queue}")
        )
        self._running.add(task)
        self._connection.handlers.add(task)
        self._connection.work.running.begin()
        self._connection.work.calls += 1
        task.add_done_callback(self._finished)

    def _finished(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            take_error(task)
        self._running.discard(task)
        self._connection.handlers.discard(task)
        while self._line and len(self._running) < self._concurrency:
            session, call, until = self._line.popleft()
            if monotonic() < until:
                self._begin(session, call, until)
        self._connection.work.running.end()
        self._connection.work.calls -= 1
        if not self._connection.work.calls:
            # After a GOAWAY, the session may have waited only for this call.
            self._connection.wake()

    async def _answer(self, session: Session, call: Call, until: float) -> None:
        """The handler runs in this task, and its reply is noted before another task runs."""
        if monotonic() >= session.pumped_at + TURN:
            # The handlers before this one may have blocked the event loop.
            session.catch_up()
        task = cast("asyncio.Task[None]", asyncio.current_task())
        HANDLED_CALL.set(call.call_id)
        is_late = False

        def give_up() -> None:
            nonlocal is_late
            is_late = True
            task.cancel()
            self._abandoned.add(task, "a call")

        deadline = task.get_loop().call_later(until - monotonic(), give_up)
        try:
            session.respond(await self._reply(call, until))
        except BaseException as error:
            if is_late and isinstance(error, asyncio.CancelledError):
                answer = TOO_LATE
            elif ends_task(error):
                answer = Error(2005, "responder-lost", "the responder stopped before it replied")
            else:
                answer = handler_error(error, self.queue)
                self._log(error, answer)
            session.respond(CallResponse(call_id=call.call_id, error=answer))
            raise_if_fatal(error)
        finally:
            deadline.cancel()

    def _log(self, error: BaseException, answer: Error) -> None:
        """Logs a failure, unless it is the handler's deliberate answer or the caller's fault."""
        if answer.code == INTERNAL:
            text = f"a call failed: {answer.message}"
        elif is_relayed_fault(error, answer) and not isinstance(error, _UndecodableRequest):
            text = (
                f"a handler relayed an error; if it is expected, raise a CallError: {answer.name}"
            )
        else:
            return
        warn(text, queue=self.queue, error=error, extra={"queue": self.queue})

    async def _reply(self, call: Call, until: float) -> CallResponse:
        headers = {header.name: header.value for header in call.headers}
        request = Request(
            call.queue or self.queue, self._body(call), headers, call.schema_version, until
        )
        if monotonic() >= until:
            return CallResponse(call_id=call.call_id, error=TOO_LATE)
        reply = await run_around(
            self._hooks, "around_serve", self.queue, headers, lambda: self._call(request)
        )
        try:
            return CallResponse(
                call_id=call.call_id,
                payload=self._encode(reply),
                headers=headers_of(request.reply_headers),
            )
        except QwerqError as refusal:
            # The reply is wrong, not the request.
            raise TypeError(refusal.message) from None

    def _body(self, call: Call) -> Any:
        try:
            return self._decode(call.payload)
        except Exception as error:
            raise _UndecodableRequest(
                f"the request (queue {self.queue})", self._message_type, error
            ) from error


def give_back(session: Session, call: Call) -> None:
    """Returns an unstarted call for rerouting."""
    error = Error(2005, "responder-lost", "the responder is shutting down; call again")
    session.respond(CallResponse(call_id=call.call_id, error=error, not_started=True))
