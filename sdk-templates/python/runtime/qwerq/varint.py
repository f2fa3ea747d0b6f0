"""Protobuf varints: seven bits per byte, least significant first."""

__all__ = ["read", "write"]

_MASK = (1 << 64) - 1
_SHORT = [bytes((value,)) for value in range(0x80)]


def write(value: int) -> bytes:
    """The bytes of a number from 0 to 2**64 - 1; negative ones as 64 bits in two's complement."""
    if 0 <= value < 0x80:
        return _SHORT[value]
    if 0 <= value < 0x4000:
        return bytes((value & 0x7F | 0x80, value >> 7))
    value &= _MASK
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def read(data: bytes, at: int) -> tuple[int, int]:
    """Returns the varint at `at` and the offset after it. Raises `IndexError` if truncated."""
    byte = data[at]
    at += 1
    if byte < 0x80:
        return byte, at
    value = byte & 0x7F
    shift = 7
    while True:
        byte = data[at]
        at += 1
        if byte < 0x80:
            return (value | byte << shift) & _MASK, at
        value |= (byte & 0x7F) << shift
        shift += 7
        if shift > 63:
            raise ValueError("a varint is longer than 10 bytes")
