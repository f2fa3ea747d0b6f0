"""A message type as generated code has it, without a protobuf library: text in UTF-8."""

import qwerq


class Note:
    def __init__(self, text: str = "") -> None:
        self.text = text

    def SerializeToString(self) -> bytes:
        return self.text.encode()

    def ParseFromString(self, serialized: bytes, /) -> int:
        self.text = serialized.decode()
        return len(serialized)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Note) and other.text == self.text

    def __hash__(self) -> int:
        return hash(self.text)


NOTES = qwerq.Contract("notes", Note, version=1, fingerprint="ab" * 32)
SHOUT = qwerq.CallContract("shout", Note, Note)
BROKEN = b"\xff"
