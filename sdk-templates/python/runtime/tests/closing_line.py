"""A plugin of pytest that `cargo xtask test` loads, for the tests of the client and of the example."""

from __future__ import annotations

from typing import Any


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """A closing line as `cargo test` has it, which `cargo xtask test` counts."""
    counted = {name: len(terminalreporter.stats.get(name, ())) for name in ("passed", "failed", "error", "skipped")}
    for report in terminalreporter.stats.get("skipped", ()):
        terminalreporter.write_line(report.longrepr[2])
    failed = counted["failed"] + counted["error"]
    terminalreporter.write_line(f"test result: {counted['passed']} passed; {failed} failed; {counted['skipped']} ignored")
