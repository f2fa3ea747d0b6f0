"""Handlers in child processes: their outcomes, their client, and the lifetime of the children."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pool_jobs
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support import WAIT_TIMEOUT, until
from support import broker as playing_broker

import qwerq
from qwerq import testing
from qwerq.otel import OpenTelemetry

Run = Callable[[Coroutine[Any, Any, Any]], Any]

TESTS = Path(__file__).parent
ENVIRONMENT = {**os.environ, "PYTHONPATH": f"{TESTS}{os.pathsep}{TESTS.parent}"}


def is_running(process: str | bytes | None) -> bool:
    assert process is not None
    try:
        os.kill(int(process), 0)
        # In a container, nothing may reap an orphan.
        return (
            sys.platform != "linux" or ") Z" not in Path(f"/proc/{int(process)}/stat").read_text()
        )
    except ProcessLookupError, FileNotFoundError:
        return False


async def outcomes(
    pool: qwerq.ProcessPool, *payloads: bytes, timeout: float | None = None
) -> list[testing.Outcome]:
    async with testing.StandIn() as broker:
        handling = broker.client.queue("scans").process(pool_jobs.obey, pool=pool, timeout=timeout)
        found = [await broker.deliver("scans", payload) for payload in payloads]
        await handling.stop()
        return found


def test_exceptions_settle_as_in_a_thread_and_keep_the_child(run: Run) -> None:
    payloads = b"", b"unpicklable", b"reject", b"retry", b"snooze", b"exit", b"forget", b"terminate"
    first, *failed, forgotten, last = run(outcomes(qwerq.ProcessPool(), *payloads))

    assert failed == [
        testing.Outcome("retried", "UnpicklableError: no scanner"),
        testing.Outcome("rejected", "no text: blank page"),
        testing.Outcome("retried", "busy", 60),
        testing.Outcome("snoozed", "snoozed", 5),
        testing.Outcome("retried", "SystemExit: 0"),
    ]
    assert 'raise UnpicklableError("no scanner")' in failed[0].stack
    assert "without `await`" in forgotten.reason
    assert int(first.result) == int(last.result) != os.getpid()
    assert not is_running(last.result)


def test_a_crash_fails_one_attempt(run: Run) -> None:
    killed, exited, healthy = run(outcomes(qwerq.ProcessPool(), b"crash", b"crash after fork", b""))
    assert killed.retried and "was ended by signal 9" in killed.reason
    assert exited.retried and "exited with status 3" in exited.reason
    assert healthy.acked


def test_children_are_recycled_between_large_messages(run: Run) -> None:
    found = run(outcomes(qwerq.ProcessPool(max_jobs_per_child=2), *[bytes(900_000)] * 3))
    assert found[0].result == found[1].result != found[2].result
    assert not any(is_running(outcome.result) for outcome in found)


def test_a_timeout_excludes_startup_and_kills_the_child_with_its_subprocesses(run: Run) -> None:
    pool = qwerq.ProcessPool(initializer=pool_jobs.load_slowly)
    [hung] = run(outcomes(pool, b"hang", timeout=1))
    assert hung.reason == "the handler did not finish within its timeout of 1 s"
    processes = hung.progress[0].text.split()
    run(until("both processes are killed", lambda: not any(map(is_running, processes))))


def test_a_handler_can_terminate_its_subprocess(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            scans = broker.client.queue("scans")
            handling = scans.process(pool_jobs.stop_a_subprocess, pool=qwerq.ProcessPool())
            assert (await broker.deliver("scans", b"")).result == b"-15"
            await handling.stop()

    run(main())


def test_a_handler_continues_the_trace_of_its_attempt(run: Run) -> None:
    spans = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))

    async def main() -> None:
        async with testing.StandIn(hooks=[OpenTelemetry(tracer_provider=provider)]) as broker:
            scans = broker.client.queue("scans")
            handling = scans.process(pool_jobs.read_trace, pool=qwerq.ProcessPool())
            for headers, tenant in (({"baggage": "tenant=acme"}, "acme"), ({}, None)):
                outcome = await broker.deliver("scans", b"", headers=headers)
                span = spans.get_finished_spans()[-1].context
                assert span is not None
                assert outcome.result == f"{span.trace_id} {span.span_id} {tenant}".encode()
            await handling.stop()

    run(main())


def test_a_call_of_a_child_that_the_broker_turns_away_is_resent(run: Run, tmp_path: Path) -> None:
    turned_away = {"code": 2007, "name": "draining", "call_not_started": True, "retry_after_ms": 1}
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "tea"}]},
        {"expect": "CALL"},
        {"answer": "ERROR", "with": turned_away},
        {"expect": "CALL", "with": {"payload": "tea"}},
        {"answer": "CALL_RESPONSE"},
        {"settles": {"tea": "acked"}},
        {"tell": "acked"},
    ]

    async def main(address: Any) -> None:
        async with qwerq.connect(address) as client:
            client.queue("orders").handle(pool_jobs.ask_price, pool=qwerq.ProcessPool(), prefetch=1)
            assert await asyncio.to_thread(address.process.stdout.readline) == "acked\n"

    with playing_broker(tmp_path, steps) as address:
        run(main(address))


def test_blocking_async_and_batch_handlers_share_a_pool_and_the_client(run: Run) -> None:
    async def main() -> None:
        pool = qwerq.ProcessPool()
        async with testing.StandIn({"shout": bytes.upper}) as broker:
            broker.refuse("closed", "queue-not-found", "no such queue")
            queue = broker.client.queue
            handlings = [
                queue("scans").process(pool_jobs.obey, pool=pool),
                queue("books").process(pool_jobs.fan_out, pool=pool),
                queue("lots").handle_batches(pool_jobs.reject_first, size=2, wait=60, pool=pool),
            ]

            scanned = await broker.deliver("scans", b"publish")
            assert scanned.acked and scanned.progress[-1].percent == 100
            assert (await broker.deliver("books", b"")).result == b"QUEUE-NOT-FOUND"
            assert [sent.payload for sent in broker.published] == [b"one", b"two", b"three"] * 2
            assert broker.published[0].lane == "acme"
            batch = await asyncio.gather(*(broker.deliver("lots", b"") for _ in range(2)))
            assert batch == [testing.Outcome("rejected", "one of 2"), testing.Outcome("acked")]

            last = asyncio.ensure_future(broker.deliver("scans", b"wait for stop"))
            await until("the last job begins", lambda: len(broker.published) == 7)
            await asyncio.gather(*(handling.stop() for handling in handlings))
            assert (await last).result == scanned.result

    run(main())


def test_a_handler_that_cannot_be_imported_is_refused(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            with pytest.raises(TypeError, match="top level of a module"):
                broker.client.queue("scans").handle(lambda _: None, pool=qwerq.ProcessPool())

    run(main())


PROGRAM = """
import asyncio, sys, pool_jobs, qwerq
from qwerq import testing

async def main():
    broker = await testing.StandIn().__aenter__()
    broker.client.queue("scans").process(pool_jobs.obey, pool=qwerq.ProcessPool())
    print((await broker.deliver("scans", sys.argv[1].encode())).settlement)

asyncio.run(main())
"""


def run_python(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, *arguments]
    return subprocess.run(
        command, env=ENVIRONMENT, capture_output=True, text=True, timeout=WAIT_TIMEOUT
    )


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the child needs the GIL to exit")
def test_a_child_that_holds_the_gil_dies_with_a_killed_worker(run: Run) -> None:
    command = [sys.executable, "-c", PROGRAM, "hang"]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE) as worker:
        assert worker.stdout is not None
        processes = worker.stdout.readline().split()
        worker.kill()
    assert len(processes) == 2
    run(until("both processes are killed", lambda: not any(map(is_running, processes))))


def test_a_missing_main_guard_is_logged_if_nothing_awaits_the_handler(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    ended = run_python(str(tmp_path / "program.py"), "")
    assert 'if __name__ == "__main__":' in ended.stderr
    assert ended.stdout == "released\n"


def test_a_program_exits_without_stopping_its_pool() -> None:
    ended = run_python("-c", PROGRAM, "")
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "acked\n", "")


def test_children_that_wait_for_their_own_queue_report_the_deadlock(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            scans = broker.client.queue("scans")
            pool = qwerq.ProcessPool()
            handling = scans.handle(pool_jobs.wait_for_a_scan, pool=pool, concurrency=2)
            assert "possible deadlock" in (await broker.deliver("scans", b"0.01")).reason
            assert "every slot" not in caplog.text

            both = asyncio.gather(*(broker.deliver("scans", b"3600") for _ in range(2)))
            await until("the deadlock is logged", lambda: "every slot" in caplog.text)
            for sent in broker.published:
                broker.ack(sent)
            assert all(outcome.acked for outcome in await both)
            await handling.stop()

    run(main())
