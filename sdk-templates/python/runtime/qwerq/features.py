"""Determines which protocol feature a request needs, from the tables in `option_features`.

An older broker would silently ignore the new fields. The broker can change on reconnect, so
`session` checks on every send.
"""

from __future__ import annotations

from collections.abc import Mapping

from .errors import RefusedError
from .option_features import Need, Table

__all__ = ["needed_by", "unsupported"]


def needed_by(table: Table, options: Mapping[str, object]) -> Need | None:
    """Returns the newest feature that the options need."""
    for path, need, neutral in table:
        value = options.get(path[0])
        if value is None:
            continue
        for name in path[1:]:
            value = getattr(value, name, None)
        if value is not None and value not in neutral:
            return need
    return None


def unsupported(what: str, maybe_stored: bool = False) -> RefusedError:
    """Returns the error for a broker that is too old for `what`.

    `maybe_stored` means that the request was already sent to a newer broker on an earlier
    connection.
    """
    text = f"the broker is too old for {what}; update the broker"
    if maybe_stored:
        return RefusedError(
            "unsupported",
            f"{text} (a connection that was lost may have stored the message)",
            details={"sent": "maybe"},
        )
    return RefusedError("unsupported", text)
