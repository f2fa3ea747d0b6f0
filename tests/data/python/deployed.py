"""A service with the generated client in its folder. It runs one command for each line of stdin.

Every field has a sample value that depends only on its name, so a reader of any version can tell
whether a value has arrived as it was sent. Usage: deployed.py NAME [FIELD...], where the fields
are its `subset`.
"""

import asyncio
import importlib
import json
import os
import pathlib
import sys
from typing import Any

from google.protobuf.json_format import MessageToDict

import queues
from queues import qwerq, shop_pb2

SAMPLES = {"id": 1, "cents": 990, "amount": 990, "debt": -5, "tip": 150, "discount": 30, "note": 7}
NAME, *SUBSET = sys.argv[1:]


def sample_of(field: Any) -> int | str:
    if field.enum_type:
        return field.enum_type.values_by_name["HIGH"].number
    number = SAMPLES[field.name]
    return str(number) if field.type == field.TYPE_STRING else number


def sample(message_type: Any) -> Any:
    return message_type(**{it.name: sample_of(it) for it in message_type.DESCRIPTOR.fields})


def verdict(message: Any, sent: tuple[str, ...]) -> str:
    """Fields in `sent` must have their sample value. The others may also be unset."""
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        is_read = not SUBSET or field.name in SUBSET
        if is_read and value != sample_of(field) and (value or field.name in sent):
            return f"wrong: {field.name} is {value!r}"
    if pathlib.Path("model.py").exists():
        try:
            qwerq.to_pydantic(message, importlib.import_module("model").Order)
        except ValueError:
            return "wrong: the model refuses it"
    return "right"


async def run(q: Any, command: str, queue: str = "", *sent: str) -> str:
    client: Any = getattr(q, queue.replace(".", "_"), None)
    if command == "fields":
        types = [getattr(shop_pb2, name, shop_pb2.Order) for name in ["Order", "Receipt"]]
        return " ".join(field.name for it in types for field in it.DESCRIPTOR.fields)
    if command == "sample":
        return json.dumps(MessageToDict(sample(shop_pb2.Order)))
    if command == "publish":
        await client.publish(sample(shop_pb2.Order))
        return "done"
    if command == "read":
        if client is None:
            return "wrong: no worker for the queue"
        for message in await client.fetch(1, wait=30):
            message.ack()
            return verdict(message.body, sent)
        return "wrong: no message"
    if command == "serve":

        def answer(request: Any) -> Any:
            if verdict(request.body, sent) != "right":
                raise ValueError("the request is misread")
            return sample(shop_pb2.Receipt)

        for name in vars(q):
            if name.startswith("desk_"):
                await getattr(q, name).serve(answer).ready()
        return "done"
    try:
        return verdict(await client(sample(shop_pb2.Order)), sent)
    except qwerq.QwerqError as error:
        return f"wrong: {error!r}"


async def main() -> None:
    async with queues.connect(os.environ["QWERQ_BROKER"], name=NAME) as q:
        while line := await asyncio.to_thread(sys.stdin.readline):
            print(await run(q, *line.split()), flush=True)


asyncio.run(main())
