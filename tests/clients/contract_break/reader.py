"""Reads a payment on every path, and prints its payer. Run by tests/clients/contract_break.rs."""

import asyncio
import os
import sys

import queues
from queues.bank_pb2 import Payment


async def main(finished_id: str) -> None:
    async with queues.connect(os.environ["QWERQ_BROKER"]) as q:
        async with q.payments.consume() as messages:
            async for message in messages:
                print("message", message.body.payer)
                message.ack()
                break

        for message in await q.refunds.fetch():
            print("fetch", message.body.payer)
        async for letter in q.payments.dead_letters():
            print("dead-letter", letter.body.payer)
        if result := await q.payments.wait(finished_id, 60):
            print("result", result.payer)
        for schedule in await q.payments.schedules():
            print("schedule", schedule.body.payer)
        print("reply", (await q.quotes.call(Payment())).payer)

        try:
            await q.payments.publish(Payment(payer="ann"))
            print("publish stored")
        except queues.qwerq.RefusedError:
            print("publish refused")

        payers = asyncio.Queue[str]()

        async def answer(request: queues.qwerq.Request[Payment]) -> Payment:
            payers.put_nowait(request.body.payer)
            return Payment()

        responder = q.quotes.serve(answer)
        print("request", await payers.get())
        await responder.stop()


asyncio.run(main(sys.argv[1]))
