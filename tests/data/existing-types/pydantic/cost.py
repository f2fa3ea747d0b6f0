"""Counts the lines that `from_pydantic` runs. They must grow no faster than a model's fields."""

import sys
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from pydantic import SecretStr, create_model

from queues import qwerq


def lines_for_a_field(count: int) -> float:
    file = descriptor_pb2.FileDescriptorProto(name="wide.proto", syntax="proto3")
    declared = file.message_type.add(name="Wide")
    for number in range(1, count + 1):
        declared.field.add(name=f"f{number}", number=number, type="TYPE_STRING")
    declared.field[0].options.debug_redact = True
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    kind = message_factory.GetMessageClass(pool.FindMessageTypeByName("Wide"))

    fields: dict[str, Any] = {field.name: (str, "text") for field in declared.field}
    fields["f1"] = (SecretStr, SecretStr("hunter2"))
    model = create_model("Wide", **fields)()
    assert b"hunter2" in qwerq.from_pydantic(model, kind).SerializeToString()

    lines = 0

    def trace(*_: object) -> Any:
        nonlocal lines
        lines += 1
        return trace

    sys.settrace(trace)
    qwerq.from_pydantic(model, kind)
    sys.settrace(None)
    return lines / count


few, many = lines_for_a_field(20), lines_for_a_field(200)
assert many <= 1.1 * few, (few, many)
