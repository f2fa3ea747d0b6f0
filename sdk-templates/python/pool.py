"""Registers the descriptors of generated messages with protobuf.

Protobuf keeps descriptors in a pool, which has each name once. The messages of this folder go into
the pool that all of the program shares. Where something else has one of their names there, such as
another version of the same contract, they get a pool of their own.
"""

import importlib
from collections.abc import Iterable, Iterator
from typing import Any

from google.protobuf import descriptor_pb2
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pool import Default, DescriptorPool
from google.protobuf.message import Message

# Path prefixes of .proto files that PyPI packages also provide. Where such a package is
# installed, its messages are used.
_PUBLISHED = ("buf/", "google/", "validate/")

# Descriptor fields that do not affect the encoding, or that may grow.
_IGNORED = {
    "dependency",
    "json_name",
    "oneof_index",
    "options",
    "public_dependency",
    "source_code_info",
    "weak_dependency",
}


def register(files: Iterable[bytes], needed: Iterable[FileDescriptor]) -> DescriptorPool:
    """Registers the files and returns their pool.

    `files` must be in dependency order. `needed` lists the imports from outside this folder.
    """
    protos = [descriptor_pb2.FileDescriptorProto.FromString(file) for file in files]
    for proto in protos:
        if proto.name.startswith(_PUBLISHED):
            _load_published(proto.name)
    shared = Default()
    missing = [proto for proto in protos if not _has_file(shared, proto.name)]
    if all(_has_all(shared, proto) for proto in protos if proto not in missing) and not any(
        _clashes(shared, proto) for proto in missing
    ):
        try:
            _add(shared, missing)
            return shared
        except TypeError:
            # Two extensions may have one number and different names.
            pass
    own = DescriptorPool()
    for descriptor in needed:
        _copy(own, descriptor)
    # Existing code brings its own imports, which this folder may have too.
    _add(own, [proto for proto in protos if not _has_file(own, proto.name)])
    return own


def find_file(pool: DescriptorPool, name: str) -> FileDescriptor:
    """The file of that name. Raises KeyError if there is none. Some versions of protobuf find a
    name outside ASCII by its bytes only.
    """
    try:
        return pool.FindFileByName(name)
    except KeyError:
        if name.isascii():
            raise
        encoded: Any = name.encode()
        return pool.FindFileByName(encoded)


def _load_published(name: str) -> None:
    module = name.removesuffix(".proto").replace("-", "_").replace("/", ".") + "_pb2"
    try:
        importlib.import_module(module)
    except Exception:  # It is not installed, or does not fit this protobuf.
        pass


def _add(pool: DescriptorPool, protos: Iterable[descriptor_pb2.FileDescriptorProto]) -> None:
    for proto in protos:
        pool.AddSerializedFile(proto.SerializeToString())


def _copy(pool: DescriptorPool, descriptor: FileDescriptor) -> None:
    for dependency in descriptor.dependencies:
        _copy(pool, dependency)
    pool.AddSerializedFile(descriptor.serialized_pb)


def _has_file(pool: DescriptorPool, name: str) -> bool:
    try:
        find_file(pool, name)
    except KeyError:
        return False
    return True


def _clashes(pool: DescriptorPool, proto: descriptor_pb2.FileDescriptorProto) -> bool:
    """Whether another file of the pool has a name of this one."""
    for name in _names(proto):
        try:
            pool.FindFileContainingSymbol(f"{proto.package}.{name}" if proto.package else name)
        except KeyError:
            continue
        return True
    return False


def _names(proto: descriptor_pb2.FileDescriptorProto) -> Iterator[str]:
    for message in proto.message_type:
        yield message.name
    for enum in proto.enum_type:
        yield enum.name
        for value in enum.value:
            yield value.name
    for extension in proto.extension:
        yield extension.name
    for service in proto.service:
        yield service.name


def _has_all(pool: DescriptorPool, proto: descriptor_pb2.FileDescriptorProto) -> bool:
    """Whether the pool's file of that name has everything that this one has."""
    known = descriptor_pb2.FileDescriptorProto()
    find_file(pool, proto.name).CopyToProto(known)
    return _holds(known, proto)


def _holds(known: Message, wanted: Message) -> bool:
    for field, value in wanted.ListFields():
        if field.name in _IGNORED:
            continue
        there = getattr(known, field.name)
        if isinstance(value, Message):
            if not _holds(there, value):
                return False
        elif isinstance(value, (str, bytes, int, float)):
            if there != value:
                return False
        elif field.message_type is not None and "name" in field.message_type.fields_by_name:
            by_name = {item.name: item for item in there}
            if not all(item.name in by_name and _holds(by_name[item.name], item) for item in value):
                return False
    return True
