"""The version of this package, and whether Python and the generated code fit it.

An older Python must be able to parse this module and `__init__`, to report the version it lacks.
"""

import sys

__all__ = ["VERSION", "require_runtime"]

# flit reads this literal without importing the package, so pip gets to check `requires-python`.
__version__ = "0.3.0"

VERSION = __version__

# A copied client has no pyproject.toml that could require a version.
if sys.version_info < (3, 15):  # noqa: UP036
    raise ImportError(f"qwerq needs Python 3.15 or later, and this is {sys.version.split()[0]}")

INTERFACE = (0, 3)
"""The interface version for generated code. The first number changes on a breaking change."""


def require_runtime(interface: str) -> None:
    """Raises `ImportError` if the calling generated code is incompatible with this package."""
    first, second = (int(part) for part in interface.split("."))
    if first != INTERFACE[0] or second > INTERFACE[1]:
        raise ImportError(
            f"this code was generated for the runtime interface {interface}, and the package "
            f"qwerq {VERSION} has "
            f"{INTERFACE[0]}.{INTERFACE[1]}: run `qwer-q gen` again, or install a matching "
            "version of the package"
        )
