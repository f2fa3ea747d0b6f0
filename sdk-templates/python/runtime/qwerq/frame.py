"""Frame encoding and decoding. Lengths are checked against the limit before buffering."""

from struct import Struct
from typing import NamedTuple

from .errors import ProtocolError
from .opcode import name_of

__all__ = [
    "FRAME_BYTES_BEFORE_HELLO",
    "FRAME_BYTES_DEFAULT",
    "Frame",
    "FrameDecoder",
    "encode_frame",
]

HEADER_BYTES = 6
FLAG_CORRELATED = 1

FRAME_BYTES_BEFORE_HELLO = 4096
"""The maximum frame length before HELLO_ACK."""

FRAME_BYTES_DEFAULT = 16 << 20
"""The maximum frame length after HELLO_ACK, unless the broker specifies one."""

_HEADER = Struct(">BBI")
_HEADER_WITH_ID = Struct(">BBII")


class Frame(NamedTuple):
    """An opcode with its message."""

    opcode: int
    request_id: int | None
    payload: bytes


def encode_frame(opcode: int, request_id: int | None, payload: bytes) -> bytes:
    """The bytes of a frame."""
    if request_id is None:
        return _HEADER.pack(opcode, 0, len(payload)) + payload
    return _HEADER_WITH_ID.pack(opcode, FLAG_CORRELATED, len(payload) + 4, request_id) + payload


class FrameDecoder:
    """Incrementally splits a byte stream into frames."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._data = b""
        self._at = 0
        # Pieces of a frame that is longer than what was read at once: joined when all of them are
        # there.
        self._more: list[bytes] = []
        self._missing = 0

    @property
    def is_empty(self) -> bool:
        """Whether no partial frame is buffered."""
        return self._at == len(self._data)

    def push(self, data: bytes) -> None:
        """Appends received bytes."""
        if self._missing > len(data):
            self._more.append(data)
            self._missing -= len(data)
            return
        if self._at < len(self._data) or self._more:
            data = b"".join((self._data[self._at :], *self._more, data))
            self._more.clear()
            self._missing = 0
        self._data = data
        self._at = 0

    def next(self) -> Frame | None:
        """Returns the next complete frame or None. Raises `ProtocolError` if it is malformed."""
        data, at = self._data, self._at
        there = len(data) - at
        if there < HEADER_BYTES or self._missing:
            return None
        opcode, flags, length = _HEADER.unpack_from(data, at)
        if flags & ~FLAG_CORRELATED:
            raise ProtocolError("unnegotiated-flag", f"flags {flags:#04x} of {name_of(opcode)}")
        if length > self.limit:
            raise ProtocolError(
                "frame-too-large", f"{name_of(opcode)} of {length} bytes, the limit is {self.limit}"
            )
        if flags and length < 4:
            raise ProtocolError(
                "malformed-frame",
                f"{name_of(opcode)} of {length} bytes is too short for a request id",
            )
        begin = at + HEADER_BYTES
        end = begin + length
        if end > len(data):
            self._missing = end - len(data)
            return None
        self._at = end
        if flags:
            return Frame(
                opcode, int.from_bytes(data[begin : begin + 4], "big"), data[begin + 4 : end]
            )
        return Frame(opcode, None, data[begin:end])
