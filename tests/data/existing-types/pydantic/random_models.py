"""Seeded random models. As a script, prints each model's name and schema as a line of JSON."""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from random import Random
from types import GenericAlias
from typing import Any, Literal
from uuid import UUID

from pydantic import BaseModel, Field, create_model

SEED = 20_270_105


@dataclass(frozen=True)
class Kind:
    """A type annotation, and a function that draws one of its values."""

    annotation: Any
    draw: Callable[[Random], Any]


def one_of(annotation: Any, *values: Any) -> Kind:
    return Kind(annotation, lambda random: random.choice(values))


TEXTS = ("", "a", "0", "null", "\ufeffa", "__proto__", "é\0")
SCALARS = [
    one_of(bool, False, True),
    one_of(int, *(0, 0, 1, -1, 120, 2**53) * 4, 2**53 + 1, -(2**63), 2**63),
    one_of(float, *(0.0, 0.1, -2.0, 1e300) * 6, math.inf),
    one_of(str, *TEXTS),
    one_of(bytes, b"", b"secret"),
    one_of(Literal["a", "b"], "a", "b"),
    one_of(UUID, UUID(int=0), UUID(int=42)),
    one_of(Decimal, Decimal(0), Decimal("19.90"), Decimal(10**30 + 1)),
    one_of(datetime, datetime(2026, 1, 31), datetime(1, 1, 1, 0, 0, 0, 1, UTC)),
    one_of(int | str, 0, 7, "", "7"),
    one_of(Any, None, 0, 0.5, "", False, [], {}, {"a": [None]}),
]


def random_kind(random: Random, name: str, depth: int) -> Kind:
    shape = random.choice(["scalar", "scalar", "list", "dict", "nullable", "nullable", "model"])
    if depth == 0 or shape == "scalar":
        return random.choice(SCALARS)
    if shape == "model":
        return random_model(random, name, 3, depth - 1)

    inner = random_kind(random, name, depth - 1)
    if shape == "list":
        return Kind(
            GenericAlias(list, inner.annotation),
            lambda random: [inner.draw(random) for _ in range(random.randrange(3))],
        )
    if shape == "dict":
        return Kind(
            GenericAlias(dict, (str, inner.annotation)),
            lambda random: {key: inner.draw(random) for key in TEXTS if random.random() < 0.15},
        )
    return Kind(
        inner.annotation | None,
        lambda random: inner.draw(random) if random.random() < 0.6 else None,
    )


def random_field(random: Random, kind: Kind) -> Any:
    """Returns a field that is required, or has a default or a default factory."""
    default = kind.draw(random)
    return random.choice([Field(), Field(default), Field(default_factory=lambda: default)])


def random_model(random: Random, name: str, size: int, depth: int) -> Kind:
    kinds = {f"f{at}": random_kind(random, f"{name}F{at}", depth) for at in range(size)}
    fields: dict[str, Any] = {
        key: (kind.annotation, random_field(random, kind)) for key, kind in kinds.items()
    }
    model = create_model(name, __base__=Closed, **fields)
    return Kind(
        model, lambda random: model(**{key: kind.draw(random) for key, kind in kinds.items()})
    )


class Closed(BaseModel, extra="forbid"):
    pass


MODELS = [random_model(Random(SEED + at), f"Model{at}", 10, 3) for at in range(12)]

if __name__ == "__main__":
    for kind in MODELS:
        schema = kind.annotation.model_json_schema(mode="serialization")
        # pydantic exports an infinite default as it is, although JSON has no such number.
        schema = json.loads(json.dumps(schema), parse_constant=str)
        print(json.dumps({"name": kind.annotation.__name__, "schema": schema, "samples": []}))
