"""The package as people install it: built, put into an empty environment, and used there."""

import ast
import os
import shutil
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


def test_the_build_finds_the_version_without_importing_the_package(tmp_path: Path) -> None:
    """An older Python cannot import it, and pip checks `requires-python` only after this step."""
    source = tmp_path / "source"
    shutil.copytree(RUNTIME / "qwerq", source / "qwerq")
    for name in ["LICENSE", "README.md", "pyproject.toml"]:
        shutil.copy(RUNTIME / name, source)
    (source / "qwerq/client.py").write_text("syntax of a later Python")

    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    run(*pip, "wheel", "--no-deps", "--wheel-dir", tmp_path, source)
    assert (tmp_path / f"qwerq-{qwerq.__version__}-py3-none-any.whl").is_file()


def test_an_older_python_is_told_the_required_version() -> None:
    for name in ["__init__.py", "copies.py", "version.py"]:
        ast.parse((RUNTIME / "qwerq" / name).read_text(), feature_version=(3, 8))

    program = "import sys; sys.version_info = (3, 14, 0); import qwerq"
    ran = subprocess.run(
        [sys.executable, "-c", program], cwd=RUNTIME, capture_output=True, text=True, check=False
    )
    assert "ImportError: qwerq needs Python 3.15 or later" in ran.stderr
