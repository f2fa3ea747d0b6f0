"""The version of this package, and whether generated code fits it."""

from __future__ import annotations

__all__ = ["VERSION", "require_runtime"]

VERSION = "0.1.2"

INTERFACE = (0, 1)
"""What generated code relies on. The first number changes when code that was generated before does
not work any more.
"""


def require_runtime(interface: str) -> None:
    """For generated code: raises ImportError when it was made for another runtime."""
    first, second = (int(part) for part in interface.split("."))
    if first != INTERFACE[0] or second > INTERFACE[1]:
        raise ImportError(
            f"this code was generated for the runtime interface {interface}, and the package qwerq {VERSION} has "
            f"{INTERFACE[0]}.{INTERFACE[1]}: run `qwer-q gen` again, or install the package that fits"
        )
