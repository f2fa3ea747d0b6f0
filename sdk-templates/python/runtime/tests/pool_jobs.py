"""Handlers for the process pool tests. Child processes import this module."""

import asyncio
import ctypes
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import qwerq

worker = qwerq.Worker()


class UnpicklableError(Exception):
    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.lock = threading.Lock()


def obey(message: qwerq.Message[bytes]) -> bytes:
    """Does what the payload says, and returns the process ID."""
    match message.body:
        case b"crash":
            os.kill(os.getpid(), signal.SIGKILL)
        case b"crash after fork":
            if os.fork() == 0:
                time.sleep(600)
            os._exit(3)
        case b"exit":
            sys.exit(0)
        case b"terminate":
            os.kill(os.getpid(), signal.SIGTERM)
        case b"unpicklable":
            raise UnpicklableError("no scanner")
        case b"reject":
            raise ValueError("no text") from qwerq.Reject("blank page")
        case b"retry":
            raise qwerq.Retry("busy", after=60)
        case b"snooze":
            raise qwerq.Snooze(5)
        case b"forget":
            id(worker.client.queue("pages").publish(b"lost"))
        case b"publish":
            for percent in range(101):
                message.progress(percent)
            with qwerq.SyncClient(worker.client) as client:
                assert client.queue("pages").publish(b"one", lane="acme").durability == "fsync"
                client.queue("pages").publish_all([b"two", b"three"])
        case b"hang":
            helper = subprocess.Popen(["sleep", "600"])
            message.progress(1, f"{os.getpid()} {helper.pid}")
            print(os.getpid(), helper.pid, flush=True)
            ctypes.PyDLL(None).sleep(600)  # keeps the GIL
        case b"wait for stop":
            qwerq.SyncClient(worker.client).queue("pages").publish(b"begun")
            while not worker.is_stopping:
                assert message.is_held
        case _:
            pass
    return str(os.getpid()).encode()


async def fan_out(message: qwerq.Message[bytes]) -> bytes:
    pages = worker.client.queue("pages")
    await asyncio.gather(pages.publish(b"one"), pages.publish(b"two"))
    await (await pages.submit(b"three"))
    try:
        await worker.client.queue("closed").publish(b"four")
    except qwerq.RefusedError as error:
        return await worker.client.service("shout")(error.code.encode())
    return b""


async def ask_price(message: qwerq.Message[bytes]) -> None:
    await worker.client.service("prices")(message.body)


def reject_first(messages: list[qwerq.Message[bytes]]) -> object:
    messages[0].reject(f"one of {len(messages)}")
    return threading.Lock()


def load_slowly() -> None:
    time.sleep(1.5)


def load_slowly_and_mark(marker: Path) -> None:
    load_slowly()
    marker.touch()


def load_model(path: Path) -> None:
    path.read_bytes()


def keep_table(table: bytes) -> None:
    assert table


def hang_in_startup(marker: Path) -> None:
    marker.with_suffix(".new").write_text(str(os.getpid()))
    marker.with_suffix(".new").rename(marker)
    time.sleep(600)


def stop_a_subprocess(_: qwerq.Message[bytes]) -> bytes:
    with subprocess.Popen(["sleep", "600"]) as helper:
        helper.terminate()
    return str(helper.returncode).encode()


def read_trace(_: qwerq.Message[bytes]) -> bytes:
    from opentelemetry import baggage, trace

    span = trace.get_current_span().get_span_context()
    return f"{span.trace_id} {span.span_id} {baggage.get_baggage('tenant')}".encode()


def wait_for_a_scan(message: qwerq.Message[bytes]) -> None:
    scans = qwerq.SyncClient(worker.client).queue("scans")
    scans.wait(scans.publish(b"").id, timeout=float(message.body))
