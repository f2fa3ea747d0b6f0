"""Contracts, which generated code uses to bind a queue to its message types and version.

A message type is any class with `SerializeToString` and `ParseFromString`, so the client does not
depend on a protobuf library.
"""

from collections.abc import Callable, Sequence
from copy import copy
from functools import partial
from types import WrapperDescriptorType
from typing import Any, Generic, Protocol, Self, TypeVar, cast

from .descriptors import declare, describe
from .errors import invalid
from .reads import cut, parts_of
from .subset_mark import INCOMPLETE, MARKED_SERIALIZERS, hide_mark
from .type_parameters import Body, Group, KeepsRecords, Records
from .value_rules import check_message

__all__ = [
    "AnyContract",
    "BaseContract",
    "BaseResultContract",
    "CallContract",
    "Contract",
    "MessageType",
    "ResultContract",
    "decoder",
    "encode_message",
    "type_name",
]


class MessageType(Protocol):
    """A protobuf message, or any class with the same two serialization methods."""

    def SerializeToString(self) -> bytes:
        """Returns the encoded message."""
        ...

    def ParseFromString(self, serialized: bytes, /) -> int:
        """Replaces the message's contents by decoding `serialized`."""
        ...


M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)


class BaseContract(Generic[M, Group, Body, Records]):  # noqa: UP046
    """A `Contract` with the further type parameters of a strict output; see `BaseQueue`."""

    def __init__(
        self,
        queue: str,
        message: type[M],
        *,
        version: int = 0,
        fingerprint: str = "",
        reads: Sequence[str] | None = None,
        has_secrets: bool = False,
    ) -> None:
        self.queue = queue
        """The queue's name."""
        self.message = message
        """The message class."""
        self.version = version
        """The contract's version, or 0 if no broker had assigned one at generation time."""
        self.fingerprint = bytes.fromhex(fingerprint)
        """The contract's content hash.

        If empty, the broker validates against its active version.
        """
        self.reads = reads
        """The paths of the fields that consumers read, or None for all fields."""
        self._has_secrets = has_secrets

    def named(self, name: str) -> Self:
        """Returns the same contract for the queue called `name`; see `Queue.create_named`."""
        renamed = copy(self)
        renamed.queue = name
        return renamed

    def _declare(self) -> None:
        """Lets publishes with this fingerprint find the descriptors."""
        if self.fingerprint:
            declare(self.fingerprint, self._descriptors)

    def _descriptors(self) -> bytes:
        """The encoded types, for a broker that does not know the fingerprint."""
        answer = getattr(self, "reply", None) or getattr(self, "result", None)
        return describe(self.message, answer, self._has_secrets) if self.fingerprint else b""

    def __repr__(self) -> str:
        return (
            f"{type(self).__name__}({self.queue!r}, {type_name(self.message)}, "
            f"version={self.version})"
        )


AnyContract = BaseContract[Any, Any, Any, Any]


class Contract[M: MessageType](BaseContract[M, str, M, KeepsRecords]):
    """Binds a queue name to its message type `M`. `qwer-q gen` generates one per queue."""


class CallContract[M: MessageType, R: MessageType](Contract[M]):
    """The contract of a request/reply queue, with request type `M` and reply type `R`."""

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
        """The reply class."""


class BaseResultContract(
    BaseContract[M, Group, Body, Records],
    Generic[M, R, Group, Body, Records],  # noqa: UP046
):
    """A `ResultContract` with the further type parameters of a strict output."""

    def __init__(
        self,
        queue: str,
        message: type[M],
        result: type[R],
        *,
        version: int = 0,
        fingerprint: str = "",
        reads: Sequence[str] | None = None,
        has_secrets: bool = False,
    ) -> None:
        super().__init__(
            queue,
            message,
            version=version,
            fingerprint=fingerprint,
            reads=reads,
            has_secrets=has_secrets,
        )
        self.result = result
        """The result class."""


class ResultContract[M: MessageType, R: MessageType](
    BaseResultContract[M, R, str, M, KeepsRecords], Contract[M]
):
    """The contract of a queue with message type `M`, whose handlers return results of type `R`."""


def type_name(message: type[Any]) -> str:
    """Returns the full protobuf name of a message class."""
    return cast(str, getattr(getattr(message, "DESCRIPTOR", None), "full_name", message.__name__))


def encode_message(
    kind: type[Any], message: MessageType, expects: str = "this queue carries"
) -> bytes:
    """Encodes a message after checking its type and any enabled value rules."""
    if not isinstance(message, kind):
        given = type(message).__name__
        if type_name(type(message)) == type_name(kind):
            given = f"the one of {type(message).__module__}; import it from {kind.__module__}"
        raise TypeError(f"{expects} {type_name(kind)}, not {given}")
    check_message(message)
    with_marks = MARKED_SERIALIZERS.get(kind)
    try:
        payload: bytes = message.SerializeToString() if with_marks is None else with_marks(message)
    except Exception as error:
        raise invalid(f"the {type_name(kind)} cannot be encoded: {error}") from error
    if INCOMPLETE in payload:
        raise invalid(
            f"the {type_name(kind)} is or contains a message that was consumed as a subset, so its "
            "other fields would be lost; forward `message.payload`, or call the subset's "
            "`DiscardUnknownFields()` to send it as it is"
        )
    return payload


def decoder[M: MessageType](
    kind: type[M], reads: Sequence[str] | None = None
) -> Callable[[bytes], M]:
    """Turns payloads into messages, with the fields that `reads` names or with all."""
    descriptor = getattr(kind, "DESCRIPTOR", None)
    parts = None if reads is None else parts_of(descriptor, reads)
    if parts is not None:
        hide_mark(descriptor, parts)

    # Generated classes wrap their constructor to check its arguments. With a native protobuf
    # backend, an empty message needs no constructor.
    is_native = isinstance(getattr(kind.__init__, "__wrapped__", None), WrapperDescriptorType)
    empty: Callable[[], M] = partial(kind.__new__, kind) if is_native else kind

    def decode(payload: bytes) -> M:
        message = empty()
        message.ParseFromString(payload if parts is None else cut(payload, parts, INCOMPLETE))
        return message

    return decode
