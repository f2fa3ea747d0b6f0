"""Small parts that know no connection."""

import asyncio
import os
import pickle
import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import UUID

import pytest
from support import REPOSITORY

import qwerq
from qwerq.addresses import Route, host_and_port, seeds_of
from qwerq.backoff import Backoff, Reconnect
from qwerq.contract import decoder, encode_message
from qwerq.failure import reason_of
from qwerq.message_id import MessageId
from qwerq.reads import cut
from qwerq.retry_key import RetryKeys


@pytest.mark.parametrize("turns", range(1, 12))
def test_a_cancellation_ends_an_attempt_to_connect_at_any_moment(turns: int) -> None:
    async def refused(*_: object, **__: object) -> None:
        await asyncio.sleep(0)
        raise ConnectionRefusedError()

    async def main() -> None:
        with patch.object(asyncio.get_running_loop(), "create_connection", refused):
            connecting = asyncio.ensure_future(qwerq.connect("127.0.0.1:1", wait=2))
            for _ in range(turns):
                await asyncio.sleep(0)
            connecting.cancel()
            await asyncio.wait([connecting])
        assert connecting.cancelled()

    asyncio.run(main())


def test_addresses_are_read_as_people_write_them() -> None:
    assert seeds_of("a:1, b:2,") == (["a:1", "b:2"], False)
    assert seeds_of(["qwerqs://a:1/", "b"]) == (["a:1", "b"], True)
    assert host_and_port("[::1]:9") == ("::1", 9)
    assert host_and_port("[::1]") == ("::1", 9876)
    assert host_and_port("broker") == ("broker", 9876)
    for wrong in ("", " , ", "a:b", "a:0", "a:99999", "http://a:1", ":9876", "::1:9876"):
        with pytest.raises(qwerq.RefusedError):
            seeds_of(wrong)


def test_an_address_with_a_secret_is_refused_and_not_repeated() -> None:
    for wrong in ("qwerqs://me:s3cret@a:1", "me:s3cret,x@a:1", "s3cret@a:1", "a:1?token=s3cret"):
        with pytest.raises(qwerq.RefusedError, match="no user, password") as refused:
            seeds_of(wrong)
        assert "s3cret" not in repr(refused.value)


def test_a_round_tries_each_address_once_and_follows_few_redirects() -> None:
    route = Route("b", ["a", "b", "c"])
    assert route.next() == "b"
    route.redirect("d")
    assert route.next() == "d"
    route.redirect("b")
    assert sorted([route.next() or "", route.next() or ""]) == ["a", "c"]
    assert route.next() is None


def test_waits_grow_until_a_connection_was_good() -> None:
    waits = Backoff(Reconnect(first=1, longest=4, attempts=3))
    assert [(waits.next() or 0) <= longest for longest in (1, 2, 4)] == [True] * 3
    assert waits.next() is None
    waits.connected()
    assert (waits.next() or 0) <= 4


def test_an_id_is_a_ulid_and_comes_back_from_its_text() -> None:
    id = MessageId(bytes.fromhex("0193801f8a4c7d2e9f3b5a6c7d8e9f00"))
    assert str(id) == "01JE01Z2JCFMQ9YETTDHYRX7R0"
    assert MessageId.parse(str(id).lower()) == id
    assert MessageId.of(UUID(bytes=id)) == MessageId.of(str(id)) == id
    for wrong in ("", "x", "8" * 26, "U" * 26):
        with pytest.raises(qwerq.RefusedError):
            MessageId.parse(wrong)


def test_retry_keys_say_how_far_back_the_oldest_open_one_is() -> None:
    keys = RetryKeys()
    first, second, third = keys.take(), keys.take(), keys.take()
    assert [key.text[9:] for key in (first, second, third)] == ["1.0", "2.1", "3.2"]
    keys.settle(first.number)
    keys.settle(third.number)
    assert keys.take().text[9:] == "4.2"
    keys.settle(second.number)
    assert keys.take().text[9:] == "5.1"


def test_a_reason_has_every_cause_once() -> None:
    try:
        try:
            raise OSError("refused")
        except OSError as cause:
            raise RuntimeError("cannot bill: refused") from cause
    except RuntimeError as error:
        assert reason_of(error) == "cannot bill: refused"
    assert reason_of(KeyError("id")) == "KeyError: 'id'"
    assert reason_of(ValueError()) == "ValueError"
    assert len(reason_of(ValueError("ä" * 5000)).encode()) == 4096


def test_what_is_not_read_is_cut_out() -> None:
    payload = b"\x0a\x01a\x10\x05\x1a\x05\x0a\x01b\x10\x07\x23\x08\x01\x24"
    assert cut(payload, {1: None}) == b"\x0a\x01a"
    assert cut(payload, {3: {2: None}}) == b"\x1a\x02\x10\x07"
    assert cut(payload, {4: None}) == b"\x23\x08\x01\x24"


def test_paths_lead_to_fields_by_the_messages_descriptor() -> None:
    descriptors = pytest.importorskip("google.protobuf.descriptor_pb2")
    structs = pytest.importorskip("google.protobuf.struct_pb2")
    file = descriptors.FileDescriptorProto(name="a.proto", package="p", dependency=["b.proto"])
    file.message_type.add(name="M").field.add(name="f", number=7)
    read = decoder(descriptors.FileDescriptorProto, ["name", "messageType.field.number"])(
        file.SerializeToString()
    )
    wanted = descriptors.FileDescriptorProto(name="a.proto")
    wanted.message_type.add().field.add(number=7)
    assert read == wanted
    # One that leads to no field has everything read; a map is read with its keys.
    assert (
        decoder(descriptors.FileDescriptorProto, ["name", "nothing"])(file.SerializeToString())
        == file
    )
    struct = structs.Struct(
        fields={"a": structs.Value(string_value="x"), "b": structs.Value(number_value=1)}
    )
    read = decoder(structs.Struct, ["fields.string_value"])(struct.SerializeToString())
    assert {key: value.string_value for key, value in read.fields.items()} == {"a": "x", "b": ""}


def test_a_subset_reads_like_a_plain_message_but_cannot_be_sent() -> None:
    kind = pytest.importorskip("google.protobuf.descriptor_pb2").FileDescriptorProto
    to_json = pytest.importorskip("google.protobuf.json_format").MessageToJson
    whole = kind(name="a.proto", package="p", message_type=[{"name": "M", "reserved_name": ["x"]}])
    plain = kind(name="a.proto", message_type=[{"name": "M"}])
    payload = plain.SerializeToString()

    subset = decoder(kind, ["name", "message_type.name"])(whole.SerializeToString())
    assert subset == plain and subset != whole
    assert (str(subset), to_json(subset)) == (str(plain), to_json(plain))
    assert subset.ListFields() == plain.ListFields()
    assert (subset.SerializeToString(), subset.ByteSize()) == (payload, len(payload))

    assert encode_message(kind, plain) == payload
    for copy in (
        subset,
        pickle.loads(pickle.dumps(subset)),
        kind(message_type=subset.message_type),
    ):
        with pytest.raises(qwerq.RefusedError, match="consumed as a subset"):
            encode_message(kind, copy)


def test_generated_code_finds_files_whose_names_are_outside_ascii() -> None:
    descriptors = pytest.importorskip("google.protobuf.descriptor_pb2")
    generated: dict[str, Any] = runpy.run_path(str(REPOSITORY / "sdk-templates/python/pool.py"))
    files = [
        descriptors.FileDescriptorProto(name=name, package="sizes")
        for name in ("größe.proto", "size.proto")
    ]
    pool: Any = None
    for _ in range(2):
        pool = generated["register"]([file.SerializeToString() for file in files], [])
        assert [generated["find_file"](pool, file.name).name for file in files] == [
            "größe.proto",
            "size.proto",
        ]
    for missing in ("maß.proto", "measure.proto"):
        with pytest.raises(KeyError):
            generated["find_file"](pool, missing)


def test_errors_travel_between_processes() -> None:
    error = qwerq.DisconnectedError(True)
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), copy.maybe_stored) == (qwerq.DisconnectedError, str(error), True)
    batch = pickle.loads(pickle.dumps(qwerq.BatchError([error])))
    assert batch.results[0].maybe_stored


def test_generated_code_names_the_runtime_that_it_needs() -> None:
    qwerq.require_runtime("0.1")
    with pytest.raises(ImportError, match="run `qwer-q gen` again"):
        qwerq.require_runtime("1.0")


def test_copies_in_one_program_are_one(tmp_path: Path) -> None:
    source = Path(qwerq.__file__).parent
    for output in ("billing", "shipping"):
        (tmp_path / output).mkdir()
        (tmp_path / output / "__init__.py").write_text("from . import qwerq\n")
        (tmp_path / output / "qwerq").symlink_to(source)
    program = (
        "import billing, shipping, shipping.qwerq.errors, shipping.qwerq.testing\n"
        "from shipping.qwerq import ClosedError, Contract\n"
        "assert ClosedError is billing.qwerq.ClosedError and Contract is billing.qwerq.Contract\n"
        "assert shipping.qwerq.errors is billing.qwerq.errors\n"
    )
    subprocess.run(
        [sys.executable, "-c", program],
        cwd=tmp_path,
        check=True,
        env={**os.environ, "PYTHONPATH": ""},
    )
