"""Takes orders over HTTP and publishes them: uvicorn shop:app."""

import os
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Annotated
from uuid import uuid4

from fastapi import Depends, FastAPI, HTTPException, Request
from pydantic import BaseModel

from queues import Queues, qwerq
from queues.shop.v1.order_pb2 import Line, Order


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    async with Queues.connect(os.environ.get("QWERQ_BROKER", "localhost:9876"), wait=30) as queues:
        app.state.queues = queues
        yield


def connected(request: Request) -> Queues:
    queues: Queues = request.app.state.queues
    return queues


app = FastAPI(lifespan=lifespan)


class NewLine(BaseModel):
    article: str
    quantity: int


class NewOrder(BaseModel):
    customer: str
    lines: list[NewLine]
    total_cents: int


@app.post("/orders", status_code=201)
async def take_order(
    new: NewOrder, queues: Annotated[Queues, Depends(connected)]
) -> dict[str, str]:
    lines = [Line(article=line.article, quantity=line.quantity) for line in new.lines]
    order = Order(id=str(uuid4()), customer=new.customer, lines=lines, total_cents=new.total_cents)
    try:
        # Returns when the order is durable; orders of one customer are billed one after the other.
        # With the key the client sends it again after a lost connection. Without the timeout it
        # would wait until the broker is back.
        published = await queues.orders.publish(
            order, ordering_key=order.customer, idempotency_key=order.id, timeout=5
        )
    except qwerq.UnconfirmedError as error:
        raise HTTPException(503, "the order was not confirmed") from error
    return {"id": order.id, "message_id": str(published.id)}
