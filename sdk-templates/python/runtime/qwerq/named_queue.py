"""Creates a queue at run time with the options and the contract of a declared queue."""

from __future__ import annotations

from contextlib import suppress

from . import opcode, wire
from .admin import Admin
from .errors import RefusedError

__all__ = ["create_named"]


async def create_named(admin: Admin, declared: str, name: str) -> None:
    """Creates queue `name` like queue `declared`; see `Queue.create_named`."""
    request = wire.QueueName(declared)
    info = await admin.ask(
        opcode.QUEUE_INFO, request, opcode.QUEUE_INFO_RESPONSE, wire.QueueInfo, repeats=True
    )
    options = info.options or wire.QueueOptions()
    # Groups are not copied, so consumers must be able to create theirs.
    options.groups = "auto"
    try:
        await _create(admin, name, options)
    except RefusedError as error:
        if error.code != "queue-exists":
            raise
        # An existing queue keeps its options, but this fails if it has the wrong mode.
        await _create(admin, name, wire.QueueOptions(mode=options.mode))

    try:
        await _copy_contract(admin, declared, name)
    except RefusedError as error:
        # The copy of a queue without a contract has none either.
        if error.code != "schema-not-found":
            raise


async def _create(admin: Admin, name: str, options: wire.QueueOptions) -> None:
    request = wire.QueueCreate(name, options)
    await admin.ask(
        opcode.QUEUE_CREATE, request, opcode.QUEUE_INFO_RESPONSE, wire.QueueInfo, repeats=True
    )


async def _copy_contract(admin: Admin, declared: str, name: str) -> None:
    """Registers the active version of `declared` for queue `name`.

    A queue without a contract also gets the earlier versions, so that it recognizes programs that
    were generated from them. That history may contain approved breaks, so it is forced.
    """
    is_new = not await _versions(admin, name)
    history = await _versions(admin, declared) if is_new else []
    for version in history:
        if not version.active and not version.retired:
            # An earlier version may lack a field that the current options need.
            with suppress(RefusedError):
                await _copy_version(admin, wire.SchemaGet(declared, version.version), name, True)
    await _copy_version(admin, wire.SchemaGet(declared), name, is_new)


async def _versions(admin: Admin, queue: str) -> list[wire.SchemaVersion]:
    listed = await admin.ask(
        opcode.SCHEMA_LIST,
        wire.SchemaList(all_versions=True, queue=queue),
        opcode.SCHEMA_LIST_RESPONSE,
        wire.SchemaListResponse,
        repeats=True,
    )
    return listed.versions


async def _copy_version(admin: Admin, source: wire.SchemaGet, queue: str, force: bool) -> None:
    schema = await admin.ask(
        opcode.SCHEMA_GET, source, opcode.SCHEMA_RESPONSE, wire.SchemaResponse, repeats=True
    )
    version = schema.version or wire.SchemaVersion()
    request = wire.SchemaRegister(
        queue=queue,
        descriptor_set=schema.descriptor_set,
        sources=schema.sources,
        message_type=version.message_type,
        reply_type=version.reply_type,
        result_type=version.result_type,
        force=force,
    )
    await admin.ask(
        opcode.SCHEMA_REGISTER, request, opcode.SCHEMA_RESPONSE, wire.SchemaResponse, repeats=True
    )
