"""Waiting for what happens, and the programs that the tests talk to."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic
from typing import Any

import pytest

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
    subprocess.run(["cargo", "build", "--quiet", "--locked", "--package", package], cwd=REPOSITORY, check=True)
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
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as playing:
        assert playing.stdout is not None
        assert playing.stdin is not None
        address = Playing(playing.stdout.readline().strip())
        address.process = playing
        yield address
        playing.stdin.close()
        assert playing.wait() == 0


def script(text: str, address: str) -> subprocess.CompletedProcess[str]:
    """Runs a program that imports `qwerq` to its end. Its argument is the address."""
    command = [sys.executable, "-c", text, address]
    return subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=120)
