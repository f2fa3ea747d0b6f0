"""Runs each line of its input on the stubs of grpcio. slow/stubs.rs defines the lines."""

import sys
from pathlib import Path

import grpc  # type: ignore[import-untyped, unused-ignore]
from qwerq.rpc.v1 import rpc_pb2
from shop.v1 import order_pb2

from queues import orders_pb2, orders_pb2_grpc

address, token, ca = sys.argv[1:]
if ca:
    channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(Path(ca).read_bytes()))
else:
    channel = grpc.insecure_channel(address)
orders = orders_pb2_grpc.OrdersStub(channel)
metadata = [("authorization", f"Bearer {token}")]


def run(verb: str, argument: str, total: str = "0") -> str:
    if verb == "publish":
        order = order_pb2.Order(id=argument, total_cents=int(total))
        orders.Publish(orders_pb2.OrdersMessage(body=order), metadata=metadata)
        return "published"
    if verb == "take":
        request = rpc_pb2.TakeRequest(lease_ms=int(argument), wait_ms=200)
        for job in orders.Take(request, metadata=metadata).jobs:
            return f"{job.body.id} {job.delivery.attempt} {job.delivery.lease}"
        return "none"
    method = orders.Renew if verb == "renew" else orders.Ack
    return f"lost {len(method(rpc_pb2.Leases(leases=[argument]), metadata=metadata).lost)}"


for line in sys.stdin:
    try:
        print(run(*line.split()), flush=True)
    except grpc.RpcError as error:
        print("error", error.code().name, error.details(), flush=True)
