"""A FastAPI app that has one client for its whole life."""

import os
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException, Request

import queues
from queues import qwerq
from queues.shop.v1.order_pb2 import Order


@asynccontextmanager
async def lifespan(_):
    async with queues.connect(os.environ["QWERQ_BROKER"], wait=60) as q:
        yield {"q": q}


app = FastAPI(lifespan=lifespan)


@app.post("/orders/{id}", status_code=201)
async def take_order(id: str, request: Request):
    try:
        published = await request.state.q.orders.publish(
            Order(id=id), idempotency_key=request.headers.get("Idempotency-Key"), timeout=120
        )
    except qwerq.QwerqError as error:
        raise HTTPException(503, str(error))
    return {"id": str(published.id)}
