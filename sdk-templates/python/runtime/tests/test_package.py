"""The package as people install it: built, put into an empty environment, and used there."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from support import broker

import qwerq

RUNTIME = Path(__file__).parents[1]

PROGRAM = """
import asyncio
import sys

import qwerq


async def main() -> None:
    async with qwerq.connect(sys.argv[1]) as client:
        notes = client.queue("notes")
        await notes.publish(b"hello")
        async for message in notes.consume(group="readers"):
            print(message.body.decode(), "by", qwerq.__version__)
            message.ack()
            break


asyncio.run(main())
"""


def run(*command: object) -> str:
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    return subprocess.run(
        [str(part) for part in command],
        check=True,
        env=environment,
        stdout=subprocess.PIPE,
        text=True,
    ).stdout


def test_the_wheel_publishes_and_consumes_in_an_empty_environment(tmp_path: Path) -> None:
    run(
        sys.executable,
        "-m",
        "pip",
        "--quiet",
        "--disable-pip-version-check",
        "wheel",
        "--no-deps",
        "--wheel-dir",
        tmp_path,
        RUNTIME,
    )
    [wheel] = tmp_path.glob("*.whl")
    run(sys.executable, "-m", "venv", "--without-pip", tmp_path / "venv")
    python = tmp_path / "venv/bin/python"
    run(
        sys.executable,
        "-m",
        "pip",
        "--quiet",
        "--disable-pip-version-check",
        "--python",
        python,
        "install",
        "--no-index",
        wheel,
    )
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"publishes": [{"payload": "hello"}]},
        {"expect": "CONSUME", "with": {"group": "readers"}},
        {"answer": "CONSUME_ACK"},
        {"deliver": [{"payload": "hello"}]},
        {"settles": {"hello": "acked"}},
    ]
    with broker(tmp_path, steps) as address:
        assert run(python, program, address).startswith(f"hello by {qwerq.__version__}")
