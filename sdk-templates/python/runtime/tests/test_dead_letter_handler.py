"""Dead letter handlers on the fake broker. The cases in sdk-templates/suite cover the protocol."""

from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.wrappers_pb2 import StringValue
from support import broker as playing_broker
from support import until

import qwerq
from qwerq import testing

Run = Callable[[Coroutine[Any, Any, Any]], Any]

EXPORTS = qwerq.Contract("exports", StringValue)


def fail(_: object) -> None:
    raise RuntimeError("boom")


def test_a_handler_gets_old_and_new_dead_letters_once_and_skips_undecodable_ones(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    calls: list[str] = []
    worker = qwerq.Worker()
    worker.handler(EXPORTS, group="billing")(fail)

    def give_up(letter: qwerq.DeadLetter[StringValue]) -> None:
        assert letter.attempt == 2, "a failed call is retried"
        calls.append(f"{letter.body.value} {letter.reason} {letter.attempts} {letter.group}")

    async def main() -> None:
        async with testing.StandIn() as broker:
            await broker.client.queue(EXPORTS).publish(StringValue(value="old"))
            with pytest.raises(testing.DrainError):
                await broker.drain(worker)

            worker.dead_letter_handler(EXPORTS)(give_up)
            await broker.client.queue(EXPORTS).publish(StringValue(value="new"))
            await broker.client.queue("exports").publish(b"\xff")
            with pytest.raises(testing.DrainError):
                await broker.drain(worker)
            await broker.drain(worker)

    run(main())
    assert calls == ["old max-deliveries 30 billing", "new max-deliveries 30 billing"]
    assert "is skipped" in caplog.text


def test_a_handler_needs_a_group_if_the_worker_has_several(run: Run) -> None:
    worker = qwerq.Worker()
    worker.handler("exports", group="billing")(fail)
    worker.handler("exports", group="mail")(fail)
    worker.dead_letter_handler("exports")(fail)

    async def main() -> None:
        async with testing.StandIn() as broker:
            with pytest.raises(qwerq.RefusedError, match="several groups"):
                await broker.drain(worker)

    run(main())


def test_a_call_that_exceeds_the_jobs_timeout_is_logged_and_not_cancelled(
    caplog: pytest.LogCaptureFixture,
) -> None:
    worker = qwerq.Worker()
    finished: list[int] = []

    # On a busy machine, a thread would not even start within this timeout.
    @worker.handler("exports", timeout=0.02)
    async def export(job: object) -> None:
        fail(job)

    @worker.dead_letter_handler("exports")
    async def give_up(letter: qwerq.DeadLetter[bytes]) -> None:
        overdue = "give_up is still running after the job's timeout of 0.02 s"
        await until("the call is logged", lambda: overdue in caplog.text)
        finished.append(letter.attempt)

    with testing.SyncStandIn() as broker:
        broker.client.queue("exports").publish(b"")
        with pytest.raises(testing.DrainError):
            broker.drain(worker)
    assert finished == [1]


def test_an_unreadable_dead_letter_has_its_payload_and_no_body(run: Run, tmp_path: Path) -> None:
    payload = "\n\x03Ada"
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": payload, "unreadable": True}]},
        {"settles": {payload: "acked"}},
    ]
    letters: list[qwerq.DeadLetter[StringValue]] = []

    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            handling = client.queue(EXPORTS).handle_dead_letters(letters.append)
            await until("the handler is called", lambda: letters)
            await handling.stop()

    with playing_broker(tmp_path, steps) as address:
        run(main(address))
    assert letters[0].payload == payload.encode()
    with pytest.raises(qwerq.DecodeError, match="would misread"):
        _ = letters[0].body
