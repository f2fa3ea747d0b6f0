"""Dials brokers, performs the HELLO handshake, and follows redirects to the leader."""

import asyncio
import ssl
from asyncio import Future
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import cast

from . import opcode
from .addresses import Route, host_and_port
from .codec import decode, encode
from .errors import ConnectError, FaultError, ProtocolError, QwerqError, UnavailableError, from_wire
from .frame import FRAME_BYTES_BEFORE_HELLO, FRAME_BYTES_DEFAULT, Frame, FrameDecoder, encode_frame
from .session import Agreed, Session
from .time_limit import limited
from .tls import Tls, context_of, explained
from .version import VERSION
from .wire import Error, Hello, HelloAck

__all__ = ["Greeting", "Link", "connect_any", "connect_one", "is_refusal"]

PROTOCOL_VERSION = 3

PROTOCOL_VERSION_FIRST = 1
"""HELLO also offers this version, so that an older broker replies with its own version."""

HEARTBEAT_DEFAULT = 10.0
"""The heartbeat interval in seconds if the broker specifies none."""

ELECTION_PAUSE = 0.25
"""The default retry delay during an election, in seconds."""

SOON = 1.0
"""Seconds before trying the next node. A paused node accepts connections but never answers."""

NOT_READY = ("starting", "draining", "not-leader")
"""The error codes of a broker that is not ready to serve any client."""

CLUSTER = "cluster"
"""The protocol feature that reveals whether the broker is a cluster node."""


@dataclass(frozen=True)
class Greeting:
    """The settings of a connection attempt."""

    token: str = field(repr=False)
    name: str
    version: str
    connect_timeout: float
    heartbeat: float | None
    """The requested heartbeat interval, capped at the broker's."""
    tls: Tls
    """The TLS setting, or None for plaintext."""
    tls_server_name: str | None
    """The name to verify in the certificate, if it differs from the host."""
    application: str = ""
    """The application, if `name` is that of its launcher."""


class _OlderBrokerError(ProtocolError):
    """The broker speaks an older protocol."""


class Link(asyncio.Protocol):
    """A connection during the handshake, before a session takes it over."""

    address = ""
    agreed: Agreed

    def __init__(self) -> None:
        self.decoder = FrameDecoder(FRAME_BYTES_BEFORE_HELLO)
        self.answer: Future[Frame] = asyncio.get_running_loop().create_future()
        self.transport: asyncio.Transport
        self._lost: tuple[Exception | None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See asyncio."""
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        """Reads the handshake reply, and buffers later bytes for the session."""
        self.decoder.push(data)
        if self.answer.done():
            return
        try:
            frame = self.decoder.next()
        except ProtocolError as error:
            is_http = data.startswith(b"HTTP/")
            advice = "this is an HTTP port; use the broker port (9876 by default)"
            self.answer.set_exception(_not_a_broker(advice if is_http else error))
            return
        if frame is not None:
            self.answer.set_result(frame)

    def connection_lost(self, exc: Exception | None) -> None:
        """See asyncio."""
        self._lost = (exc,)
        if not self.answer.done():
            self.answer.set_exception(exc or ConnectionResetError("closed before HELLO_ACK"))
            self.answer.exception()  # nobody may wait for it any more

    def hand_over(self, session: Session) -> None:
        """Passes the transport to the session."""
        self.transport.set_protocol(session)
        session.start()
        if self._lost is not None:
            session.connection_lost(*self._lost)


async def connect_any(
    leader: str | None, addresses: Sequence[str], greeting: Greeting, *, is_first: bool = False
) -> Link:
    """Tries the known leader and then each address, following redirects.

    A refusal is final. A slow node gets a longer timeout only after the others have been tried.
    An older broker ends only the first connect, because a cluster in a rolling upgrade may change
    its leader again.
    """
    longest = greeting.connect_timeout
    limit = min(SOON, longest) if len(addresses) > 1 else longest
    while True:
        route = Route(leader, addresses)
        tried: list[str] = []
        electing: float | None = None
        is_slow = is_refused = False
        last: Exception | None = None
        while (address := route.next()) is not None:
            try:
                return await connect_one(address, greeting, limit)
            except (QwerqError, OSError) as error:
                is_silent = isinstance(error, asyncio.TimeoutError) and not str(error)
                is_slow = is_slow or is_silent
                is_refused = is_refused or is_refusal(error)
                # Treat a broker that is shutting down as unreachable.
                is_transient = isinstance(error, (UnavailableError, FaultError)) or (
                    not is_first and isinstance(error, _OlderBrokerError)
                )
                if isinstance(error, QwerqError) and not is_transient:
                    raise
                if isinstance(error, UnavailableError) and error.code == "not-leader":
                    electing = max(electing or 0.0, error.retry_after or ELECTION_PAUSE)
                    if error.details.get("leader"):
                        route.redirect(error.details["leader"])
                last = error
                tried.append(
                    f"{address}: {f'no answer within {limit:g} s' if is_silent else error}"
                )
        if not is_slow or limit >= longest:
            failure = ConnectError(tried, electing)
            failure._is_refusal = is_refused
            raise failure from last
        limit = min(longest, limit * 2) if electing is not None else longest
        leader = None


def is_refusal(error: Exception) -> bool:
    """Whether an attempt reached a broker that is ready, but failed in TLS or in the handshake.

    A connection that is just closed does not count, because proxies do that while a broker is down.
    """
    if isinstance(error, QwerqError):
        return error.code not in NOT_READY
    cause = error.__cause__ or error
    return isinstance(cause, ssl.SSLError) and not isinstance(cause, ssl.SSLEOFError)


async def connect_one(address: str, greeting: Greeting, limit: float = SOON) -> Link:
    """Performs the handshake at one address, timing out after `limit` seconds."""
    host, port = host_and_port(address)
    link = Link()

    async def hello() -> Link:
        context = (
            None if greeting.tls is None or greeting.tls is False else context_of(greeting.tls)
        )
        try:
            await asyncio.get_running_loop().create_connection(
                lambda: link,
                host,
                port,
                ssl=context,
                server_hostname=None if context is None else greeting.tls_server_name or host,
            )
        except OSError as error:
            if context is None:
                raise
            raise ConnectionError(explained(error, host)) from error
        link.transport.write(encode_frame(opcode.HELLO, None, encode(_hello(greeting))))
        link.agreed = _agree(await link.answer, greeting.heartbeat)
        link.address = address
        return link

    try:
        return await limited(hello(), min(limit, greeting.connect_timeout))
    except BaseException:
        if hasattr(link, "transport"):
            link.transport.abort()
        raise


def _hello(greeting: Greeting) -> Hello:
    return Hello(
        min_protocol=PROTOCOL_VERSION_FIRST,
        max_protocol=PROTOCOL_VERSION,
        client_name=greeting.name,
        client_version=greeting.version,
        token=greeting.token,
        features=[CLUSTER],
        client_language="python",
        application=greeting.application,
    )


def _agree(frame: Frame, wanted: float | None) -> Agreed:
    if frame.opcode not in (opcode.ERROR, opcode.HELLO_ACK):
        raise _not_a_broker(f"{opcode.name_of(frame.opcode)} instead of HELLO_ACK")
    try:
        if frame.opcode == opcode.ERROR:
            raise from_wire(decode(Error, frame.payload))
        ack = decode(HelloAck, frame.payload)
    except (ValueError, IndexError) as error:
        raise _not_a_broker(error) from error
    if ack.protocol < PROTOCOL_VERSION:
        raise _OlderBrokerError(
            "version-unsupported",
            f"the broker is version {ack.broker_version}, but this client is version {VERSION}; "
            "upgrade the broker first",
        )
    if ack.protocol != PROTOCOL_VERSION:
        raise ProtocolError(
            "version-unsupported",
            f"the broker chose protocol {ack.protocol}, this client speaks {PROTOCOL_VERSION}",
        )
    heartbeat = ack.heartbeat_ms / 1000 or HEARTBEAT_DEFAULT
    return Agreed(
        max_frame_bytes=ack.max_frame_bytes or FRAME_BYTES_DEFAULT,
        window_requests=ack.publish_window_requests or float("inf"),
        window_bytes=ack.publish_window_bytes or float("inf"),
        heartbeat=min(wanted or heartbeat, heartbeat),
        silence=2 * heartbeat,
        session=ack.session,
        broker_version=ack.broker_version,
        is_cluster=CLUSTER in ack.features,
    )


def _not_a_broker(what: object) -> ProtocolError:
    return ProtocolError("malformed-frame", f"the server is not a QWER-Q broker: {what}")
