"""Checks the client against wire.proto, docs/reference/protocol.md and the test vectors."""

import base64
import dataclasses
import json
import re
import types
import typing
from typing import Any

import pytest
from support import REPOSITORY

from qwerq import codec, codes, opcode, wire
from qwerq.delivery import Message, Source
from qwerq.delivery_decoder import decode_deliver, decode_fetched, read_message
from qwerq.errors import ProtocolError, QwerqError, from_wire
from qwerq.frame import Frame, FrameDecoder, encode_frame
from qwerq.lease import LeaseAction, Note
from qwerq.message_id import MessageId
from qwerq.publish import Published, decode_publish_ack, encode_item
from qwerq.publish_batch import Batch, PublishQueue, Receipt

PAGE = (REPOSITORY / "docs/reference/protocol.md").read_text("utf-8")
WIRE = re.sub(r"//.*", "", (REPOSITORY / "proto/proto/qwerq/v1/wire.proto").read_text("utf-8"))
FRAMES = (REPOSITORY / "proto/tests/vectors.md").read_text("utf-8")
VECTORS: list[tuple[str, str, int | None, dict[str, Any], bytes]] = [
    (name, code, int(id) if id else None, json.loads(fields), bytes.fromhex(data))
    for name, code, id, fields, data in re.findall(
        r"```vector name=(\S+) opcode=(\S+?)(?: correlated=(\d+))?\n(.*?)\n\n([0-9a-f\s]+)```",
        FRAMES,
        re.DOTALL,
    )
]
MESSAGES = dict(re.findall(r"^\| 0x\w+ \| (\w+) \| \w+ \| `(\w+)`", PAGE, re.MULTILINE))
FROM_CLIENTS = set(re.findall(r"^\| 0x\w+ \| (\w+) \| (?:client|both)", PAGE, re.MULTILINE))

ENUM_VALUES = {
    name: int(number)
    for number, name in re.findall(r"^\| (\d+) \| `([A-Z_]+)` \|", PAGE, re.MULTILINE)
}


def test_opcodes_are_those_of_the_page() -> None:
    rows = {
        name: int(number, 16)
        for number, name in re.findall(r"^\| (0x\w+) \| (\w+) \|", PAGE, re.MULTILINE)
    }
    assert {name: getattr(opcode, name) for name in rows} == rows


def test_codes_are_those_that_have_a_page() -> None:
    page = (REPOSITORY / "docs/errors/README.md").read_text("utf-8")
    assert {
        name: int(number)
        for number, name in re.findall(r"^\| (\d{4}) \| \[([\w-]+)\]", page, re.MULTILINE)
    } == codes.NUMBERS


@pytest.mark.parametrize(
    "kind", [kind for kind in vars(wire).values() if dataclasses.is_dataclass(kind)], ids=str
)
def test_fields_are_those_of_wire_proto(kind: Any) -> None:
    message = re.search(rf"\nmessage {kind.__name__} {{(}}|.*?\n}})", WIRE, re.DOTALL)
    assert message is not None
    declared = {number: name for name, number in re.findall(r"(\w+) = (\d+);", message[1])}
    number = 0
    for field in dataclasses.fields(kind):
        number = field.metadata.get("number", number + 1)
        assert declared.get(str(number)) == field.name


def value_of(hint: Any, value: Any) -> Any:
    """A value of a vector, as the classes have it."""
    if typing.get_origin(hint) in (typing.Union, types.UnionType):
        hint = next(part for part in typing.get_args(hint) if part is not type(None))
    if typing.get_origin(hint) is list:
        return [value_of(typing.get_args(hint)[0], one) for one in value]
    if dataclasses.is_dataclass(hint):
        hints = typing.get_type_hints(hint)
        known = {name: value_of(hints[name], one) for name, one in value.items() if name in hints}
        return typing.cast(Any, hint)(**known)
    if hint is bytes:
        return base64.b64decode(value)
    if hint is int:
        return ENUM_VALUES[value] if value in ENUM_VALUES else int(value)
    return value


@pytest.mark.parametrize(
    ("name", "code", "id", "fields", "data"), VECTORS, ids=[vector[0] for vector in VECTORS]
)
def test_vectors_are_read_and_written(
    name: str, code: str, id: int | None, fields: dict[str, Any], data: bytes
) -> None:
    decoder = FrameDecoder(16 << 20)
    decoder.push(data)
    frame = decoder.next()
    assert frame is not None
    assert frame[:2] == (getattr(opcode, code), id)
    assert encode_frame(*frame) == data
    read_by_hand(code, fields, frame)
    kind = getattr(wire, MESSAGES[code], None)
    if kind is None:
        return
    wanted = value_of(kind, fields)
    assert codec.decode(kind, frame.payload) == wanted
    if code in FROM_CLIENTS:
        assert codec.encode(wanted) == frame.payload


def read_by_hand(code: str, fields: dict[str, Any], frame: Frame) -> None:
    """Messages that come by the thousand have code of their own."""
    if code in ("MESSAGE", "FETCHED"):
        messages = (
            decode_deliver(frame.payload) if code == "MESSAGE" else decode_fetched(frame.payload)
        ).messages
        assert len(messages) == len(fields.get("messages", []))
        for (at, end), wanted in zip(messages, fields.get("messages", []), strict=True):
            message = Message[bytes](Source("orders"))
            read_message(message, frame.payload, at, end)
            assert message.seq == int(wanted.get("seq", 0))
            assert message.attempt == wanted.get("attempt", 0)
            assert message.skipped == int(wanted.get("skipped", 0))
            assert message.id == base64.b64decode(wanted["id"])
            assert message.payload == base64.b64decode(wanted.get("payload", ""))
            assert dict(message.headers) == {
                header["name"]: header["value"] for header in wanted.get("headers", [])
            }
            assert message.ordering_key == wanted.get("ordering_key", "")
            assert message.published_at.timestamp() * 1000 == int(wanted["published_at_ms"])
    elif code == "PUBLISH_ACK":
        results = decode_publish_ack(frame.payload)
        for result, wanted in zip(results, fields["results"], strict=True):
            if "error" in wanted and not wanted.get("dead_lettered"):
                assert isinstance(result, QwerqError)
                assert result.code == wanted["error"]["name"]
                continue
            assert isinstance(result, Published)
            assert result.id == base64.b64decode(wanted["id"])
            assert result.seq == (int(wanted["seq"]) if "seq" in wanted else None)
            assert (result.schema_version, result.duplicate) == (
                wanted.get("schema_version", 0),
                wanted.get("duplicate", False),
            )
            assert f"DURABILITY_{result.durability.upper()}" == fields["durability"]
    elif code == "PUBLISH":
        queue = PublishQueue(fields["queue"], base64.b64decode(fields.get("contract", "")))
        items = [
            encode_item(base64.b64decode(item.get("payload", "")), options_of(item), None)
            for item in fields["items"]
        ]
        batch = Batch(
            [Receipt(queue, item, False, 0, 0) for item in items],
            atomic=fields.get("atomic", False),
        )
        assert queue.payload([entry.item for entry in batch.entries], batch.atomic) == frame.payload
    elif MESSAGES[code] == "Settle":
        action = LeaseAction(
            frame.opcode,
            fields.get("reason", ""),
            int(fields["delay_ms"]) if "delay_ms" in fields else None,
            int(fields.get("visibility_timeout_ms", 0)),
            result=base64.b64decode(fields["result"]) if "result" in fields else None,
        )
        note = Note(action, [] if fields.get("confirm") else None)
        note.leases += [base64.b64decode(lease) for lease in fields["lease_ids"]]
        assert note.payload() == frame.payload


def options_of(item: dict[str, Any]) -> Any:
    """What a publisher would have said."""
    options: dict[str, Any] = {
        name: item[name] for name in ("ordering_key", "idempotency_key") if name in item
    }
    if "headers" in item:
        options["headers"] = {header["name"]: header["value"] for header in item["headers"]}
    for name in ("delay", "ttl"):
        if f"{name}_ms" in item:
            options[name] = int(item[f"{name}_ms"]) / 1000
    if "id" in item:
        options["id"] = MessageId(base64.b64decode(item["id"]))
    return options


def test_headers_are_refused_as_the_vectors_say() -> None:
    refused = re.findall(r"```refused name=\S+ limit=(\d+) error=(\S+)\n([0-9a-f\s]+)```", FRAMES)
    assert refused
    for limit, error, data in refused:
        decoder = FrameDecoder(int(limit))
        decoder.push(bytes.fromhex(data))
        with pytest.raises(ProtocolError) as raised:
            decoder.next()
        assert raised.value.code == error


def test_frames_come_in_any_pieces() -> None:
    data = b"".join(
        encode_frame(opcode.HEARTBEAT, number, bytes(number * 7)) for number in range(1, 9)
    )
    for size in (1, 5, 6, 7, 10, 50, len(data)):
        decoder = FrameDecoder(4096)
        frames: list[Frame] = []
        for at in range(0, len(data), size):
            decoder.push(data[at : at + size])
            while (frame := decoder.next()) is not None:
                frames.append(frame)
        assert [(frame.request_id, len(frame.payload)) for frame in frames] == [
            (number, number * 7) for number in range(1, 9)
        ]


def test_errors_say_who_must_act() -> None:
    for number, name, is_retryable in [
        (1007, "queue-full", False),
        (2001, "overloaded", True),
        (4001, "internal", False),
        (2999, "new", True),
    ]:
        error = from_wire(wire.Error(number, name, "text", {"path": "a"}, 1500))
        assert (error.code, error.number, error.retryable, error.retry_after) == (
            name,
            number,
            is_retryable,
            1.5,
        )
