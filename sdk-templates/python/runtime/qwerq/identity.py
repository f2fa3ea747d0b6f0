"""The default client name, version and token."""

import os
import sys
import tomllib
from functools import cache
from pathlib import Path
from typing import NamedTuple

from .launcher import LAUNCHED, is_installed

__all__ = ["Identity", "presentable", "program", "token_of_environment"]

NAME_BYTES_MAX = 256
"""The maximum name length, which keeps HELLO within its frame limit."""


class Identity(NamedTuple):
    """The name and version that the broker shows for a client."""

    name: str
    version: str
    application: str = ""
    """The application, if `name` is that of its launcher."""


@cache
def program() -> Identity:
    """`OTEL_SERVICE_NAME`, or the name in pyproject.toml, or the module that runs
    (`python -m billing`), or the program's file.
    """
    main = sys.modules.get("__main__")
    spec = getattr(main, "__spec__", None)
    module = spec.name.removesuffix(".__main__") if spec is not None else ""
    file = Path(getattr(main, "__file__", None) or sys.argv[0] or "python")
    project = _project(file)
    if chosen := os.environ.get("OTEL_SERVICE_NAME"):
        return Identity(chosen, project.version)
    name = project.name or module or file.stem
    application = _application(file)
    return Identity(name, project.version, "" if application == name else application)


def _application(main: Path) -> str:
    """Returns the name of the project or package that a launcher runs, or an empty string."""
    if LAUNCHED is not None:
        return _project(LAUNCHED.file).name or LAUNCHED.package
    if is_installed(main):
        # The application is installed too, so only the working directory can identify it.
        return _project(Path("pyproject.toml")).name
    return ""


def _project(file: Path) -> Identity:
    """Reads the name and version from the nearest pyproject.toml."""
    try:
        for folder in file.resolve().parents:
            path = folder / "pyproject.toml"
            if path.is_file():
                project = tomllib.loads(path.read_text("utf-8-sig")).get("project", {})
                return Identity(str(project.get("name", "")), str(project.get("version", "")))
    except OSError, ValueError, AttributeError:
        pass  # the program goes by its file
    return Identity("", "")


def token_of_environment() -> str:
    """Reads `QWERQ_AUTH_TOKEN`, stripping any byte order mark or newline left from a file."""
    return os.environ.get("QWERQ_AUTH_TOKEN", "").strip("\ufeff\r\n")


def presentable(name: str) -> str:
    """Truncates a name to fit HELLO, and replaces invalid Unicode."""
    return name.encode("utf-8", "replace")[:NAME_BYTES_MAX].decode("utf-8", "ignore")
