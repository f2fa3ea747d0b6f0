import asyncio
import os

from signup import Signup

import queues
from queues import models_pb2, qwerq


async def main() -> None:
    async with queues.connect(os.environ.get("QWERQ_BROKER", "localhost:9876")) as q:
        signup = Signup(email="ada@example.com", seats=3)
        await q.signups.publish(qwerq.from_pydantic(signup, models_pb2.Signup))

        async for message in q.signups.consume():
            print(qwerq.to_pydantic(message.body, Signup))  # ... seats=3 referrer=None tags=[]
            message.ack()
            break


asyncio.run(main())
