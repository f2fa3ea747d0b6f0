"""Prints the violations that protovalidate finds: one JSON list of "path id" for each line "type
base64" of a file.

Usage: oracle.py DESCRIPTOR_SET MESSAGES
"""

import base64
import json
import sys
from pathlib import Path

import protovalidate
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory


def path(violation):
    text = ""
    field = violation.proto.field
    for element in field.elements if field else []:
        text += ("." if text else "") + element.field_name
        if element.subscript is not None:
            text += f"[{json.dumps(element.subscript.value, ensure_ascii=False)}]"
    return text


def main():
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(Path(sys.argv[1]).read_bytes()).file:
        pool.Add(file)
    validator = protovalidate.Validator()
    for line in Path(sys.argv[2]).read_text().splitlines():
        name, payload = line.split(" ")
        message = message_factory.GetMessageClass(pool.FindMessageTypeByName(name)).FromString(
            base64.b64decode(payload)
        )
        print(
            json.dumps(
                sorted(
                    f"{path(each)} {each.proto.rule_id}"
                    for each in validator.collect_violations(message)
                )
            )
        )


main()
