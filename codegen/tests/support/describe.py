"""Imports the modules that the standard input names, and prints of each what it has: its names, and
a digest of its descriptor.

The argument stands before each name: the package that the modules are in, with a dot behind.
"""

import hashlib
import importlib
import json
import sys

from google.protobuf import descriptor_pb2

# What the texts call the tools that they use; it says nothing about messages.
TOOLS = {
    "_builder",
    "_check_constructors",
    "_descriptor",
    "_descriptor_pool",
    "_getattr",
    "_globals",
    "_runtime_version",
    "_sym_db",
    "_symbol_database",
    "_POOL",
    "_find_file",
}


def without_default_json_names(messages):
    """protoc's code has a `json_name` that the text writes out, also where it is the usual one;
    descriptor sets do not tell the two apart.
    """
    for message in messages:
        for field in [*message.field, *message.extension]:
            first, *others = field.name.split("_")
            if field.json_name == first + "".join(
                other[:1].upper() + other[1:] for other in others
            ):
                field.ClearField("json_name")
        without_default_json_names(message.nested_type)


described = {}
for line in sys.stdin:
    name = line.strip()
    try:
        module = importlib.import_module(sys.argv[1] + name)
    except ModuleNotFoundError:
        if sys.argv[1]:
            raise
        # An installed package is in the way of protoc's module, or of one that it imports.
        continue
    names = sorted(name for name in vars(module) if not name.startswith("__") and name not in TOOLS)
    descriptor = descriptor_pb2.FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
    without_default_json_names(descriptor.message_type)
    for method in (method for service in descriptor.service for method in service.method):
        # protoc writes the options of an rpc that has braces and nothing in them.
        if not method.options.ByteSize():
            method.ClearField("options")
    digest = hashlib.sha256(descriptor.SerializeToString(deterministic=True)).hexdigest()
    described[name] = (names, digest)
json.dump(described, sys.stdout)
