"""Starts the web server that the arguments name, sends it 1,000 orders, and checks that each
answered one is stored once.

It prints `restart` after 300 answers. The last 300 orders wait until its standard input is closed,
so some come after the restart in any case.
"""

import json
import os
import socket
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

from queues import sync
from queues.shop.v1.order_pb2 import Order

ORDERS = 1000


def order(port, number):
    """The id of the message, or None. An order with an idempotency key is sent again after a lost
    connection, so it cannot fail.
    """
    if number >= 700:
        sys.stdin.read()
    key = {"Idempotency-Key": f"key-{number}"} if number % 2 else {}
    connection = HTTPConnection("127.0.0.1", port)
    connection.request("POST", f"/orders/o-{number}", headers=key)
    response = connection.getresponse()
    body = response.read()
    connection.close()
    os.write(1, b"restart\n" if number == 300 else b"answered\n")
    assert response.status == 201 or (response.status == 503 and not key), (
        number,
        response.status,
        body,
    )
    return json.loads(body).get("id")


def stored():
    """The order and the id of each message in the queue."""
    found, seq = [], 0
    with sync.connect(os.environ["QWERQ_BROKER"], wait=60) as q:
        while messages := q.client.admin.peek("orders", from_seq=seq, limit=100):
            found += [
                (Order.FromString(message.payload).id, str(message.id)) for message in messages
            ]
            seq = messages[-1].seq + 1
    return found


with socket.create_server(("127.0.0.1", 0)) as door:
    port = door.getsockname()[1]
    command = [sys.executable, "-m", *sys.argv[1].format(fd=door.fileno()).split()]
    server = subprocess.Popen(
        command, pass_fds=[door.fileno()], stdin=subprocess.DEVNULL, stdout=sys.stderr
    )
try:
    with ThreadPoolExecutor(8) as customers:
        ids = list(customers.map(lambda number: order(port, number), range(ORDERS)))
finally:
    server.terminate()
    server.wait()

answered = {(f"o-{number}", id) for number, id in enumerate(ids) if id}
messages = stored()
assert answered <= set(messages), f"answered and not stored: {answered - set(messages)}"
assert max(Counter(order for order, _ in messages).values()) == 1, "an order is stored twice"
# Only those fail that were on their way when the broker ended.
assert len(answered) >= ORDERS - 100, f"only {len(answered)} orders were taken"
