"""What generated code says of a queue: its name, the types of its messages, and the version of the
contract that it was made from.

A message type is any class with `SerializeToString` and `ParseFromString`, so this knows no
protobuf library.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Generic, Protocol, TypeVar, cast

from .errors import invalid
from .reads import cut, parts_of
from .value_rules import check_message

__all__ = [
    "CallContract",
    "Contract",
    "MessageType",
    "ResultContract",
    "decoder",
    "encode_message",
    "type_name",
]


class MessageType(Protocol):
    """A message of protobuf's library, or whatever can do the same."""

    def SerializeToString(self) -> bytes:
        """Its bytes."""
        ...

    def ParseFromString(self, serialized: bytes, /) -> int:
        """Fills it in."""
        ...


M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)


class Contract(Generic[M]):
    """A queue that carries messages of type `M`."""

    def __init__(
        self,
        queue: str,
        message: type[M],
        *,
        version: int = 0,
        fingerprint: str = "",
        reads: Sequence[str] | None = None,
    ) -> None:
        self.queue = queue
        """The queue's name."""
        self.message = message
        """The class of its messages."""
        self.version = version
        """The contract's version; 0: no broker had numbered it."""
        self.fingerprint = bytes.fromhex(fingerprint)
        """The contract's content address; empty: the broker's active version judges."""
        self.reads = reads
        """The fields that consumers read; None: all."""

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.queue!r}, {type_name(self.message)}, version={self.version})"


class CallContract(Contract[M], Generic[M, R]):
    """A queue that is called with messages of type `M` and replies with `R`."""

    def __init__(
        self,
        queue: str,
        request: type[M],
        reply: type[R],
        *,
        version: int = 0,
        fingerprint: str = "",
    ) -> None:
        super().__init__(queue, request, version=version, fingerprint=fingerprint)
        self.reply = reply
        """The class of its replies."""


class ResultContract(Contract[M], Generic[M, R]):
    """A queue that carries messages of type `M`, whose handlers return results of type `R`."""

    def __init__(
        self,
        queue: str,
        message: type[M],
        result: type[R],
        *,
        version: int = 0,
        fingerprint: str = "",
        reads: Sequence[str] | None = None,
    ) -> None:
        super().__init__(queue, message, version=version, fingerprint=fingerprint, reads=reads)
        self.result = result
        """The class of its results."""


def type_name(message: type[Any]) -> str:
    """What the schema calls it."""
    return cast(str, getattr(getattr(message, "DESCRIPTOR", None), "full_name", message.__name__))


def encode_message(
    kind: type[Any], message: MessageType, expects: str = "this queue carries"
) -> bytes:
    """The payload of a message. What cannot be written, or breaks a value rule that is checked, is
    refused before anything is sent.
    """
    if not isinstance(message, kind):
        given = type(message).__name__
        if type_name(type(message)) == type_name(kind):
            given = f"the one of {type(message).__module__}; import it from {kind.__module__}"
        raise TypeError(f"{expects} {type_name(kind)}, not {given}")
    check_message(message)
    try:
        payload: bytes = message.SerializeToString()
        return payload
    except Exception as error:
        raise invalid(f"the {type_name(kind)} cannot be written: {error}") from error


def decoder(kind: type[M], reads: Sequence[str] | None = None) -> Callable[[bytes], M]:
    """Turns payloads into messages, with the fields that `reads` names or with all."""
    parts = None if reads is None else parts_of(getattr(kind, "DESCRIPTOR", None), reads)

    def decode(payload: bytes) -> M:
        message = kind()
        message.ParseFromString(payload if parts is None else cut(payload, parts))
        return message

    return decode
