"""Plays some roles of a shop on one connection, and reports each call and job.

`web` calls `checkout`, which calls `payment` and then publishes a receipt. `pages`
calls `search` with a short deadline, `export` makes one call that never gets a reply, and
`reports` makes one slow call after another. `backups` steadily makes calls that are too slow for a
stop, and `invoices` fetches jobs that make a call. 0.2.0 cannot claim their leases.

`catalog` is a fast method and `quotes` a slower one. `browse` and `compare` call them with the
default timeout, but give up much earlier. `rush` makes 250 calls a second, and `scripts` makes each
call on a connection of its own, which does not reconnect.
"""

import asyncio
import contextlib
import itertools
import os
import sys
import time
from collections.abc import Awaitable, Callable

from records import report

import queues
from queues import qwerq

INTERVAL_SECONDS = 0.05

# Keeps the ids of jobs apart from those of calls.
FIRST_INVOICE = 1_000_000


class Shop:
    def __init__(self, client: qwerq.Client) -> None:
        self.client = client

    async def payment(self) -> None:
        async def charge(request: qwerq.Request[bytes]) -> bytes:
            report(started=int(request.body), handler="payment")
            await asyncio.sleep(0.25)
            return b""

        await self.client.service("payment").serve(charge).ready()

    async def checkout(self) -> None:
        async def place(request: qwerq.Request[bytes]) -> bytes:
            report(started=int(request.body), handler="checkout")
            await asyncio.sleep(0.25)
            await self.client.service("payment").call(request.body, timeout=request.remaining)
            await self.client.queue("receipts").publish(request.body)
            return b""

        await self.client.service("checkout").serve(place).ready()

    async def search(self) -> None:
        async def answer(request: qwerq.Request[bytes]) -> bytes:
            if request.body == b"export":
                report(is_exporting=True)
                await asyncio.Event().wait()
            if request.body == b"price":
                return b""
            if request.body in (b"report", b"backup"):
                await asyncio.sleep(0.9 if request.body == b"report" else 3)
                return b""
            report(started=int(request.body), handler="search")
            await asyncio.sleep(0.05)
            return b""

        await self.client.service("search").serve(answer, concurrency=128).ready()

    async def catalog(self) -> None:
        await self.serve_after("catalog", 0.005)

    async def quotes(self) -> None:
        await self.serve_after("quotes", 0.25)

    async def serve_after(self, queue: str, seconds: float) -> None:
        async def answer(request: qwerq.Request[bytes]) -> bytes:
            report(started=int(request.body), handler=queue)
            await asyncio.sleep(seconds)
            return b""

        await self.client.service(queue).serve(answer).ready()

    async def browse(self) -> None:
        await steadily(lambda id: self.call("catalog", id, timeout=30, patience=0.5))

    async def compare(self) -> None:
        await steadily(lambda id: self.call("quotes", id, timeout=30, patience=1.1))

    async def rush(self) -> None:
        await steadily(lambda id: self.call("catalog", id, timeout=30), interval=1 / 250)

    async def scripts(self) -> None:
        async def connect_and_call(id: int) -> None:
            addresses = os.environ["QWERQ_BROKER"].split(",")
            async with qwerq.connect(addresses, reconnect=qwerq.Reconnect(attempts=0)) as client:
                await client.service("catalog").call(str(id).encode())

        await steadily(lambda id: report_call(id, connect_and_call(id)))

    async def web(self) -> None:
        await steadily(lambda id: self.call("checkout", id, timeout=20))

    async def pages(self) -> None:
        await steadily(lambda id: self.call("search", id, timeout=0.5))

    async def export(self) -> None:
        try:
            await self.client.service("search").call(b"export", timeout=60)
        except qwerq.QwerqError:
            report(is_exporting=False)

    async def reports(self) -> None:
        while True:
            with contextlib.suppress(qwerq.QwerqError):
                await self.client.service("search").call(b"report")

    async def backups(self) -> None:
        async def back_up(_: int) -> None:
            with contextlib.suppress(qwerq.QwerqError):
                await self.client.service("search").call(b"backup")

        await steadily(back_up)

    async def invoices(self) -> None:
        invoices = self.client.queue("invoices")

        async def publish_and_fetch(id: int) -> None:
            with contextlib.suppress(qwerq.QwerqError):
                await invoices.publish(str(FIRST_INVOICE + id).encode())
                for job in await invoices.fetch():
                    report(started=int(job.body), handler="invoices")
                    await asyncio.sleep(1.4)
                    await self.client.service("search").call(b"price")
                    job.ack()

        await steadily(publish_and_fetch)

    async def shipping(self) -> None:
        """Reports how long each job takes from its publish to its consumer."""
        jobs = self.client.queue("shipping")

        async def publish(id: int) -> None:
            try:
                await jobs.publish(str(time.monotonic()).encode())
            except qwerq.QwerqError:
                report(unpublished=id)

        async def consume() -> None:
            async for job in jobs.consume():
                report(job_delay_ms=round((time.monotonic() - float(job.body)) * 1000))
                job.ack()

        await asyncio.gather(steadily(publish), consume())

    async def call(
        self, queue: str, id: int, timeout: float, patience: float | None = None
    ) -> None:
        """Makes a call. The broker learns its `timeout`, but not the caller's `patience`."""
        calling = self.client.service(queue).call(str(id).encode(), timeout=timeout)
        await report_call(id, asyncio.wait_for(calling, patience))


async def report_call(id: int, calling: Awaitable[object]) -> None:
    report(called=id)
    try:
        await calling
    except TimeoutError, qwerq.QwerqError:
        report(ended=id, has_failed=True)
    else:
        report(ended=id, has_failed=False)


async def steadily(
    send: Callable[[int], Awaitable[None]], interval: float = INTERVAL_SECONDS
) -> None:
    """Starts `send` at a fixed rate, however long it takes."""
    running: set[asyncio.Future[None]] = set()
    for id in itertools.count():
        task = asyncio.ensure_future(send(id))
        running.add(task)
        task.add_done_callback(running.discard)
        await asyncio.sleep(interval)


async def main() -> None:
    async with queues.connect(os.environ["QWERQ_BROKER"]) as q:
        shop = Shop(q.client)
        responders = {
            "payment": shop.payment,
            "checkout": shop.checkout,
            "search": shop.search,
            "catalog": shop.catalog,
            "quotes": shop.quotes,
        }
        others = {
            "web": shop.web,
            "pages": shop.pages,
            "browse": shop.browse,
            "compare": shop.compare,
            "rush": shop.rush,
            "scripts": shop.scripts,
            "export": shop.export,
            "reports": shop.reports,
            "backups": shop.backups,
            "invoices": shop.invoices,
            "shipping": shop.shipping,
        }
        roles = sys.argv[2:]
        await asyncio.gather(*(responders[role]() for role in roles if role in responders))
        print("ready", flush=True)
        await asyncio.gather(*(others[role]() for role in roles if role in others))
        await asyncio.Event().wait()


asyncio.run(main())
