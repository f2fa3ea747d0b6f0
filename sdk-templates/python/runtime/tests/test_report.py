"""What a client logs without hooks."""

import asyncio
import socket
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from support import broker as playing_broker
from support import until

import qwerq
from qwerq import connection, report, testing
from qwerq.version import VERSION

Run = Callable[[Coroutine[Any, Any, Any]], Any]


def test_repeats_are_folded_and_no_text_forges_a_line(
    run: Run, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(report, "FOLD_INTERVAL", 3600)

    async def handler(message: qwerq.Message[bytes]) -> None:
        raise ValueError(message.body.decode())

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(handler)
            for text in [
                *(f"no order o-{number}" for number in range(50)),
                "odd\nERROR forged\x1b[0m",
            ]:
                await broker.deliver("notes", text.encode())

    run(main())
    first, odd, count = caplog.messages
    assert (
        first.endswith("ValueError: no order o-0")
        and "raise ValueError(message.body.decode())" in caplog.text
    )
    assert (
        odd.endswith(r"odd\nERROR forged\x1b[0m")
        and "\nERROR" not in caplog.text
        and "\x1b" not in caplog.text
    )
    assert count.startswith("49 more like this: queue notes: ") and count.endswith("o-49")


def test_different_lines_are_bounded_too(run: Run, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        for length in range(2 * report.FOLDED_MAX):
            report.warn("x" * length)

    run(main())
    assert len(caplog.messages) == report.FOLDED_MAX + 1


def test_a_client_says_why_it_waits_for_its_first_connection(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def main(port: int) -> None:
        connecting = asyncio.ensure_future(qwerq.connect(f"127.0.0.1:{port}", wait=3600))
        await until(
            "the client says why",
            lambda: (
                "waiting for a broker: connect-failed: "
                f"cannot reach a broker (tried: 127.0.0.1:{port}" in caplog.text
            ),
        )
        connecting.cancel()

    # The port is this test's, and nothing listens there.
    with socket.socket() as own:
        own.bind(("127.0.0.1", 0))
        run(main(own.getsockname()[1]))


def test_a_slow_publish_and_an_unknown_contract_are_logged(
    run: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "SLOW_PUBLISH", 0.05)
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "PUBLISH"},
        {"told": "go"},
        {"answer": "PUBLISH_ACK", "with": {"contract_unknown": True}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK", "with": {"contract_unknown": True}},
    ]

    async def main(address: Any) -> None:
        async with qwerq.connect(address) as client:
            receipt = await client.queue("notes").submit(b"x")
            await until(
                "the wait is logged",
                lambda: f"s for a broker: {address} does not answer" in caplog.text,
            )
            print("go", file=address.process.stdin, flush=True)
            await receipt
            await client.queue("orders").consume().ready()

    with playing_broker(tmp_path, steps) as address:
        run(main(address))
    assert "queue notes: the broker does not know the contract" in caplog.text
    assert "queue orders: the broker does not know the contract" in caplog.text
    assert caplog.text.count("`qwer-q apply`") == 2


def test_an_http_port_is_named_in_the_error(run: Run) -> None:
    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(4096)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async def main() -> None:
        async with await asyncio.start_server(refuse, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            with pytest.raises(qwerq.ProtocolError, match="this is an HTTP port"):
                await qwerq.connect(f"127.0.0.1:{port}")

    run(main())


def test_the_refusal_of_an_older_broker_names_both_versions(run: Run, tmp_path: Path) -> None:
    async def main(address: str) -> None:
        with pytest.raises(qwerq.ProtocolError) as raised:
            await qwerq.connect(address)
        assert raised.value.message == (
            f"the broker is version 0.1.7, but this client is version {VERSION}; "
            "upgrade the broker first"
        )

    older = {"protocol": 1, "broker_version": "0.1.7"}
    with playing_broker(tmp_path, [{"accept": {"ack": older}}]) as address:
        run(main(address))


def test_a_blocked_event_loop_and_the_settlement_that_it_costs_are_logged(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            session = broker.client._connection.session
            assert session is not None
            delivered = asyncio.ensure_future(broker.deliver("notes", b"x"))
            message = await broker.client.queue("notes").consume().next()
            assert message is not None
            # As if the program had computed for longer than the broker waits for a heartbeat.
            session._said_at -= session.agreed.silence
            session.lose("the broker closed the connection")
            message.ack()
            delivered.cancel()

    run(main())
    assert "the event loop was blocked, and no heartbeat left" in caplog.text
    assert "the last settlements were not sent" in caplog.text


@pytest.mark.parametrize("text", ["\0" * 1_000_000, "x\n" * 500_000], ids=["long", "many lines"])
def test_a_huge_error_does_not_fill_the_log(
    run: Run, caplog: pytest.LogCaptureFixture, text: str
) -> None:
    async def main() -> None:
        report.warn("not handled", error=ValueError(text))

    run(main())
    assert "ValueError" in caplog.text and len(caplog.text) < 20_000


def test_a_logger_that_raises_ends_neither_the_worker_nor_its_time_limits(
    run: Run, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(_: object) -> bool:
        raise LookupError("no request id")

    monkeypatch.setattr(report.log, "filters", [broken])

    async def handler(message: qwerq.Message[bytes]) -> None:
        if message.body == b"hang":
            await asyncio.Event().wait()
        raise ValueError("no order")

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client.queue("notes").handle(handler, timeout=0.01)
            assert await broker.deliver("notes", b"fail") == testing.Outcome(
                "retried", "ValueError: no order"
            )
            assert await broker.deliver("notes", b"hang") == testing.Outcome(
                "retried", "the handler did not finish within its timeout of 0.01 s"
            )

    run(main())
    assert (
        "ValueError: no order (the logger has failed: LookupError('no request id'))"
        in capsys.readouterr().err
    )
