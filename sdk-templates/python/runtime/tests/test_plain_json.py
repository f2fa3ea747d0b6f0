"""Free-form JSON is read as the plain values that were written."""

import json
from typing import Any

import pytest

import qwerq

structs = pytest.importorskip("google.protobuf.struct_pb2")


def test_nested_values_keep_their_types() -> None:
    given: dict[str, Any] = {
        "order": 1042,
        "lines": [{"count": -3, "share": 0.5}, None, True, "7", [], {}],
        "limits": [2**53, -(2**53), 1e300],
    }
    struct = structs.Struct()
    struct.update(given)

    read = qwerq.unwrap_json(struct)
    assert json.dumps(read, sort_keys=True) == json.dumps(given, sort_keys=True)


def test_members_and_values_are_unwrapped() -> None:
    struct = structs.Struct()
    struct.update({"order": 1042, "tags": [1]})

    assert repr(qwerq.unwrap_json(struct["order"])) == "1042"
    assert repr(qwerq.unwrap_json(struct["tags"])) == "[1]"
    assert repr(qwerq.unwrap_json(struct.fields["order"])) == "1042"
    assert repr(qwerq.unwrap_json(structs.Value(number_value=float("inf")))) == "inf"
    assert qwerq.unwrap_json(structs.Value()) is None


def test_other_types_are_refused() -> None:
    with pytest.raises(TypeError, match="not bytes"):
        qwerq.unwrap_json(b"{}")
