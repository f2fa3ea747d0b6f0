"""Retry keys of submitted messages. The shared suite has the rules that all clients follow."""

from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from support import broker as playing_broker
from support import until

import qwerq
from qwerq import publish_sent, testing
from qwerq.publish import encode_item
from qwerq.retry_key import RetryKeys

Run = Callable[[Coroutine[Any, Any, Any]], Any]


@pytest.mark.parametrize("size", [0, 1, 110, 127, 128, 5000])
@pytest.mark.parametrize("key", ["\x01client-11.0", "\x01client-1123456.1023"])
def test_a_retry_key_is_encoded_like_an_idempotency_key(size: int, key: str) -> None:
    payload = b"x" * size
    plain: qwerq.PublishOptions = {}
    ordered: qwerq.PublishOptions = {"ordering_key": "k"}
    for options in plain, ordered:
        expected = encode_item(payload, {**options, "idempotency_key": key}, None)
        assert encode_item(payload, options, key.encode()) == expected


def test_keys_that_are_settled_in_any_order_are_all_retired() -> None:
    keys = RetryKeys()
    for _ in range(6):
        keys.take()
    keys.settle(2, 5)
    keys.settle(1, 3, 6)
    assert keys.take().text[9:] == "7.3"
    keys.settle(7, 4)
    assert keys.take().text[9:] == "8.0"


def test_a_submit_fails_after_the_retry_budget_even_if_the_broker_stays_down(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(publish_sent, "RETRY_BUDGET", 0.1)
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "PUBLISH"},
        {"offline": {"until": "failed"}},
    ]

    async def main(address: Any) -> None:
        async with qwerq.connect(address) as client:
            receipt = await client.queue("notes").submit(b"x")
            await until("the message fails", lambda: "message has failed" in caplog.text)
            with pytest.raises(qwerq.DisconnectedError) as failure:
                await receipt
            assert failure.value.maybe_stored
        print("failed", file=address.process.stdin, flush=True)

    with playing_broker(tmp_path, steps) as address:
        run(main(address))


def test_the_stand_in_shows_no_retry_key(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            await stand_in.client.queue("q").submit(b"a")
            await until("the message is published", lambda: bool(stand_in.published))
            assert stand_in.published[0].idempotency_key == ""

    run(main())
