"""Finds the application that a launcher such as gunicorn, uvicorn or celery has imported.

A launcher is an installed program that imports the user's code, so the call stack shows the
application while this library is being imported.
"""

import inspect
import os
from pathlib import Path
from typing import NamedTuple

__all__ = ["LAUNCHED", "Module", "is_installed"]


class Module(NamedTuple):
    """A module of the application."""

    package: str
    """The name of its top-level package, or its own name if it is in none."""
    file: Path


def is_installed(file: Path) -> bool:
    """Returns whether a file belongs to an installed package, or is the script of one."""
    in_packages = not {"site-packages", "dist-packages"}.isdisjoint(file.parts)
    return in_packages or (file.parent.name in ("bin", "Scripts") and file.suffix != ".py")


def _importers() -> list[tuple[str, Path]]:
    """Returns the modules on the call stack with their files, the outermost first."""
    modules: list[tuple[str, Path]] = []
    frame = inspect.currentframe()
    while frame is not None:
        name, file = frame.f_globals.get("__name__"), frame.f_globals.get("__file__")
        if isinstance(name, str) and isinstance(file, str):
            modules.append((name, Path(file)))
        frame = frame.f_back
    return modules[::-1]


def _launched() -> Module | None:
    """Returns the first module of the user's own that an installed program has called."""
    # A copy of this library is a part of the generated package, which is no application.
    library = __name__.rpartition(".")[0]
    generated = library.rpartition(".")[0] or library
    standard_library = Path(getattr(os, "__file__", __file__)).parent

    has_launcher = False
    for name, file in _importers():
        if f"{name}.".startswith(f"{generated}."):
            break
        if is_installed(file):
            has_launcher = True
        elif has_launcher and not file.is_relative_to(standard_library):
            # A launcher may run a file under a name such as `__main__`.
            return Module(file.stem if name.startswith("__") else name.partition(".")[0], file)
    return None


LAUNCHED = _launched()
"""The module that a launcher has imported, or None if there is no launcher."""
