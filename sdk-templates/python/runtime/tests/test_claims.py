"""Threads, batches and shutdown across reconnects. The shared suite covers the claims."""

import asyncio
import threading
from pathlib import Path
from typing import Any

import pytest
from support import WAIT_TIMEOUT, broker, until

import qwerq
from qwerq import connection, opcode
from qwerq.backoff import Backoff
from qwerq.recent_settlements import RecentSettlements

Steps = list[dict[str, Any]]

ACCEPT: dict[str, Any] = {"accept": {}}
SUBSCRIBE: Steps = [{"expect": "CONSUME"}, {"answer": "CONSUME_ACK"}]
# The client publishes to show that it has taken its message.
DROP: Steps = [{"expect": "PUBLISH"}, {"drop": {}}]
TAKE_AND_DROP: Steps = [ACCEPT, *SUBSCRIBE, {"deliver": [{"payload": "a"}]}, *DROP]


def acked(lease: str, **fields: object) -> dict[str, Any]:
    return {"expect": "ACK", "with": {"lease_ids": [lease], **fields}}


async def disconnect(client: qwerq.Client) -> None:
    with pytest.raises(qwerq.DisconnectedError):
        await client.queue("other").publish(b"")


def test_a_blocking_loop_keeps_its_message(tmp_path: Path) -> None:
    claim = {"expect": "EXTEND_VISIBILITY", "with": {"lease_ids": ["a"], "claim": 1}}
    steps: Steps = [*TAKE_AND_DROP, ACCEPT, claim, *SUBSCRIBE, {"tell": "back"}, acked("a")]
    with broker(tmp_path, steps) as address, qwerq.SyncClient(address) as client:
        messages = client.queue("orders").consume()
        message = next(messages)
        client.run(disconnect)
        assert address.told() == "back"
        assert message.is_held
        message.ack()


def test_close_waits_for_an_ack_that_was_made_offline(tmp_path: Path, run: Any) -> None:
    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            message = await client.queue("orders").consume().next()
            assert message is not None
            await disconnect(client)
            assert client.state == "reconnecting"
            message.ack()

    with broker(tmp_path, [*TAKE_AND_DROP, ACCEPT, acked("a", claim=0)]) as address:
        run(main(address))


@pytest.mark.parametrize("is_long_outage", [False, True])
def test_close_reports_an_ack_that_no_broker_has_received(
    tmp_path: Path,
    run: Any,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    is_long_outage: bool,
) -> None:
    async def main() -> None:
        with broker(tmp_path, TAKE_AND_DROP) as address:
            client = await qwerq.connect(address)
            message = await client.queue("orders").consume().next()
            assert message is not None
            await disconnect(client)
        acked = asyncio.ensure_future(message.ack_confirmed())
        if is_long_outage:
            monkeypatch.setattr(connection, "OFFLINE_WAIT", 0)
            await until("the confirmation fails", acked.done)

        await client.close()
        with pytest.raises(qwerq.RefusedError, match="the lease has ended"):
            await acked
        assert "the last settlements were not sent" in caplog.text

    monkeypatch.setattr(connection, "CLOSE_TIMEOUT", 0.1)
    run(main())


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize("is_limited", [False, True])
def test_a_cancelled_thread_holds_back_its_key(
    tmp_path: Path, run: Any, is_batch: bool, is_limited: bool
) -> None:
    steps: Steps = [
        ACCEPT,
        *SUBSCRIBE,
        {"deliver": [{"payload": "old", "ordering_key": "k"}]},
        *DROP,
        ACCEPT,
        {"expect": "EXTEND_VISIBILITY"},
        {"send": "RECALL", "with": {"lease_ids": ["old"], "ended": "too late", "cancel": True}},
        *SUBSCRIBE,
        {"deliver": [{"payload": "next", "ordering_key": "k"}, {"payload": "other"}]},
        acked("other"),
        {"tell": "passed"},
        acked("next"),
        {"tell": "done"},
    ]
    begun: list[bytes] = []
    finish = threading.Event()

    def work(message: qwerq.Message[bytes]) -> None:
        begun.append(message.body)
        if message.body == b"old":
            finish.wait(WAIT_TIMEOUT)

    async def main() -> None:
        async with qwerq.connect(address) as client:
            orders = client.queue("orders")
            limit = qwerq.SharedLimit(2) if is_limited else None
            if is_batch:
                orders.handle_batches(lambda batch: work(batch[0]), size=1, limit=limit)
            else:
                orders.handle(work, limit=limit)
            await until("the handler begins", lambda: begun)
            await disconnect(client)

            assert await asyncio.to_thread(address.told) == "passed"
            assert begun == [b"old", b"other"]
            finish.set()
            assert await asyncio.to_thread(address.told) == "done"

    with broker(tmp_path, steps) as address:
        run(main())


@pytest.mark.parametrize(("size", "leases", "kept"), [(100, 1024, 4), (400_000, 1, 2)])
def test_recent_settlements_are_bounded(size: int, leases: int, kept: int) -> None:
    recent = RecentSettlements()
    for _ in range(10):
        recent.add(opcode.ACK, bytes(size), leases)
    assert len(recent.frames()) == kept


def test_a_handover_is_followed_at_once_but_not_in_a_loop() -> None:
    backoff = Backoff(qwerq.Reconnect())
    for lasted, delay in (0.01, 0), (0.01, None), (0.01, None), (2, 0):
        backoff.lasted(lasted)
        backoff.hurry(is_failover=False)
        assert backoff.extra() == delay
