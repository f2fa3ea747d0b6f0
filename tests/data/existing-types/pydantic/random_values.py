"""Sends random values of the random models through the broker. Each arrives, or is refused."""

import os
from random import Random

from random_models import MODELS, SEED

from queues import models_pb2, qwerq, sync

random = Random(SEED)
refused = 0
with sync.connect(os.environ["QWERQ_BROKER"]) as q:
    for kind in MODELS:
        name = kind.annotation.__name__
        queue = getattr(q, f"{name.lower()}s")
        sent, messages = [], []
        for value in (kind.draw(random) for _ in range(50)):
            try:
                messages.append(qwerq.from_pydantic(value, getattr(models_pb2, name)))
                sent.append(value)
            except ValueError:
                refused += 1

        queue.publish_all(messages)
        for value in sent:
            [delivery] = queue.fetch(1, wait=60)
            delivery.ack()
            received = qwerq.to_pydantic(delivery.body, kind.annotation)
            assert received == value, f"sent {value!r}\nreceived {received!r}"

assert 0 < refused < 25 * len(MODELS), refused
print("arrived")
