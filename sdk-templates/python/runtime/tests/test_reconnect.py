"""How often a client dials during an outage, and what it logs meanwhile."""

import asyncio
import random
import ssl
import sys
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any

import pytest
from support import broker as playing_broker
from support import until

import qwerq
from qwerq import backoff
from qwerq.backoff import Backoff
from qwerq.connect import Link, connect_one, is_refusal

Run = Callable[[Coroutine[Any, Any, Any]], Any]


@pytest.mark.parametrize(
    ("policy", "is_outage", "longest"),
    [
        (None, True, 1),
        (None, False, 10),
        (qwerq.Reconnect(first=3), True, 10),
        (qwerq.Reconnect(longest=10), True, 10),
        (qwerq.Reconnect(attempts=20), True, 10),
    ],
)
def test_only_the_default_policy_shortens_its_delays_and_only_in_an_outage(
    policy: qwerq.Reconnect | None, is_outage: bool, longest: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(random, "random", lambda: 1.0)
    delays = Backoff(policy)
    assert max(delays.next(is_outage=is_outage) or 0 for _ in range(20)) == longest


def test_only_a_broker_that_is_ready_can_refuse() -> None:
    untrusted = ConnectionError("the certificate is refused")
    untrusted.__cause__ = ssl.SSLCertVerificationError()
    refusals: Sequence[Exception] = [untrusted, qwerq.UnavailableError("overloaded", "")]
    outages: Sequence[Exception] = [
        ConnectionRefusedError(),
        ConnectionResetError(),
        ssl.SSLEOFError(),
        qwerq.UnavailableError("starting", ""),
        qwerq.UnavailableError("draining", ""),
    ]
    assert all(map(is_refusal, refusals))
    assert not any(map(is_refusal, outages))


def test_many_failed_rounds_through_several_addresses_are_logged_once(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    dialled: list[str] = []
    # The function `qwerq.connect` hides the module of that name.
    connect = sys.modules["qwerq.connect"]

    async def absent(address: str, *_: object) -> Link:
        dialled.append(address)
        await asyncio.sleep(0)
        raise ConnectionRefusedError("refused")

    async def main(address: Any) -> None:
        async with qwerq.connect([address, "a:1", "b:1", "c:1", "d:1"]):
            monkeypatch.setattr(connect, "connect_one", absent)
            print("connected", file=address.process.stdin, flush=True)
            await until("40 rounds have failed", lambda: len(dialled) >= 200)

    async def only_the_broker(address: str, *rest: Any) -> Link:
        return await (connect_one if address.startswith("127.") else absent)(address, *rest)

    monkeypatch.setattr(connect, "connect_one", only_the_broker)
    monkeypatch.setattr(backoff, "OUTAGE_PAUSE", 0.001)
    steps: list[dict[str, Any]] = [{"accept": {}}, {"told": "connected"}, {"drop": {}}]
    with playing_broker(tmp_path, steps) as address:
        run(main(address))
    assert caplog.text.count("waiting for a broker") == 1
