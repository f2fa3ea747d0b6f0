"""The exit code of a program that submits messages, and may not close its client."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from support import WAIT_TIMEOUT, broker

import qwerq

PROGRAM = """
import atexit, sys
atexit.register(print, "an earlier exit handler ran")
import asyncio, contextlib, gc, qwerq

log = open(sys.argv[2], "w")
log.write("buffered")

async def main():
    client = await qwerq.connect(sys.argv[1])
    receipt = await client.queue("notes").submit(b"a")
    with contextlib.suppress(qwerq.QwerqError):
        {then}

{run}(main())
gc.collect()
"""

RUN = "asyncio.run"
STORED = {"publishes": [{"payload": "a"}]}
FULL = {"code": 1007, "name": "queue-full", "message": "the queue is full"}
REFUSED = {**STORED, "refuse": {"0": FULL}}


@pytest.mark.parametrize(
    ("step", "run", "then", "code"),
    [
        (STORED, RUN, "pass", 0),
        (REFUSED, RUN, "pass", 1),
        (REFUSED, RUN, "await receipt", 0),
        (REFUSED, RUN, "await client.close()", 0),
        ({"ignore": {}}, "asyncio.new_event_loop().run_until_complete", "pass", 1),
    ],
)
def test_a_program_exits_with_1_only_if_it_does_not_know_of_a_lost_submit(
    tmp_path: Path, step: dict[str, Any], run: str, then: str, code: int
) -> None:
    log = tmp_path / "log"
    with broker(tmp_path, [{"accept": {}}, step]) as address:
        ended = subprocess.run(
            [sys.executable, "-c", PROGRAM.format(run=run, then=then), address, log],
            env={**os.environ, "PYTHONPATH": str(Path(qwerq.__file__).parents[1])},
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT,
            check=False,
        )

    assert ended.returncode == code, ended.stderr
    assert ("1 of its submits" in ended.stderr) == (code == 1)
    assert ended.stdout == "an earlier exit handler ran\n"
    assert log.read_text() == "buffered"
