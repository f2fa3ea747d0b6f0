import asyncio
import os

from google.protobuf.json_format import MessageToDict, Parse
from signup import Signup

import queues
from queues import models_pb2


async def main() -> None:
    async with queues.connect(os.environ.get("QWERQ_BROKER", "localhost:9876")) as q:
        signup = Signup(email="ada@example.com", seats=3)
        empty = models_pb2.Signup.FromString(b"")  # a strict constructor would need every field
        await q.signups.publish(Parse(signup.model_dump_json(by_alias=True), empty))

        async for message in q.signups.consume():
            fields = MessageToDict(message.body, always_print_fields_with_no_presence=True)
            print(Signup.model_validate(fields))  # ... seats=3 referrer=None tags=[]
            message.ack()
            break


asyncio.run(main())
