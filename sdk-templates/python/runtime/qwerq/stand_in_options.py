"""The queue options that the fake broker applies. `qwer-q` reads them from qwerq.toml."""

import os
import subprocess

__all__ = ["DeclaredOptions"]

_MAX_DELIVERIES = "30"


class DeclaredOptions:
    """The options of a qwerq.toml, or the broker's defaults if `config` is None."""

    def __init__(self, config: str | os.PathLike[str] | None) -> None:
        self._values: dict[tuple[str, str], str] = {}
        for line in [] if config is None else _print_options(config).splitlines():
            target, name, value = line.split(" ", 2)
            self._values[target, name] = value

    def get(self, queue: str, name: str, group: str = "") -> str:
        """Returns an option by its name in wire.proto, or "" if it is not declared."""
        return self._values.get((f"{queue}:{group}", name)) or self._values.get((queue, name), "")

    def is_last_attempt(self, queue: str, group: str, attempt: int) -> bool:
        """Whether a failure of this attempt is final."""
        if self.get(queue, "on_failure") == "retry-forever":
            return False
        return attempt >= int(self.get(queue, "max_deliveries", group) or _MAX_DELIVERIES)


def _print_options(config: str | os.PathLike[str]) -> str:
    binary = os.environ.get("QWERQ_BINARY") or "qwer-q"
    command = [binary, "apply", "--print-options", f"--config={os.fspath(config)}"]
    try:
        printed = subprocess.run(command, capture_output=True, encoding="utf-8")
    except OSError as error:
        raise RuntimeError(
            f"cannot run {binary} to read {config}; put it on the PATH, or set QWERQ_BINARY"
        ) from error
    if printed.returncode != 0:
        raise RuntimeError(f"cannot read {config}: {printed.stderr.strip()}")
    return printed.stdout
