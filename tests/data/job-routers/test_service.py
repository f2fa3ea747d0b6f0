"""A generated service against the test broker. mypy must report each marked line."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

import queues
from queues import WALLETS, qwerq, sync
from queues.qwerq import testing
from queues.wallets_pb2 import Funds, Wallet


class Incomplete(queues.WalletsHandlers):
    def __init__(self) -> None:
        self.frozen: set[str] = set()

    def get_funds(self, request: qwerq.Request[Wallet]) -> Funds:
        if request.body.id in self.frozen:
            raise qwerq.CallError(qwerq.CallError.FAILED_PRECONDITION, "it is frozen")
        return Funds(cents=int(request.headers["cents"]))


class Wallets(Incomplete):
    async def freeze(self, request: qwerq.Request[Wallet]) -> None:
        self.frozen.add(request.body.id)


async def nothing(request: qwerq.Request[Wallet]) -> None:
    pass


def test_a_blocking_client_calls_a_workers_service(caplog: pytest.LogCaptureFixture) -> None:
    worker = qwerq.Worker()
    worker.implement(WALLETS, Wallets(), concurrency=2)
    wallet = Wallet(id="w-7")

    with testing.SyncStandIn() as broker:
        wallets = sync.Queues(broker.client).wallets
        with broker.serving(worker):
            assert wallets.get_funds(wallet, headers={"cents": "7"}).cents == 7
            wallets.freeze(wallet)
            with pytest.raises(qwerq.RefusedError, match=r"calling wallets\.get_funds") as raised:
                wallets.get_funds(wallet)
        with pytest.raises(qwerq.UnavailableError, match="no-responders"):
            wallets.freeze(wallet)

    assert (raised.value.code, raised.value.message) == ("failed-precondition", "it is frozen")
    assert raised.value.details == {"handler": "wallets.get_funds"}
    assert not caplog.records


def test_only_an_empty_reply_may_be_left_out() -> None:
    worker = qwerq.Worker()
    worker.call_handler(queues.WALLETS_FREEZE)(nothing)
    worker.call_handler(queues.WALLETS_GET_FUNDS)(nothing)  # type: ignore[arg-type]

    async def main() -> None:
        async with testing.StandIn() as broker, broker.serving():
            wallets = queues.Queues(broker.client).wallets
            wallets.freeze.serve(nothing)
            wallets.get_funds.serve(nothing)  # type: ignore[arg-type]

            await wallets.freeze(Wallet())
            with pytest.raises(qwerq.FaultError, match="not NoneType"):
                await wallets.get_funds(Wallet())

    asyncio.run(main())


def test_a_missing_method_and_an_option_of_jobs_are_refused() -> None:
    worker = qwerq.Worker()
    untyped: Any = SimpleNamespace(freeze=nothing)
    with pytest.raises(TypeError, match="freeze"):
        worker.implement(WALLETS, Incomplete())  # type: ignore[abstract]
    with pytest.raises(TypeError, match="methods have no handler: get_funds"):
        worker.implement(WALLETS, untyped)
    with pytest.raises(TypeError, match="only option"):
        worker.implement(WALLETS, Wallets(), timeout=1)


def test_an_rpcs_comment_documents_its_handler() -> None:
    assert '*/, """ and \\N.' in str(queues.WalletsHandlers.get_funds.__doc__)


def test_a_star_import_keeps_a_programs_own_names() -> None:
    names: dict[str, object] = {"WALLETS": 1, "WalletsHandlers": 2}
    exec("from queues import *", names)
    assert (names["WALLETS"], names["WalletsHandlers"]) == (1, 2)
    assert {"WALLETS_FREEZE", "WalletsServer", "connect", "qwerq"} <= names.keys()
