"""Several outputs of `qwer-q gen` in one program have a copy of this package each.

The first copy that is loaded serves all others of its version, so that a client of one is a client
for the other, and `except` finds the errors of both.
"""

import sys

from .version import VERSION

__all__: list[str] = []


def _share() -> None:
    own = __name__.rpartition(".")[0]
    first = sys.modules.setdefault(f"qwerq {VERSION}", sys.modules[own]).__name__
    if first == own:
        return
    for name, module in list(sys.modules.items()):
        if name.startswith(f"{first}."):
            part = name[len(first) + 1 :]
            sys.modules[f"{own}.{part}"] = module
            setattr(sys.modules[own], part, module)


_share()
