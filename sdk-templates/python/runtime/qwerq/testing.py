"""Helpers for testing handlers without a broker.

Payloads are encoded and decoded, hooks run, and exceptions settle messages as in a worker. Delays
are reported in the outcome, not waited for. To call a handler directly, build its argument with
`message`.

During a test, `worker.client` is connected to the enclosing `StandIn`, or to a temporary one.
`outcome.published` lists the messages that the handler published.

Example::

    async def send(message: qwerq.Message[bytes]) -> None:
        raise qwerq.Reject("no recipient")

    outcome = await testing.handle(send, b"hello")
    assert outcome.rejected and outcome.reason == "no recipient"
"""

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from time import monotonic, time
from typing import Any, cast

from . import opcode, varint
from .attempt import attempt as run_attempt
from .attempt import attempt_batch, awaited
from .codec import utf8
from .contract import (
    BaseResultContract,
    decoder,
    type_name,
)
from .delivery import Message, Source, raw
from .django_connections import shared_connections
from .flow_control import PRIORITY_DEFAULT
from .hooks import Hooks
from .lease import Lease, LeaseAction, Leases
from .parts import PartCounts
from .progress import Progress
from .queue import payload_of, result_writer
from .responder import Request
from .results import ResultWriter, returning
from .settlement import Outcome, outcome_of
from .shutdown import Running
from .stand_in import Sent, StandIn, current_stand_in
from .stand_in_drain import DrainError, FailedJob
from .stand_in_sync import SyncStandIn
from .value_rules import check_message

__all__ = [
    "DrainError",
    "FailedJob",
    "Outcome",
    "Sent",
    "StandIn",
    "SyncStandIn",
    "call",
    "handle",
    "handle_batch",
    "message",
    "process",
]


def message[T](
    body: T,
    *,
    queue: str = "test",
    attempt: int = 1,
    is_last_attempt: bool = False,
    headers: Mapping[str, str] | None = None,
    ordering_key: str = "",
    lane: str = "",
    priority: int = PRIORITY_DEFAULT,
    delay_key: str = "",
    seq: int = 0,
    parts: PartCounts | None = None,
    kind: type[Any] | None = None,
) -> Message[T]:
    """Builds a `Message` to pass to a handler.

    A `bytes` body is used as the raw payload, and decoded as `kind` if that is given. Use this to
    test malformed payloads.
    """
    if isinstance(body, bytes):
        payload, decode = body, raw if kind is None else decoder(kind)
    else:
        kind = type(body)
        check_message(body)
        payload, decode = cast(Any, body).SerializeToString(), decoder(kind)
    made: Message[T] = Message(
        Source(queue, decode, "message" if kind is None else type_name(kind))
    )
    made.payload = payload
    made.is_last_attempt = is_last_attempt
    made.seq, made.attempt, made.ordering_key = seq, attempt, ordering_key
    made.lane, made.priority, made.delay_key = lane, priority, delay_key
    made._id = os.urandom(16)
    made._published_at = varint.write(int(time() * 1000))
    for name, value in (headers or {}).items():
        utf8(value, f"the header `{name}`")
    made._headers = tuple({**(headers or {}), **(parts.headers() if parts else {})}.items())
    return made


async def handle[T](
    handler: Callable[[Message[T]], Any],
    body: T | Message[T] | bytes,
    *,
    hooks: Sequence[Hooks] = (),
    kind: type[T] | None = None,
    **about: Any,
) -> Outcome:
    """Runs a handler with one message and returns the outcome.

    Further keyword arguments, such as `attempt=3`, are passed to `message`.
    """
    made = _message(body, kind, **about)
    call = awaited(handler)
    [outcome] = await _settled(
        [made], hooks, lambda: run_attempt(hooks, "test", [made], call, made)
    )
    return outcome


async def process[T](
    handler: Callable[[Message[T]], Any],
    body: T | Message[T] | bytes,
    contract: BaseResultContract[Any, Any, Any, Any, Any] | None = None,
    *,
    hooks: Sequence[Hooks] = (),
    **about: Any,
) -> Outcome:
    """Like `handle`, for a handler that returns a result.

    Decode the result with `Outcome.body`. With `contract`, a result of the wrong type rejects the
    message.
    """
    made = _message(body, None if contract is None else contract.message, **about)
    call = returning(
        awaited(handler), ResultWriter(_any_result) if contract is None else result_writer(contract)
    )
    [outcome] = await _settled(
        [made], hooks, lambda: run_attempt(hooks, "test", [made], call, made)
    )
    return outcome


def _any_result(result: Any) -> bytes:
    return (
        cast(bytes, result.SerializeToString())
        if hasattr(result, "SerializeToString")
        else payload_of(result)
    )


async def handle_batch[T](
    handler: Callable[[list[Message[T]]], Any],
    bodies: Sequence[Any],
    *,
    hooks: Sequence[Hooks] = (),
    kind: type[T] | None = None,
) -> list[Outcome]:
    """Runs a batch handler and returns one outcome per message."""
    made = [_message(body, kind) for body in bodies]
    return await _settled(made, hooks, lambda: attempt_batch(hooks, "test", made, awaited(handler)))


def _message(body: Any, kind: type[Any] | None, **about: Any) -> Message[Any]:
    return body if issubclass(body.__class__, Message) else message(body, kind=kind, **about)


@asynccontextmanager
async def _broker(hooks: Sequence[Hooks] = ()) -> AsyncGenerator[StandIn]:
    """Yields the enclosing `StandIn`, or a temporary one."""
    current = current_stand_in.get()
    if current is not None and current.client.state != "closed":
        yield current
    else:
        async with StandIn(hooks=hooks) as broker:
            if (connections := shared_connections.get()) is not None:
                connections.is_enabled = False
            yield broker


class _Leases(Leases):
    """No time passes in a test, so every report of progress is kept."""

    def __init__(self, changed: Callable[[], object]) -> None:
        super().__init__(Running(), float("inf"), changed)
        self.reports: dict[bytes, list[Progress]] = {}

    def progress(self, lease: Lease, progress: Progress) -> None:
        self.reports.setdefault(lease.id, []).append(progress)


async def _settled(
    messages: Sequence[Message[Any]], hooks: Sequence[Hooks], act: Callable[[], Any]
) -> list[Outcome]:
    """Leases the messages, runs `act`, and returns their outcomes."""
    said: dict[bytes, LeaseAction] = {}

    def hear() -> None:
        """Records and confirms pending settlements."""
        for note in leases.take_notes():
            if note.action.opcode != opcode.EXTEND_VISIBILITY:
                said.update(dict.fromkeys(note.leases, note.action))
            note.agree()

    loop = asyncio.get_running_loop()
    leases = _Leases(lambda: loop.call_soon(hear))
    for made, lease in zip(messages, leases.hold([made._id for made in messages], 1, 0.0)):
        made._lease = lease
    async with _broker(hooks) as broker:
        before = len(broker.published)
        await act()
        # Let the handler's submitted messages be sent.
        await asyncio.sleep(0)
    hear()
    return [
        outcome_of(said[made._id], broker.published[before:], leases.reports.get(made._id, ()))
        for made in messages
    ]


async def call(
    handler: Callable[[Request[Any]], Any],
    body: Any,
    *,
    headers: Mapping[str, str] | None = None,
    timeout: float = 30.0,
) -> Any:
    """Runs a call handler with one request and returns its reply. Exceptions propagate."""
    async with _broker():
        return await awaited(handler)(
            Request("test", body, dict(headers or {}), 0, monotonic() + timeout)
        )
