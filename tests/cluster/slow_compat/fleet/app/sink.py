"""Publishes rows, and stores them in batches in a database that has the given faults.

It must also run with the clients of the recorded releases. Its options are the fields of `Sink` in
scorecard/batches.rs.
"""

import asyncio
import json
import logging
import os
import sys
import threading
import time
from collections import Counter, deque
from typing import Any

from records import record, report

import queues
from queues import qwerq
from queues.fleet_pb2 import Item

OPTIONS: dict[str, Any] = json.loads(sys.argv[2])
BROKER = os.environ["QWERQ_BROKER"]
RATE_WINDOW_SECONDS = 60


class Database:
    """Decides the outcome of each insert. Its memory does not survive a crash."""

    def __init__(self, starts: int) -> None:
        self.starts = starts
        self.inserts = 0
        self.is_down = OPTIONS["outage_until_delivery"] > 0
        self.deliveries: Counter[int] = Counter()
        self.accepted_at: deque[float] = deque()

    def insert(self, rows: list[qwerq.Message[Item]]) -> str:
        self.inserts += 1
        self.deliveries.update(row.body.id for row in rows)
        if any(self.deliveries[row.body.id] >= OPTIONS["outage_until_delivery"] for row in rows):
            self.is_down = False
        if self.is_down:
            return "Down"
        if self.is_throttled():
            return "Throttled"

        # After a crash, each earlier start has made one insert.
        is_transient = self.inserts + self.starts - 1 <= OPTIONS["failing_inserts"]
        if is_transient or any(row.body.id in OPTIONS["bad_rows"] for row in rows):
            return "Crashed" if OPTIONS["crashes"] else "Refused"
        return "Stored"

    def is_throttled(self) -> bool:
        now = time.monotonic()
        while self.accepted_at and self.accepted_at[0] < now - RATE_WINDOW_SECONDS:
            self.accepted_at.popleft()
        if len(self.accepted_at) == OPTIONS["inserts_per_minute"]:
            return True
        self.accepted_at.append(now)
        return False


def looks_last(row: qwerq.Message[Item]) -> bool:
    """Whether a handler would give the row up, by the flag or by the attempt's number."""
    max_deliveries: int = OPTIONS["max_deliveries"]
    return row.is_last_attempt or row.attempt >= max_deliveries


async def publish_rows() -> None:
    keys = OPTIONS["keys"]
    rows = [
        (Item(id=id), {"ordering_key": str(id % keys)} if keys else {})
        for id in range(OPTIONS["rows"])
    ]
    async with queues.connect(BROKER) as q:
        await q.rows.publish_all(rows)


def run_worker(starts: int) -> None:
    database = Database(starts)
    worker = qwerq.Worker(BROKER)

    @worker.batch_handler(
        queues.ROWS,
        size=OPTIONS["size"],
        wait=0.1,
        concurrency=OPTIONS["concurrency"],
        key_runs=OPTIONS["key_runs"],
    )
    async def insert(rows: list[qwerq.Message[Item]]) -> None:
        await asyncio.sleep(OPTIONS["insert_ms"] / 1000)
        outcome = database.insert(rows)
        report(
            outcome=outcome,
            rows=[row.body.id for row in rows],
            last_attempts=[row.body.id for row in rows if looks_last(row)],
        )
        if outcome == "Crashed":
            os._exit(137)
        if outcome != "Stored":
            raise RuntimeError(outcome)

    @worker.dead_letter_handler(queues.ROWS)
    async def report_dead(row: qwerq.DeadLetter[Item]) -> None:
        record("Dead", "Rows", row.body.id)

    worker.run()


def exit_with_supervisor(pipe: int) -> None:
    os.read(pipe, 1)
    os._exit(0)


def supervise() -> None:
    """Restarts the worker when it crashes. Forking is much cheaper than starting Python."""
    reader, writer = os.pipe()
    starts = 1
    while os.fork() != 0:
        _, status = os.wait()
        if os.waitstatus_to_exitcode(status) != 137:
            sys.exit("the worker has failed")
        starts += 1

    os.close(writer)
    threading.Thread(target=exit_with_supervisor, args=(reader,), daemon=True).start()
    run_worker(starts)


# Formatting a stack trace for each failed row would take most of the time.
logging.disable(logging.ERROR)
# The last replica to start publishes the rows.
if int(sys.argv[1]) == OPTIONS["replicas"]:
    asyncio.run(publish_rows())
print("ready", flush=True)
supervise()
