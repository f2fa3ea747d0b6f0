"""Request/reply (RPC): calling and serving a queue, with typed messages or raw bytes."""

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, cast, overload

from .codec import decode
from .contract import CallContract, decoder, encode_message, type_name
from .delivery import raw
from .durations import Duration, milliseconds, seconds
from .errors import DecodeError, UnavailableError, from_wire
from .hooks import run_around
from .named_queue import create_named
from .outbox_row import headers_fit
from .queue import payload_of
from .report import warn_once
from .request import CallRequest
from .responder import HANDLED_CALL, Request, Responder, headers_of
from .time_limit import limited
from .unawaited import watched
from .wire import Call, CallResponse
lazy from .client import Client

if TYPE_CHECKING:
    from google.protobuf.empty_pb2 import Empty  # type: ignore[import, unused-ignore]

__all__ = ["Service"]


CALL_TIMEOUT = 30.0


class Service[I, O]:
    """A callable handle for a request/reply queue with request type `I` and reply type `O`.

    Example::

        shout = client.service("shout")
        responder = shout.serve(lambda request: request.body.upper())
        await responder.ready()
        assert await shout(b"hello", timeout=5) == b"HELLO"
    """

    def __init__(self, client: Client, queue: str | CallContract[Any, Any]) -> None:
        """Internal; use `Client.service`."""
        self._client = client
        self._contract = queue if isinstance(queue, CallContract) else None
        if isinstance(queue, CallContract):
            request, reply = queue.message, queue.reply
            self.name = queue.queue
            """The queue's name."""
            self._fingerprint = queue.fingerprint
            self._types = type_name(request), type_name(reply)
            self._encode: tuple[Callable[[Any], bytes], Callable[[Any], bytes]] = (
                lambda message: encode_message(request, message),
                lambda message: _encode_reply(reply, message),
            )
            self._decode: tuple[Callable[[bytes], Any], Callable[[bytes], Any]] = (
                decoder(request),
                decoder(reply),
            )
        else:
            self.name, self._fingerprint, self._types = queue, b"", ("message", "message")
            self._encode = (payload_of, payload_of)
            self._decode = (raw, raw)

    def named(self, name: str) -> Service[I, O]:
        """Returns a handle with the same contract that calls and serves the queue called `name`.

        Use it to call one replica. This does not contact the broker; see `create_named`.
        """
        return Service(self._client, name if self._contract is None else self._contract.named(name))

    @watched
    async def create_named(self, name: str) -> None:
        """Creates queue `name` with the options and the contract of this method on the broker.

        The broker then validates its requests and replies. It is safe to call this at every
        startup. See `Queue.create_named` for the errors.
        """
        await create_named(self._client.admin, self.name, name)

    @watched
    async def __call__(
        self,
        request: I,
        *,
        timeout: Duration = CALL_TIMEOUT,
        headers: Mapping[str, str] | None = None,
    ) -> O:
        """Sends a request to a responder and returns its reply.

        `timeout` defaults to 30 s. Raises `UnavailableError` (`no-responders`, `responder-lost`,
        `overloaded` or `timeout`), or the error that the responder sent.
        """
        limit = seconds(timeout)
        added: dict[str, str] = {}
        return await run_around(
            self._client._hooks,
            "around_call",
            self.name,
            added,
            lambda: self._send(request, limit, _call_headers(added, headers or {})),
        )

    call = __call__

    async def _send(self, request: I, limit: float, headers: Mapping[str, str]) -> O:
        call = Call(
            self.name,
            self._encode[0](request),
            headers_of(headers),
            max(1, milliseconds(limit)),
            self._fingerprint,
            can_resend=True,
            parent_call_id=HANDLED_CALL.get(),
        )
        asked = CallRequest(call, limit)
        connection = self._client._connection
        try:
            payload, _ = await limited(connection.request(asked), limit)
        except TimeoutError:
            message = f"nobody on queue {self.name} replied within {limit:g} s"
            if connection.state == "reconnecting":
                message += "; there is no connection to the broker"
            raise UnavailableError("timeout", message) from None
        response = decode(CallResponse, payload)
        if response.warning:
            warn_once(response.warning, queue=self.name)
        if response.error is not None:
            raise from_wire(response.error)
        try:
            return cast(O, self._decode[1](response.payload))
        except Exception as error:
            raise DecodeError(f"the reply (queue {self.name})", self._types[1], error) from error

    @overload
    def serve(
        self, handler: Callable[[Request[I]], O | Awaitable[O]], *, concurrency: int | None = None
    ) -> Responder: ...
    @overload
    def serve(
        self: Service[I, Empty],
        handler: Callable[[Request[I]], Empty | Awaitable[Empty | None] | None],
        *,
        concurrency: int | None = None,
    ) -> Responder: ...
    def serve(
        self, handler: Callable[[Request[I]], object], *, concurrency: int | None = None
    ) -> Responder:
        """Starts answering calls with the return value of `handler`.

        `concurrency` defaults to 32. A `CallError` reaches the caller with its code and message.
        Ordinary exceptions reach it as `internal`, with their text. If the reply type is `Empty`,
        the handler may return None.
        """
        return Responder(
            self._client._connection,
            self._client._next_number(),
            self.name,
            self._fingerprint,
            concurrency,
            self._decode[0],
            self._encode[1],
            self._types[0],
            handler,
            self._client._hooks,
            b"" if self._contract is None else self._contract._descriptors(),
        )

    def __repr__(self) -> str:
        return f"<Service {self.name!r} from {self._types[0]} to {self._types[1]}>"


def _encode_reply(kind: type[Any], reply: Any) -> bytes:
    if reply is None and type_name(kind) == "google.protobuf.Empty":
        return b""
    return encode_message(kind, cast(Any, reply))


def _call_headers(added: Mapping[str, str], given: Mapping[str, str]) -> Mapping[str, str]:
    """Adds the hooks' headers if they fit, so that tracing does not make a valid call fail."""
    merged = {**added, **given}
    return merged if added and headers_fit(merged) else given
