"""Value rules, checked by protovalidate before a message leaves the program.

Generated code brings the library, so only programs with `with = ["validate"]` load it. `contract`
checks each message, and `testing` each payload.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

from .errors import RefusedError
lazy from .contract import AnyContract

__all__ = ["check_message", "check_payload", "check_value_rules"]

# As many as the broker lists.
_RULES_LISTED_MAX = 20

# By the class of the messages: protovalidate's `collect_violations`.
_CHECKS: dict[type[Any], Callable[[Any], Sequence[Any]]] = {}

# By queue. Several outputs may have a class for one queue.
_KINDS: dict[str, list[type[Any]]] = {}


def check_value_rules(
    contract: AnyContract, collect_violations: Callable[[Any], Sequence[Any]]
) -> None:
    """Enables client-side value rule checks for a contract. Called by generated code."""
    _CHECKS[contract.message] = collect_violations
    _KINDS.setdefault(contract.queue, []).append(contract.message)


def check_message(message: Any) -> None:
    """Raises `schema-violation` with the details that a broker gives, if the rules of the message's
    type are checked and it breaks one.
    """
    collect_violations = _CHECKS.get(message.__class__)
    if collect_violations is None:
        return
    name = message.DESCRIPTOR.full_name
    try:
        violations = collect_violations(message)
    except Exception as error:
        raise RefusedError(
            "schema-violation",
            f"the value rules of {name} cannot be checked: {error}; correct the rule",
        ) from error
    details = {"violation": "rule", "type": name}
    said: list[str] = []
    for number, violation in enumerate(violations[:_RULES_LISTED_MAX], 1):
        broken, suffix = violation.proto, f".{number}" if number > 1 else ""
        field = (
            ""
            if broken.field is None
            else ".".join(_step(element) for element in broken.field.elements)
        )
        details.update(
            {
                f"path{suffix}": field,
                f"rule{suffix}": broken.rule_id,
                f"rule_message{suffix}": broken.message,
            }
        )
        said.append(f"{field}{': ' if field else ''}{broken.message} [{broken.rule_id}]")
    if said:
        raise RefusedError(
            "schema-violation",
            f"the {name} breaks its value rules: {'; '.join(said)}",
            details=details,
        )


def _step(element: Any) -> str:
    """A field of a path, with its index or key."""
    subscript = (
        ""
        if element.subscript is None
        else f"[{json.dumps(element.subscript.value, ensure_ascii=False)}]"
    )
    return f"{element.field_name}{subscript}"


def check_payload(queue: str, payload: bytes) -> None:
    """For a test broker: raises `schema-violation` if the queue's rules are checked and the payload
    fits none of its types.
    """
    refused = None
    for kind in _KINDS.get(queue, ()):
        try:
            check_message(kind.FromString(payload))
        except RefusedError as error:
            refused = error
        except Exception as error:
            refused = RefusedError(
                "schema-violation", f"the payload is not a {kind.DESCRIPTOR.full_name}: {error}"
            )
        else:
            return
    if refused is not None:
        raise refused
