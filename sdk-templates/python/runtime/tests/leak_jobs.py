"""Handlers for the leak test. The children of a pool import this module."""

import asyncio
import gc
import weakref

import qwerq


class Data:
    """Stands for the large local variables of a handler or a caller."""

    def __init__(self, owner: str) -> None:
        self.owner = owner
        alive.add(self)


alive: weakref.WeakSet[Data] = weakref.WeakSet()


def end(outcome: bytes, data: Data) -> None:
    """Ends a handler as its payload demands."""
    match outcome:
        case b"fail":
            try:
                raise ConnectionError("the storage is down")
            except ConnectionError as error:
                raise RuntimeError(data.owner) from error
        case b"reject":
            raise qwerq.Reject("blank page")
        case b"not found":
            raise qwerq.CallError(qwerq.CallError.NOT_FOUND, "no such page")
        case _:
            pass


def without_collector() -> None:
    gc.disable()


def plain_in_child(message: qwerq.Message[bytes]) -> bytes:
    """Returns how many jobs have their data in this process."""
    end(message.body, Data("child"))
    return str(len(alive)).encode()


async def async_in_child(message: qwerq.Message[bytes]) -> bytes:
    await asyncio.sleep(0)
    return plain_in_child(message)
