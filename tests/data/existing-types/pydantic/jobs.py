"""The jobs of typical applications, with samples that must survive a round trip unchanged."""

import math
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any, Literal, NotRequired, TypedDict
from uuid import UUID, uuid4

from pydantic import (
    AliasChoices,
    AliasPath,
    BaseModel,
    ConfigDict,
    Field,
    HttpUrl,
    JsonValue,
    RootModel,
    SecretStr,
    computed_field,
    field_validator,
)
from pydantic.alias_generators import to_camel

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


class Recipient(BaseModel):
    address: str
    name: str | None


class Email(BaseModel):
    to: list[Recipient]
    cc: list[Recipient] | None = None
    reply_to: Recipient | None
    variables: dict[str, Any] = {}


class Webhook(BaseModel):
    url: HttpUrl
    headers: dict[str, str] | None
    body: JsonValue
    timeout: float | None = 30.0
    retries: int = 5


class Payment(BaseModel):
    model_config = ConfigDict(strict=True, extra="forbid")
    id: UUID
    amount: Decimal
    cents: int
    at: datetime
    captured: bool = True


class Line(BaseModel):
    model_config = ConfigDict(extra="forbid")
    quantity: Annotated[int, Field(gt=0)]
    price: int

    @computed_field  # type: ignore[prop-decorator]
    @property
    def total(self) -> int:
        return self.quantity * self.price


class Order(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)
    order_id: str
    lines_by_sku: dict[str, Line]
    gift_note: str | None


class Contact(BaseModel):
    user_id: int = Field(default=0, serialization_alias="userId")
    phone: str | None = Field(validation_alias=AliasChoices("tel", "mobile"))


class Sms(BaseModel):
    kind: Literal["sms"] = "sms"
    sender: str = Field(default="", serialization_alias="from")


class Call(BaseModel):
    model_config = ConfigDict(validate_by_alias=False, validate_by_name=True)
    kind: Literal["call"] = "call"
    caller: str = Field(default="", serialization_alias="from", validation_alias="callerId")


class Notify(BaseModel):
    """Has aliases whose fields would get their defaults if validation missed them."""

    channel: Annotated[Sms | Call, Field(discriminator="kind")]
    fallback: str | list[Sms | Call]
    delayed: tuple[int, Sms]
    city: str = Field(default="", validation_alias=AliasPath("addresses", 1, "city"))


@dataclass
class Box:
    width: int
    height: int | None


class Thumbnail(BaseModel):
    source: Path
    boxes: tuple[Box, ...]
    quality: int | float = 0.8
    formats: list[str] = ["webp"]


class Usage(TypedDict):
    tokens: int
    cost: float | None
    cached: NotRequired[int]


class Selection(TypedDict):
    ids: NotRequired[list[int]]


class Export(BaseModel):
    selection: Selection
    skipped: list[int] = Field(default_factory=list[int])


class Completion(BaseModel):
    role: Literal["user", "assistant"]
    content: str | list[dict[str, Any]] | None
    stop: list[str] | None = Field(default_factory=list[str])
    usage: Usage


class Track(BaseModel):
    model_config = ConfigDict(extra="allow")
    event: str
    user: int | None


class Audit(BaseModel):
    actor: IPv4Address | None
    before: dict[str, Any] | None
    after: dict[str, Any] | None = None
    detail: Any = None


class Report(BaseModel):
    days: tuple[date, date]
    at: time
    filters: dict[str, list[int]]
    tables: set[str] | None = None


class Reading(BaseModel):
    value: float
    samples: list[float | None]
    counters: dict[int, int]


class Page[T](BaseModel):
    items: list[T]
    cursor: str | None


class Crawl(BaseModel):
    page: Page[Recipient]
    parent: Crawl | None


class Reindex(RootModel[list[int]]):
    pass


class Login(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    name: str | None
    expires: datetime | None = Field(default_factory=lambda: NOON)
    password: SecretStr | None = None

    @field_validator("name")
    @classmethod
    def lowercase(cls, name: str | None) -> str | None:
        return name and name.lower()


ADA = Recipient(address="ada@example.com", name=None)
URL = HttpUrl("https://example.com/hook")
JOBS: dict[type[BaseModel], list[BaseModel]] = {
    Email: [
        Email(to=[ADA], reply_to=None, variables={"order": 1042, "rate": 0.5, "none": None}),
        Email(to=[], cc=[], reply_to=ADA),
        Email(to=[], cc=[ADA], reply_to=None),
    ],
    Webhook: [
        Webhook(url=URL, headers=None, body=None, timeout=None, retries=0),
        Webhook(url=URL, headers={}, body={"ids": [2**53, -1], "empty": [[], {}]}),
    ],
    Payment: [
        Payment(id=UUID(int=7), amount=Decimal("0.10"), cents=2**62, at=NOON, captured=False)
    ],
    Order: [Order(order_id="", lines_by_sku={"a": Line(quantity=2, price=0)}, gift_note=None)],
    Contact: [Contact.model_validate({"user_id": 7, "tel": phone}) for phone in (None, "1")],
    Notify: [
        Notify.model_validate(
            {
                "channel": Call(caller="a"),
                "fallback": [Sms(sender="b"), Call(caller="c")],
                "delayed": (60, Sms(sender="d")),
                "addresses": [{}, {"city": "Oslo"}],
            }
        )
    ],
    Thumbnail: [Thumbnail(source=Path("a/b.png"), boxes=(Box(0, None),), formats=[])],
    Completion: [
        Completion(role="user", content=None, stop=None, usage={"tokens": 0, "cost": None}),
        Completion(role="user", content=[{"n": 1}], usage={"tokens": 1, "cost": 0.1, "cached": 0}),
    ],
    Track: [Track.model_validate({"event": "buy", "user": None, "items": 3})],
    Audit: [
        Audit(actor=None, before=None, after={}),
        Audit(actor=IPv4Address("192.0.2.1"), before={}, detail=[1, "a", True]),
    ],
    Report: [
        Report(days=(date.min, date.max), at=time(9), filters={"a": [1], "b": []}, tables=tables)
        for tables in (None, set[str](), {"users"})
    ],
    Reading: [Reading(value=math.inf, samples=[None, 0.1], counters={1: 2**63 - 1})],
    Crawl: [
        Crawl(
            page=Page[Recipient](items=[ADA], cursor=None),
            parent=Crawl(page=Page[Recipient](items=[], cursor=""), parent=None),
        )
    ],
    Export: [Export(selection={"ids": []}, skipped=[2**62 + 1])],
    Reindex: [Reindex([1, 2])],
    Login: [Login(name=None), Login(name="Ada", password=SecretStr("a"))],
}

# Values that would not arrive as they are, each with the path that the error must name.
REFUSED: list[tuple[BaseModel, str]] = [
    (Email(to=[], reply_to=None, variables={"id": [2**53 + 1]}), "Email.variables.id[0]"),
    (Email(to=[], reply_to=None, variables={"rate": math.nan}), "Email.variables.rate"),
    (Thumbnail(source=Path(), boxes=(), quality=2**53 + 1), "Thumbnail.quality"),
    (Reading(value=0, samples=[math.inf], counters={}), "Reading.samples[0]"),
    (Reading(value=0, samples=[], counters={1: 2**63}), "counters"),
    (Export(selection={}), "Export.selection.ids"),
    (Reindex([-(2**60)]), "Reindex[0]"),
    (Login(name=None, expires=None), "Login.expires"),
]
