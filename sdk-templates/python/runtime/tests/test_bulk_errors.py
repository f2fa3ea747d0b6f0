"""Every way to publish several messages names the one that cannot be encoded."""

from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import pytest
from google.protobuf.wrappers_pb2 import StringValue

import qwerq
from qwerq import testing

Run = Callable[[Coroutine[Any, Any, Any]], Any]

NOTES = qwerq.Contract("notes", StringValue)
NOTE = StringValue(value="a")
BATCH: list[Any] = [NOTE, "no message", NOTE]


def test_independent_messages_have_their_own_results(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            with pytest.raises(qwerq.BatchError) as failed:
                await broker.client.queue(NOTES).publish_all(BATCH)
            results = failed.value.results
            assert [isinstance(one, qwerq.QwerqError) for one in results] == [False, True, False]
            assert len(broker.published) == 2

    run(main())


def test_a_batch_that_is_sent_whole_names_its_invalid_message(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            notes = broker.client.queue(NOTES)
            with pytest.raises(qwerq.RefusedError, match="message 2 of 3") as atomic:
                await notes.publish_atomic(BATCH)
            with pytest.raises(qwerq.RefusedError, match="message 2 of 3") as parts:
                await notes.publish_parts(BATCH, notes, NOTE, deadline=60, delay_key="set")
            with pytest.raises(TypeError, match="message 2 of 3"):
                async with broker.transaction() as tx:
                    await qwerq.QueueOutbox(NOTES).publish_all(tx, BATCH)

            assert atomic.value.details["index"] == parts.value.details["index"] == "1"
            assert broker.published == []

    run(main())


def test_a_generator_may_reuse_its_message(run: Run) -> None:
    def notes() -> Iterator[StringValue]:
        note = StringValue()
        for note.value in "abc":
            yield note

    async def main() -> None:
        async with testing.StandIn() as broker:
            await broker.client.queue(NOTES).publish_atomic(notes())
            async with broker.transaction() as tx:
                await qwerq.QueueOutbox(NOTES).publish_all(tx, notes())

            values = [StringValue.FromString(one.payload).value for one in broker.published]
            assert values == [*"abcabc"]

    run(main())
