"""Handles orders until SIGTERM and says what it does with each, and when: "works o-1 TIME", then
"acked o-1 TIME" once the broker has confirmed that. Run by tests/clients/disturbances.rs.
"""

import os
import time

import queues
from queues.qwerq import Message, QwerqError, Worker
from queues.shop.v1.order_pb2 import Order

worker = Worker(os.environ["QWERQ_BROKER"], wait=60, on_ready=lambda: print("ready", flush=True))


@worker.handler(queues.ORDERS, group="billing", concurrency=16)
async def work(message: Message[Order]) -> None:
    order = message.body.id
    say("works", order)
    if order == "poison":
        raise ValueError("no such customer")
    try:
        await message.ack_confirmed()
    except QwerqError:
        return
    say("acked", order)


def say(what: str, order: str) -> None:
    print(what, order, time.time_ns() // 1_000, flush=True)


worker.run()
