"""Adds a fee to one placed order over gRPC, and publishes it as checked."""

import os

import grpc
from acme.shop.v1.order_pb2 import Order
from google.rpc.status_pb2 import Status
from queues import sync
from queues.jobs.v1.shipment_pb2 import Shipment

channel = grpc.insecure_channel(os.environ["PRICING"], [("grpc.enable_http_proxy", 0)])
add_fee = channel.unary_unary(
    "/acme.shop.v1.Pricing/AddFee", Order.SerializeToString, Order.FromString
)

with channel, sync.connect(os.environ["QWERQ_BROKER"]) as q:
    for message in q.placed.consume():
        assert isinstance(message.body, Order)
        print(message.body.id, message.body.total.cents)
        q.checked.publish(Shipment(order=add_fee(message.body), status=Status(message="checked")))
        message.ack()
        break
