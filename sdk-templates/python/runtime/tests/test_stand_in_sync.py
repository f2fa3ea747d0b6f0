"""The blocking fake broker, and the parts of a drain that only Python has."""

from pathlib import Path

import pytest
from google.protobuf.wrappers_pb2 import StringValue

import qwerq
from qwerq import testing

NOTES = qwerq.Contract("notes", StringValue)


def test_a_drain_runs_a_worker_that_has_another_address_as_often_as_needed() -> None:
    worker = qwerq.Worker("127.0.0.1:1")
    seen: list[str] = []

    @worker.handler(NOTES)
    def note(message: qwerq.Message[StringValue]) -> None:
        seen.append(message.body.value)
        if message.body.value == "first":
            qwerq.SyncClient(worker.client).queue(NOTES).publish(StringValue(value="second"))
        if message.body.value == "bad":
            raise qwerq.Reject("unreadable")

    with testing.SyncStandIn() as broker:
        with broker.transaction() as tx:
            qwerq.SyncQueueOutbox(NOTES).publish(tx, StringValue(value="first"), headers={"a": "b"})
        assert broker.published[0].headers == {"a": "b"}
        broker.drain(worker)
        assert seen == ["first", "second"]

        bad = broker.client.queue(NOTES).publish(StringValue(value="bad"))
        with pytest.raises(testing.DrainError) as raised:
            broker.drain(worker)
        assert raised.value.failures == [("notes", bad.id, "unreadable")]
        assert broker.client.queue(NOTES).counts().dead == 1
        assert broker.run(testing.handle(note, StringValue(value="third"))).acked


def test_a_drain_fills_the_batches_of_a_batch_handler() -> None:
    worker = qwerq.Worker()
    sizes: list[int] = []

    @worker.batch_handler("notes", size=3, wait=3600)
    def note(messages: list[qwerq.Message[bytes]]) -> None:
        sizes.append(len(messages))

    with testing.SyncStandIn() as broker:
        broker.client.queue("notes").publish_all([b""] * 6)
        broker.drain(worker)
    assert sizes == [3, 3]


def test_a_drain_without_a_consumer_fails() -> None:
    with testing.SyncStandIn() as broker, pytest.raises(RuntimeError, match="pass a worker"):
        broker.drain()


def test_an_outbox_cannot_use_a_transaction_that_has_ended() -> None:
    with testing.SyncStandIn() as broker:
        with broker.transaction() as tx:
            pass
        with pytest.raises(RuntimeError, match="has ended"):
            qwerq.SyncQueueOutbox(NOTES).publish(tx, StringValue())


def test_a_missing_binary_is_explained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QWERQ_BINARY", str(tmp_path / "missing"))
    with pytest.raises(RuntimeError, match="set QWERQ_BINARY"):
        testing.StandIn(config="qwerq.toml")


def test_a_drain_runs_the_jobs_that_a_handler_has_only_submitted() -> None:
    worker = qwerq.Worker()
    seen: list[bytes] = []

    @worker.handler("notes")
    async def shorten(message: qwerq.Message[bytes]) -> None:
        seen.append(message.body)
        if message.body:
            await worker.client.queue("notes").submit(message.body[1:])

    with testing.SyncStandIn() as broker:
        broker.client.queue("notes").publish(b"abc")
        broker.drain(worker)
    assert seen == [b"abc", b"bc", b"c", b""]


def test_a_drain_runs_the_jobs_that_were_submitted() -> None:
    worker = qwerq.Worker()
    seen: list[bytes] = []

    @worker.handler("notes")
    async def split(message: qwerq.Message[bytes]) -> None:
        seen.append(message.body)
        for _ in message.body:
            await worker.client.queue("notes").submit(b"")

    with testing.SyncStandIn() as broker:
        broker.client.queue("notes").publish(b"ab")
        broker.drain(worker)
    assert seen == [b"ab", b"", b""]


def test_a_listed_schedule_has_its_options() -> None:
    plain = qwerq.ScheduleOptions(every=60, ordering_key=None, priority=None, ttl=None)
    tuned = qwerq.ScheduleOptions(every=60, missed="all", jitter=5, headers={"a": "b"}, lane="acme")
    zeros = qwerq.ScheduleOptions(every=60, ordering_key="", priority=0, ttl=0)

    with testing.SyncStandIn() as broker:
        notes = broker.client.queue(NOTES)
        for options in (plain, tuned, zeros):
            notes.upsert_schedule("digest", StringValue(), **options)
            [listed] = notes.schedules()
            assert options.items() <= listed.options().items()
