"""Answering calls: whatever a handler does, its caller gets an answer, and the connection stays for
all others.
"""

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from support import Playing, broker

import qwerq
from qwerq import session, testing

Run = Callable[[Coroutine[Any, Any, Any]], Any]

FRAME_BYTES_MAX = 100_000


class Own(qwerq.QwerqError):
    def __init__(self) -> None:
        """Calls no other constructor."""


async def answer(request: qwerq.Request[bytes]) -> bytes:
    """Does what the request says."""
    word = request.body.decode()
    if word == "time":
        await asyncio.wait_for(asyncio.sleep(60), 0.001)
    if word == "socket":
        raise TimeoutError("the database is silent")
    if word == "own":
        raise Own
    if word == "details":
        raise qwerq.CallError("invalid-argument", "no", details={"n": 1})  # type: ignore[dict-item]
    if word == "text":
        raise qwerq.CallError("invalid-argument", "no file \udcff")
    if word == "long":
        raise qwerq.CallError("invalid-argument", "x" * FRAME_BYTES_MAX)
    if word == "large":
        return bytes(FRAME_BYTES_MAX)
    if word == "header":
        request.reply_headers["n"] = 1  # type: ignore[assignment]
    if word == "nothing":
        return None  # type: ignore[return-value]
    return request.body


def plain(request: qwerq.Request[bytes]) -> bytes:
    return asyncio.run(answer(request))


ANSWERS: list[tuple[str, dict[str, Any]]] = [
    ("time", {"error": {"name": "internal"}}),
    ("socket", {"error": {"name": "internal", "message": "the database is silent"}}),
    ("own", {"error": {"name": "internal"}}),
    ("details", {"error": {"name": "invalid-argument", "message": "no", "details": {"n": "1"}}}),
    ("text", {"error": {"name": "invalid-argument", "message": "no file \\udcff"}}),
    ("long", {"error": {"name": "message-too-large"}}),
    ("large", {"error": {"name": "message-too-large"}}),
    (
        "header",
        {
            "error": {
                "name": "internal",
                "message": "the header `n` is a int; it must be text (str)",
            }
        },
    ),
    ("nothing", {"error": {"name": "internal"}}),
    ("tea", {"error": None, "payload": "tea"}),
]


@pytest.mark.parametrize("handler", [answer, plain])
def test_each_call_is_answered_and_the_connection_stays(
    run: Run, tmp_path: Path, handler: Callable[[qwerq.Request[bytes]], Any]
) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {"ack": {"max_frame_bytes": FRAME_BYTES_MAX}}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
    ]
    for word, wanted in ANSWERS:
        steps.append(
            {
                "send": "CALL",
                "with": {"queue": "prices", "call_id": word, "payload": word, "timeout_ms": 60_000},
            }
        )
        steps.append({"expect": "CALL_RESPONSE", "with": {"call_id": word, **wanted}})
    steps.append({"tell": "done"})

    async def main(address: Playing) -> None:
        async with qwerq.connect(address) as client:
            responder = client.service("prices").serve(handler)
            assert await asyncio.to_thread(address.told) == "done"
            await responder.stop()

    with broker(tmp_path, steps) as address:
        run(main(address))


def test_a_responder_leaves_a_stopping_broker_after_its_last_reply(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "DRAIN_LIMIT", 3600.0)
    steps: list[dict[str, Any]] = [
        {"accept": {"ack": {"heartbeat_ms": 600_000}}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"send": "CALL", "with": {"queue": "prices", "call_id": "a", "timeout_ms": 600_000}},
        {"send": "GOAWAY"},
        {"quiet_for_ms": 50},
        {"tell": "stopping"},
        {"expect": "CALL_RESPONSE"},
        {"gone": {}},
        {"accept": {}},
        {"tell": "back"},
    ]

    async def main(address: Playing) -> None:
        is_stopping = asyncio.Event()

        async def handler(request: qwerq.Request[bytes]) -> bytes:
            await is_stopping.wait()
            return request.body

        async with qwerq.connect(address) as client:
            client.service("prices").serve(handler)
            assert await asyncio.to_thread(address.told) == "stopping"
            is_stopping.set()
            assert await asyncio.to_thread(address.told) == "back"

    with broker(tmp_path, steps) as address:
        run(main(address))


def test_what_cannot_be_written_is_refused_and_the_connection_stays(
    run: Run, tmp_path: Path
) -> None:
    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            wrong: Any = 5
            for opening in (
                lambda: client.queue("notes").consume(group=wrong),
                lambda: client.queue("notes").consume(start_at=qwerq.Offset(-1)),
                lambda: client.queue("notes").consume(reads=[wrong]),
                lambda: client.service(wrong).serve(answer),
            ):
                with pytest.raises(qwerq.RefusedError):
                    opening()
            for asking in (
                client.admin.queue_info(wrong),
                client.admin.create_queue("notes", max_deliveries=-1),
            ):
                with pytest.raises(qwerq.RefusedError):
                    await asking
            await client.queue("notes").publish(b"x")

    with broker(tmp_path, [{"accept": {}}, {"publishes": [{"payload": "x"}]}]) as address:
        run(main(address))


def test_a_plain_handler_answers_a_call_that_crosses_its_workers_stop(
    run: Run, tmp_path: Path
) -> None:
    late = {"queue": "prices", "call_id": "late", "payload": "tea", "timeout_ms": 60_000}
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"expect": "UNSUBSCRIBE", "as": "leaving"},
        {"quiet_for_ms": 20},
        {"send": "CALL", "with": late},
        {"expect": "CALL_RESPONSE", "with": {"payload": "tea", "error": None}},
        {"answer": "SUBSCRIPTION_ENDED", "to": "leaving"},
    ]

    with broker(tmp_path, steps) as address:
        worker: qwerq.Worker = qwerq.Worker(address, on_ready=lambda: worker.stop())
        worker.call_handler("prices")(plain)
        run(worker.serve())


def test_the_stand_in_passes_calls_to_responders_only_while_serving(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            service = stand_in.client.service("echo")
            await service.serve(answer).ready()
            with pytest.raises(qwerq.UnavailableError, match="no-responders"):
                await service.call(b"tea")
            async with stand_in.serving():
                assert await service.call(b"tea") == b"tea"

    run(main())


def test_a_service_of_the_stand_in_fails_with_its_own_details_and_text(run: Run) -> None:
    def refuse(_: bytes) -> bytes:
        raise qwerq.CallError("invalid-argument", "no", details={"field": "article"})

    async def main() -> None:
        async with testing.StandIn(services={"prices": refuse}) as stand_in:
            with pytest.raises(qwerq.RefusedError, match=r"^invalid-argument: no$") as raised:
                await stand_in.client.service("prices").call(b"")
            assert raised.value.details == {"field": "article", "handler": "prices"}

    run(main())
