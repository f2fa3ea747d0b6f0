"""Creates a queue at run time with the options, contract and groups of a declared queue."""

from . import opcode, wire
from .admin import Admin

__all__ = ["create_named"]


async def create_named(admin: Admin, declared: str, name: str, *, groups: bool = True) -> None:
    """Creates queue `name` like queue `declared`; see `Queue.create_named`."""
    request = wire.QueueCopy(name, declared, with_groups=groups)
    await admin.ask(opcode.QUEUE_COPY, request, opcode.DONE, wire.Done, repeats=True)
