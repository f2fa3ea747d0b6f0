"""Serves and calls one replica's queue. Run by tests/clients/replicas.rs."""

import asyncio
import os

import queues
from queues import qwerq, sync
from queues.depot_pb2 import StockLevel, StockRequest
from queues.qwerq.testing import StandIn

ADDRESS = os.environ["QWERQ_BROKER"]
NAME = "depots.berlin.get_stock"


async def get_stock(request: qwerq.Request[StockRequest]) -> StockLevel:
    return StockLevel(available=-1 if request.body.article == "lost" else 5)


async def report(label: str, method: qwerq.Service[StockRequest, StockLevel]) -> None:
    outcomes: list[object] = []
    for article in ["tea", "", "lost"]:
        try:
            outcomes.append((await method(StockRequest(article=article))).available)
        except qwerq.QwerqError as error:
            outcomes.append(error.code)
    print(label, *outcomes)


def create_and_call_blocking() -> None:
    with sync.connect(ADDRESS) as q:
        q.warehouse.get_stock.create_named(NAME)
        assert q.warehouse.get_stock.named(NAME)(StockRequest(article="tea")).available == 5


async def main() -> None:
    async with queues.connect(ADDRESS) as q:
        berlin = q.warehouse.get_stock.named(NAME)
        await report("before", berlin)
        await q.warehouse.get_stock.create_named(NAME)
        responder = berlin.serve(get_stock)
        await responder.ready()
        await report("created", berlin)
        await asyncio.to_thread(create_and_call_blocking)
        await report("declared", q.warehouse.get_stock)
        await responder.stop()
        await q.client.admin.delete_queue(NAME)
        await report("deleted", berlin)

    worker = qwerq.Worker()
    worker.call_handler(queues.WAREHOUSE_GET_STOCK.named(NAME))(get_stock)
    async with StandIn() as broker, broker.serving(worker):
        await report("in-memory", queues.Queues(broker.client).warehouse.get_stock.named(NAME))


asyncio.run(main())
