"""From an address to a session's makings: dials, says HELLO, hears HELLO_ACK. Goes where nodes say
that the leader is.
"""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import cast

from . import opcode
from .addresses import Route, host_and_port
from .codec import decode, encode
from .errors import ConnectError, FaultError, ProtocolError, QwerqError, UnavailableError, from_wire
from .flow_control import FLOW_CONTROL
from .frame import FRAME_BYTES_BEFORE_HELLO, FRAME_BYTES_DEFAULT, Frame, FrameDecoder, encode_frame
from .session import Agreed, Session
from .time_limit import limited
from .tls import Tls, context_of, explained
from .wire import Error, Hello, HelloAck

__all__ = ["Greeting", "Link", "connect_any", "connect_one"]

PROTOCOL_VERSION = 1

HEARTBEAT_DEFAULT = 10.0
"""What a broker means that does not say its heartbeat, in seconds."""

ELECTION_PAUSE = 0.25
"""How many seconds to wait when a node that knows no leader does not say."""

SOON = 1.0
"""How many seconds a node may take to answer before others are asked: one that is paused takes
connections and says nothing.
"""

CLUSTER = "cluster"
"""What this client would like of the broker: to know whether it is a node of a cluster."""

V0_1_1 = "0.1.1"
"""The feature for all that brokers know from that version on."""

V0_1_2 = "0.1.2"
"""The same for version 0.1.2. A broker grants it together with `V0_1_1`."""


@dataclass(frozen=True)
class Greeting:
    """What one attempt needs to know."""

    token: str = field(repr=False)
    name: str
    version: str
    connect_timeout: float
    heartbeat: float | None
    """How often this side says something at least; never less often than the broker wants."""
    tls: Tls
    """None: everybody on the way can read along."""
    tls_server_name: str | None
    """Whom the certificate must name, if not the host of the address."""


class Link(asyncio.Protocol):
    """A connection on which HELLO is said and answered. A session takes over from it."""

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
        """See asyncio. What comes after the answer waits for the session."""
        self.decoder.push(data)
        if self.answer.done():
            return
        try:
            frame = self.decoder.next()
        except ProtocolError as error:
            self.answer.set_exception(_not_a_broker(error))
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
        """From here on the session hears what comes."""
        self.transport.set_protocol(session)
        session.start()
        if self._lost is not None:
            session.connection_lost(*self._lost)


async def connect_any(leader: str | None, addresses: Sequence[str], greeting: Greeting) -> Link:
    """Tries the leader, if one is known, and then every address once, and goes where nodes say that
    the leader is.

    A broker that answers and says no is believed. One of several that does not answer soon gets
    more time only after the others have been asked.
    """
    longest = greeting.connect_timeout
    limit = min(SOON, longest) if len(addresses) > 1 else longest
    while True:
        route = Route(leader, addresses)
        tried: list[str] = []
        electing: float | None = None
        is_slow = False
        last: Exception | None = None
        while (address := route.next()) is not None:
            try:
                return await connect_one(address, greeting, limit)
            except (QwerqError, OSError, asyncio.TimeoutError) as error:
                is_silent = isinstance(error, asyncio.TimeoutError) and not str(error)
                is_slow = is_slow or is_silent
                # A broker that is going down is as good as one that is not there.
                if isinstance(error, QwerqError) and not isinstance(
                    error, (UnavailableError, FaultError)
                ):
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
            raise ConnectError(tried, electing) from last
        limit = min(longest, limit * 2) if electing is not None else longest
        leader = None


async def connect_one(address: str, greeting: Greeting, limit: float = SOON) -> Link:
    """Says HELLO at one address, and waits so many seconds for the answer. TimeoutError when none
    comes.
    """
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
        min_protocol=PROTOCOL_VERSION,
        max_protocol=PROTOCOL_VERSION,
        client_name=greeting.name,
        client_version=greeting.version,
        token=greeting.token,
        features=[CLUSTER, FLOW_CONTROL, V0_1_1],
        client_language="python",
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
        has_flow_control=FLOW_CONTROL in ack.features,
        has_0_1_1=V0_1_1 in ack.features,
        has_0_1_2=V0_1_2 in ack.features,
    )


def _not_a_broker(what: object) -> ProtocolError:
    return ProtocolError("malformed-frame", f"what answered is not a QWER-Q broker: {what}")
