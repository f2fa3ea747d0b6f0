"""Varied models. As a script, prints each model's name, schema and samples as a line of JSON."""

import json
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from typing import Any, Literal
from uuid import UUID

from jobs import JOBS
from pydantic import BaseModel, ConfigDict, Field
from signup import Signup


class State(Enum):
    OPEN = "open"
    ON_HOLD = "on hold"


class Priority(IntEnum):
    LOW = 0
    HIGH = 5


class Card(BaseModel):
    kind: Literal["card"] = "card"


class Transfer(BaseModel):
    model_config = ConfigDict(extra="allow")
    kind: Literal["transfer"] = "transfer"


class Comment(BaseModel):
    """A comment and its replies."""

    text: str
    replies: list[Comment] = []
    quoted: Comment | None = None


class Invoice(BaseModel):
    id: UUID = UUID(int=42)
    sender: str = Field(default="", alias="from")
    created_at: datetime = datetime(2026, 1, 31, 9, 30)
    due: date | None = None
    grace: timedelta = timedelta(days=3)
    total: Decimal = Decimal("19.90")
    serial: int = 2**60 + 1
    scan: bytes = b"not base64!"
    state: State = State.ON_HOLD
    priority: Priority = Priority.HIGH
    method: Card | Transfer = Field(default=Card(), discriminator="kind")
    refund: Transfer | None = None
    reference: int | str = "a"
    labels: set[str] = {"a"}
    size: tuple[int, str] = (1, "m")
    by_line: dict[int, list[float]] = {1: [0.5]}
    extra: dict[str, Any] | None = None
    anything: list[Any] | None = None
    comments: dict[str, Comment] = {}


THREAD = Comment(text="", replies=[Comment(text="a", quoted=Comment(text="b"))])
REFUND = Transfer.model_validate({"iban": "x"})
SAMPLES: dict[type[BaseModel], list[BaseModel]] = {
    Signup: [],
    Comment: [THREAD],
    Invoice: [
        Invoice(),
        Invoice(serial=0, priority=Priority.LOW, labels=set(), comments={"ada": THREAD}),
        Invoice(method=REFUND, refund=REFUND, reference=7, extra={"a": None}, anything=[None]),
    ],
}

if __name__ == "__main__":
    # The samples of `JOBS` include numbers that JSON text cannot carry.
    for model, samples in {**SAMPLES, **{job: [] for job in JOBS}}.items():
        schema = model.model_json_schema(mode="serialization")
        dumped = [sample.model_dump(mode="json", by_alias=True) for sample in samples]
        print(json.dumps({"name": model.__name__, "schema": schema, "samples": dumped}))
