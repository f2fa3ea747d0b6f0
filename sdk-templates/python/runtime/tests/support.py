"""Waiting for what happens, and the programs that the tests talk to."""

import asyncio
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic
from typing import Any

import pytest

from qwerq import opcode, wire
from qwerq.codec import encode
from qwerq.frame import FRAME_BYTES_DEFAULT, FrameDecoder, encode_frame

REPOSITORY = Path(__file__).parents[4]
WAIT_TIMEOUT = 60.0
"""How many seconds a test waits for what does not come."""


async def until(what: str, happened: Callable[[], object]) -> None:
    """Waits until it has happened."""
    began = monotonic()
    while not happened():
        assert monotonic() < began + WAIT_TIMEOUT, f"it never happened: {what}"
        await asyncio.sleep(0.002)


def program(variable: str, package: str, binary: str) -> str:
    """The program that the variable names, or a fresh one."""
    named = os.environ.get(variable)
    if named:
        return named
    if shutil.which("cargo") is None:
        pytest.skip(f"{variable} names no program, and cargo is not installed")
    subprocess.run(
        ["cargo", "build", "--quiet", "--locked", "--package", package], cwd=REPOSITORY, check=True
    )
    return str(REPOSITORY / "target" / "debug" / binary)


class Playing(str):
    """The address of a broker that plays steps."""

    process: subprocess.Popen[str]

    def told(self) -> str:
        """The next word that a step tells."""
        assert self.process.stdout is not None
        return self.process.stdout.readline().strip()


@contextmanager
def broker(folder: Path, steps: list[dict[str, Any]]) -> Generator[Playing]:
    """Plays the steps, and gives the address."""
    case = folder / "case.json"
    case.write_text(json.dumps({"about": "", "broker": steps, "client": []}))
    command = [program("QWERQ_SUITE", "qwerq-suite", "qwerq-suite"), str(case)]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as playing:
        assert playing.stdout is not None
        assert playing.stdin is not None
        address = Playing(playing.stdout.readline().strip())
        address.process = playing
        yield address
        playing.stdin.close()
        assert playing.wait() == 0


@contextmanager
def storing(context: ssl.SSLContext | None) -> Generator[tuple[int, threading.Event]]:
    """Confirms each PUBLISH of one message on one connection. Gives its port, and an event that
    each heartbeat sets.
    """
    heartbeat = threading.Event()

    def answer() -> None:
        plain, decoder = server.accept()[0], FrameDecoder(FRAME_BYTES_DEFAULT)
        with (
            plain if context is None else context.wrap_socket(plain, server_side=True) as connection
        ):
            while data := connection.recv(4096):
                decoder.push(data)
                while (frame := decoder.next()) is not None:
                    if frame.opcode == opcode.HELLO:
                        connection.sendall(
                            encode_frame(opcode.HELLO_ACK, None, encode(wire.HelloAck(protocol=3)))
                        )
                    elif frame.opcode == opcode.PUBLISH:
                        connection.sendall(
                            encode_frame(opcode.PUBLISH_ACK, frame.request_id, b"\x0a\x00")
                        )
                    elif frame.opcode == opcode.HEARTBEAT:
                        heartbeat.set()

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=answer, daemon=True)
        thread.start()
        yield server.getsockname()[1], heartbeat
        thread.join()


def script(text: str, address: str) -> subprocess.CompletedProcess[str]:
    """Runs a program that imports `qwerq` to its end. Its argument is the address."""
    command = [sys.executable, "-c", text, address]
    return subprocess.run(
        command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=120
    )
