"""Message IDs and their text form."""

import os
from uuid import UUID

from .errors import invalid

__all__ = ["MessageId"]

_DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_VALUES = {digit: value for value, digit in enumerate(_DIGITS)}
_BYTES = 16
_TEXT = 26


class MessageId(bytes):
    """A 16-byte message ID. `str()` formats it as a 26-character ULID."""

    __slots__ = ()

    def __new__(cls, value: bytes) -> MessageId:
        if len(value) != _BYTES:
            raise invalid(f"a message id must have {_BYTES} bytes, not {len(value)}")
        return super().__new__(cls, value)

    @classmethod
    def random(cls) -> MessageId:
        """Returns a random ID, for publishers that need to know it before publishing."""
        return cls(os.urandom(_BYTES))

    @classmethod
    def of(cls, value: bytes | str | UUID) -> MessageId:
        """Converts 16 bytes, ULID text or a UUID to an ID. Raises `RefusedError` if invalid."""
        if isinstance(value, str):
            return cls.parse(value)
        return cls(value.bytes if isinstance(value, UUID) else value)

    @classmethod
    def parse(cls, text: str) -> MessageId:
        """Parses a 26-character ULID. Raises `RefusedError` if it is invalid."""
        number = 0
        for digit in text.upper():
            if digit not in _VALUES:
                raise invalid(
                    f"`{text}` is not a valid message id: expected 26 letters and digits, such as "
                    "01M8RVQ2PX0000000000000000"
                )
            number = number << 5 | _VALUES[digit]
        if len(text) != _TEXT or number >> 128:
            raise invalid(
                f"`{text}` is not a valid message id: expected 26 letters and digits, such as "
                "01M8RVQ2PX0000000000000000"
            )
        return cls(number.to_bytes(_BYTES, "big"))

    def __str__(self) -> str:
        number = int.from_bytes(self, "big")
        return "".join(_DIGITS[number >> shift & 31] for shift in range(125, -1, -5))

    def __repr__(self) -> str:
        return f"MessageId({str(self)!r})"
