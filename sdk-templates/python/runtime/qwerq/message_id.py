"""Ids of messages: 16 bytes, a ULID when the broker made them."""

from __future__ import annotations

import os
from uuid import UUID

from .errors import invalid

__all__ = ["MessageId"]

_DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_VALUES = {digit: value for value, digit in enumerate(_DIGITS)}
_BYTES = 16
_TEXT = 26


class MessageId(bytes):
    """A message's id: 16 bytes. Its text is that of a ULID, 26 letters and digits."""

    __slots__ = ()

    def __new__(cls, value: bytes) -> MessageId:
        if len(value) != _BYTES:
            raise invalid(f"a message id has {_BYTES} bytes, not {len(value)}")
        return super().__new__(cls, value)

    @classmethod
    def random(cls) -> MessageId:
        """A new id, for publishers that need it before they publish."""
        return cls(os.urandom(_BYTES))

    @classmethod
    def of(cls, value: bytes | str | UUID) -> MessageId:
        """An id from its bytes, from its text, or from a UUID, which is as long."""
        if isinstance(value, str):
            return cls.parse(value)
        return cls(value.bytes if isinstance(value, UUID) else value)

    @classmethod
    def parse(cls, text: str) -> MessageId:
        """The id with that text."""
        number = 0
        for digit in text.upper():
            if digit not in _VALUES:
                raise invalid(
                    f"`{text}` is no message id: it has 26 letters and digits, such as 01M8RVQ2PX0000000000000000"
                )
            number = number << 5 | _VALUES[digit]
        if len(text) != _TEXT or number >> 128:
            raise invalid(
                f"`{text}` is no message id: it has 26 letters and digits, such as 01M8RVQ2PX0000000000000000"
            )
        return cls(number.to_bytes(_BYTES, "big"))

    def __str__(self) -> str:
        number = int.from_bytes(self, "big")
        return "".join(_DIGITS[number >> shift & 31] for shift in range(125, -1, -5))

    def __repr__(self) -> str:
        return f"MessageId({str(self)!r})"
