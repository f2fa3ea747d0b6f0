"""What the tests share."""

import asyncio
import gc
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import pytest


@pytest.fixture
def run() -> Iterator[Callable[[Coroutine[Any, Any, Any]], Any]]:
    """Runs a coroutine to its end; what asyncio complains about meanwhile fails the test."""
    unhandled: list[object] = []

    def running(main: Coroutine[Any, Any, Any]) -> Any:
        async def watched() -> Any:
            asyncio.get_running_loop().set_exception_handler(
                lambda _, context: unhandled.append(context)
            )
            return await main

        result = asyncio.run(watched())
        gc.collect()
        return result

    yield running
    assert not unhandled


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """A closing line as `cargo test` has it, which `cargo xtask test` counts."""
    counted = {
        name: len(terminalreporter.stats.get(name, ()))
        for name in ("passed", "failed", "error", "skipped")
    }
    for report in terminalreporter.stats.get("skipped", ()):
        terminalreporter.write_line(report.longrepr[2])
    failed = counted["failed"] + counted["error"]
    terminalreporter.write_line(
        f"test result: {counted['passed']} passed; {failed} failed; {counted['skipped']} ignored"
    )
