"""The version of this package, and whether generated code fits it."""

__all__ = ["VERSION", "require_runtime"]

VERSION = "0.3.0"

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
