"""The Python service of tests/cluster/slow_compat/fleet/restarts, which describes what it does."""

import asyncio
import os
import sys
import time
from pathlib import Path

import qwerq

NAME, NEXT = sys.argv[1:]


def log(line: str) -> None:
    sys.stderr.write(line + "\n")


def exists(file: str) -> bool:
    return Path(file).exists()


def until_exists(file: str) -> None:
    while not exists(file):
        time.sleep(0.05)


async def run(client: qwerq.Client) -> None:
    events = client.queue("events")

    async def checkout(request: qwerq.Request[bytes]) -> bytes:
        log(f"checkout {request.body.decode()}")
        await asyncio.sleep(0.25)
        reply: bytes = await client.service(f"charge-{NEXT}")(request.body)
        await events.publish(b"paid " + request.body)
        return reply

    async def charge(request: qwerq.Request[bytes]) -> bytes:
        log(f"charge {request.body.decode()}")
        await asyncio.sleep(0.25)
        order: bytes = request.body
        return order

    async def finish(order: str, receipt: qwerq.Receipt) -> None:
        try:
            await asyncio.gather(client.service(f"checkout-{NEXT}")(order.encode()), receipt)
        except qwerq.QwerqError as error:
            log(f"failed {order}: {error}")
        else:
            log(f"replied {order}")

    await client.service(f"checkout-{NAME}").serve(checkout).ready()
    await client.service(f"charge-{NAME}").serve(charge).ready()
    print("ready", flush=True)
    await asyncio.to_thread(until_exists, "start")

    orders: list[asyncio.Task[None]] = []
    while not exists("stop"):
        order = f"{NAME}-{len(orders)}"
        receipt = await events.submit(f"placed {order}".encode())
        orders.append(asyncio.create_task(finish(order, receipt)))
        await asyncio.sleep(0.1)
    await asyncio.gather(*orders)
    print(len(orders), flush=True)
    await asyncio.to_thread(until_exists, "close")


async def main() -> None:
    async with qwerq.connect(os.environ["QWERQ_BROKER"]) as client:
        await run(client)


asyncio.run(main())
