"""Simulates a payment provider."""

import time


def charge(order_id: str, cents: int) -> None:
    print(f"billing {order_id}", flush=True)
    time.sleep(0.2)
    print(f"billed {order_id}: {cents} cents", flush=True)
