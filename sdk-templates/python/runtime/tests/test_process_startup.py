"""Children of a process pool that start slowly, or not at all. No job pays for that."""

import asyncio
import os
import signal
import zipapp
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pool_jobs
import pytest
from support import until
from test_process_pool import Run, is_running, run_python

import qwerq
from qwerq import testing


class Counting(qwerq.Hooks):
    """Counts attempts. It skips the handler for `skip`, and calls it again after `crash`."""

    attempts = 0

    async def handle(self, attempt: qwerq.Attempt, next: Callable[[], Awaitable[None]]) -> None:
        self.attempts += 1
        message = attempt.messages[0]
        if message.payload == b"skip":
            return
        try:
            await next()
        except ChildProcessError:
            message._body = b""
            await next()


def test_a_failed_initializer_releases_the_job_until_it_succeeds(
    run: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    model = tmp_path / "model.bin"
    pool = qwerq.ProcessPool(initializer=partial(pool_jobs.load_model, model))
    hook = Counting()

    async def main() -> None:
        async with testing.StandIn(hooks=[hook]) as broker:
            limit = qwerq.SharedLimit(1)
            scans = broker.client.queue("scans").process(pool_jobs.obey, pool=pool, limit=limit)
            mails = broker.client.queue("mails").handle(lambda _: None, limit=limit)

            assert (await broker.deliver("scans", b"")).settlement == "released"
            assert hook.attempts == 0
            assert "will try again: FileNotFoundError" in caplog.text
            assert "path.read_bytes()" in caplog.text
            assert (await broker.deliver("mails", b"")).acked

            model.touch()
            await until("deliveries resume", lambda: scans._subscription._prefetch)
            assert (await broker.deliver("scans", b"")).acked
            await asyncio.gather(scans.stop(), mails.stop())

    run(main())


@pytest.mark.parametrize("event", ["stop", "close", "kill", "max_lease"])
def test_a_job_is_released_if_its_child_never_finishes_starting(
    run: Run, tmp_path: Path, event: str
) -> None:
    marker = tmp_path / "pid"
    pool = qwerq.ProcessPool(initializer=partial(pool_jobs.hang_in_startup, marker))

    async def main() -> None:
        async with testing.StandIn() as broker:
            if event == "max_lease":
                broker.client._connection.work.leases.max_lease = 0.2
            handling = broker.client.queue("scans").process(pool_jobs.obey, pool=pool)
            outcome = asyncio.ensure_future(broker.deliver("scans", b""))

            if event != "max_lease":
                await until("the initializer runs", marker.exists)
            if event == "stop":
                await handling.stop()
            elif event == "close":
                await broker.client.close()
            elif event == "kill":
                os.kill(int(marker.read_text()), signal.SIGKILL)

            assert (await outcome).settlement == "released"
            await handling.stop()
            assert not marker.exists() or not is_running(marker.read_text())

    run(main())


def test_an_initializer_may_take_longer_than_max_lease(run: Run, tmp_path: Path) -> None:
    marker = tmp_path / "loaded"
    pool = qwerq.ProcessPool(initializer=partial(pool_jobs.load_slowly_and_mark, marker))

    async def main() -> None:
        async with testing.StandIn() as broker:
            broker.client._connection.work.leases.max_lease = 0.2
            handling = broker.client.queue("scans").process(pool_jobs.obey, pool=pool)
            await broker.deliver("scans", b"")
            await until("the initializer finishes", marker.exists)
            await handling.stop()

    run(main())


def test_a_hook_can_skip_or_repeat_a_pooled_handler(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn(hooks=[Counting()]) as broker:
            scans = broker.client.queue("scans").process(pool_jobs.obey, pool=qwerq.ProcessPool())
            payloads = b"", b"skip", b"", b"crash"
            first, _, second, third = [await broker.deliver("scans", one) for one in payloads]
            assert first.result == second.result != third.result
            assert third.acked
            await scans.stop()

    run(main())


PROGRAM = """
import asyncio, functools, os, pathlib, sys, time, pool_jobs, qwerq
from qwerq import testing

def shout(message):
    return message.body.upper()

async def main(handler, queue="scans", body=b"hi", **options):
    async with testing.StandIn() as broker:
        handling = broker.client.queue(queue).process(handler, pool=qwerq.ProcessPool(**options))
        outcome = await broker.deliver("scans", body)
        print(outcome.settlement, (outcome.result or b"")[:2], flush=True)
        await handling.stop()
"""

GUARDED = PROGRAM + "if __name__ == '__main__':\n    asyncio.run(main(shout))"


def run_as(kind: str, source: str, folder: Path) -> tuple[int, str, str]:
    """Runs the source as a main module of the given kind, in the current directory."""
    package = folder / "scanner"
    package.mkdir()
    (package / "__main__.py").write_text(source)
    (folder / "script.py").write_text(source)
    zipapp.create_archive(package, folder / "scanner.pyz")
    arguments = {
        "script": ["script.py"],
        "module": ["-m", "script"],
        "package": ["-m", "scanner"],
        "directory": ["scanner"],
        "zip": ["scanner.pyz"],
        "command": ["-c", source],
    }
    ended = run_python(*arguments[kind])
    return ended.returncode, ended.stdout, ended.stderr


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize("kind", ["script", "module", "package", "directory", "zip"])
def test_a_handler_can_be_defined_in_any_main_module(folder: Path, kind: str) -> None:
    assert run_as(kind, GUARDED, folder) == (0, "acked b'HI'\n", "")


def test_an_unguarded_package_main_is_not_imported_if_it_defines_no_handler(folder: Path) -> None:
    status, output, _ = run_as("package", PROGRAM + "asyncio.run(main(pool_jobs.obey))", folder)
    assert status == 0 and output.startswith("acked")


@pytest.mark.parametrize(
    ("kind", "ending", "cause"),
    [
        ("script", "asyncio.run(main(shout))", "guard the call with"),
        ("package", "asyncio.run(main(shout))", "guard the call with"),
        ("command", "asyncio.run(main(shout))", "does not define shout"),
        (
            "script",
            "if __name__ == '__main__':\n    def late(_): pass\n    asyncio.run(main(late))",
            "does not define late",
        ),
    ],
)
def test_a_permanent_cause_releases_the_job_and_ends_the_handler(
    folder: Path, kind: str, ending: str, cause: str
) -> None:
    status, output, errors = run_as(kind, PROGRAM + ending, folder)
    assert (status, output) == (1, "released b''\n")
    assert cause in errors.splitlines()[-1]


def test_the_event_loop_runs_while_a_child_with_a_large_initializer_imports(folder: Path) -> None:
    ending = """
async def unblock_child():
    while not os.path.exists("importing"):
        await asyncio.sleep(0.01)
    pathlib.Path("go").touch()

async def both():
    initializer = functools.partial(pool_jobs.keep_table, bytes(8 << 20))
    await asyncio.gather(main(shout, initializer=initializer), unblock_child())

if __name__ == "__main__":
    asyncio.run(both())
else:
    pathlib.Path("importing").touch()
    while not os.path.exists("go"):
        time.sleep(0.01)
"""
    assert run_as("script", PROGRAM + ending, folder) == (0, "acked b'HI'\n", "")


# Like the output of `protoc --python_out=shop_types`, it names a module that does not exist.
ORDER_PB2 = """
from google.protobuf import descriptor_pb2, descriptor_pool
from google.protobuf.internal import builder

file = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3")
line = file.message_type.add(name="Order").nested_type.add(name="Line")
line.field.add(name="article", number=1, type=9, label=1)
DESCRIPTOR = descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString())
builder.BuildTopDescriptorsAndMessages(DESCRIPTOR, "order_pb2", globals())
"""


def test_protoc_types_in_a_package_reach_the_child_and_return(folder: Path) -> None:
    (folder / "shop_types").mkdir()
    (folder / "shop_types/order_pb2.py").write_text(ORDER_PB2)
    ending = r"""
from shop_types.order_pb2 import Order

def pack(extra, message):
    assert isinstance(message.body, Order.Line)
    return Order.Line(article=message.body.article + extra.article)

if __name__ == "__main__":
    contract = qwerq.ResultContract("scans", Order.Line, Order.Line)
    handler = functools.partial(pack, Order.Line(article="pot"))
    asyncio.run(main(handler, contract, Order.Line(article="tea")))
"""
    assert run_as("script", PROGRAM + ending, folder) == (0, "acked b'\\n\\x06'\n", "")
