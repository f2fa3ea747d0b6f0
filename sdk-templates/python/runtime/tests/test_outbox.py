"""The outbox with transactions that only listen. Real drivers are in tests/clients/outbox of the
repository.
"""

import asyncio
import json
from contextlib import AbstractContextManager, nullcontext
from datetime import datetime
from typing import Any
from uuid import UUID

import pytest
from google.protobuf.wrappers_pb2 import StringValue

import qwerq

NOTES = qwerq.Contract("notes", StringValue, fingerprint="ab12")


class Listener:
    def __init__(self) -> None:
        self.heard: list[Any] = []

    def execute(self, statement: str, parameter: str) -> int:
        self.heard.append(json.loads(parameter))
        return len(self.heard[-1])

    async def execute_async(self, statement: str, parameter: str) -> int:
        return self.execute(statement, parameter)


def test_a_row_has_the_queue_the_contract_the_id_the_payload_and_the_options() -> None:
    listener, note, id = Listener(), StringValue(value="a"), UUID(int=255)
    assert (
        qwerq.SyncQueueOutbox(NOTES).publish(
            listener.execute, note, id=id, lane="", priority=0, delay=1.5
        )
        == id.bytes
    )
    assert (
        asyncio.run(
            qwerq.QueueOutbox(NOTES).publish(
                listener.execute_async, note, id=id, ttl=None, priority=0, delay=1.5
            )
        )
        == id.bytes
    )
    row = {
        "queue": "notes",
        "contract": "ab12",
        "id": id.hex,
        "payload": "CgFh",
        "options": {"priority": 0, "delay_ms": 1500},
    }
    assert listener.heard == [[row], [row]]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"timeout": 1}, "timeout"),
        ({"parts": qwerq.Parts(2), "delay_key": "d", "delay": 1}, "does not take the option parts"),
        ({"priority": 10}, "priority is 10"),
        ({"ordering_key": "é" * 513}, "1026 bytes"),
        ({"ordering_key": 7}, "is a int"),
        ({"idempotency_key": "a\0"}, r"U\+0000"),
        ({"lane": "\ud800"}, "not valid Unicode"),
        ({"headers": {"qwerq-x": ""}}, "the broker's"),
        ({"headers": {"a": "\0"}}, r"U\+0000"),
        ({"headers": {"a": "x" * 32_768}}, "32769 bytes"),
        ({"headers": {f"h{at}": "" for at in range(65)}}, "65 headers"),
        ({"ttl": -1}, "cannot be -1"),
        ({"delay": 1, "deliver_at": datetime.now().astimezone()}, "give one of them"),
        ({"deliver_at": datetime.now()}, "no time zone"),
        ({"max_delay": 1}, "delay_key"),
        ({"unique_key": "u", "delay_key": "d"}, "unique_key and a delay_key"),
    ],
)
def test_what_a_broker_or_postgresql_would_refuse_is_refused_before_the_insert(
    options: Any, expected: str
) -> None:
    listener = Listener()
    with pytest.raises((qwerq.RefusedError, TypeError), match=expected):
        qwerq.SyncQueueOutbox(NOTES).publish_all(
            listener.execute, [StringValue(), (StringValue(), options)]
        )
    assert listener.heard == []


def test_what_would_insert_nothing_is_refused_with_advice() -> None:
    listener = Listener()
    with pytest.raises(TypeError, match="is for asyncio"):
        qwerq.SyncQueueOutbox(NOTES).publish(listener.execute_async, StringValue())
    with pytest.raises(TypeError, match="cannot use a NoneType"):
        qwerq.SyncQueueOutbox(NOTES).publish(None, StringValue())
    with pytest.raises(qwerq.RefusedError, match="no queue takes more"):
        qwerq.SyncQueueOutbox(NOTES).publish(listener.execute, StringValue(value="x" * (16 << 20)))
    assert listener.heard == []


class Connection:
    """A DB-API connection that is its own cursor, and reports fixed row counts."""

    def __init__(self, *, selected: int, inserted: int) -> None:
        self.counts = {"select": selected, "insert": inserted}
        self.inserts = 0
        self.rowcount = -1

    def cursor(self) -> AbstractContextManager[Connection]:
        return nullcontext(self)

    def execute(self, statement: str, parameters: object) -> Connection:
        self.inserts += statement.startswith("insert")
        self.rowcount = self.counts[statement.split()[0]]
        return self


class AutocommitConnection(Connection):
    """Answers the transaction probe as PostgreSQL does in autocommit mode."""

    def execute(self, statement: str, parameters: object) -> Connection:
        self.rowcount = int(statement.split()[-2])
        return self


def inserts_nothing(statement: str, parameter: str) -> str:
    """Returns asyncpg's command tag for an insert whose condition does not hold."""
    return "INSERT 0 0"


def test_a_test_double_that_reports_no_rows_is_accepted() -> None:
    double = Connection(selected=0, inserted=0)
    qwerq.SyncQueueOutbox(NOTES).publish(double, StringValue())
    assert double.inserts == 1


@pytest.mark.parametrize("answer", [None, True, "ok", -1])
def test_a_function_must_return_its_row_count(answer: object) -> None:
    def execute(statement: str, parameter: str) -> object:
        return answer

    with pytest.raises(qwerq.RefusedError, match="returned no row count"):
        qwerq.SyncQueueOutbox(NOTES).publish(execute, StringValue())


def test_a_batch_cannot_share_a_key_that_identifies_one_message() -> None:
    notes = [StringValue(), StringValue()]
    with pytest.raises(qwerq.RefusedError, match="set it for each message"):
        qwerq.SyncQueueOutbox(NOTES).publish_all(Listener().execute, notes, unique_key="u")


@pytest.mark.parametrize("rows", [1, 2, 3])
def test_a_test_double_with_a_fixed_row_count_is_accepted(rows: int) -> None:
    double = Connection(selected=rows, inserted=rows)
    qwerq.SyncQueueOutbox(NOTES).publish_all(double, [StringValue()] * rows)
    assert double.inserts == 1


@pytest.mark.parametrize(
    ("transaction", "expected"),
    [
        (Connection(selected=1, inserted=0), "inserted 0 of 1 rows"),
        (AutocommitConnection(selected=1, inserted=1), "without a transaction"),
        (inserts_nothing, "without a transaction"),
    ],
)
def test_a_driver_that_inserts_nothing_or_autocommits_is_refused(
    transaction: object, expected: str
) -> None:
    with pytest.raises(qwerq.RefusedError, match=expected):
        qwerq.SyncQueueOutbox(NOTES).publish(transaction, StringValue())


def test_forwarded_redrive_marks_are_dropped() -> None:
    listener = Listener()
    headers = {"a": "b", "qwerq-redrive-group": "mail", "qwerq-redrive-offset": "0"}
    qwerq.SyncQueueOutbox(NOTES).publish(listener.execute, StringValue(), headers=headers)
    assert listener.heard[0][0]["options"] == {"headers": {"a": "b"}}
