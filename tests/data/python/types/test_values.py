"""Each value is refused with its field's name, or is encoded as it was given."""

import random
from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta, timezone
from typing import Any
from uuid import UUID

import pytest
from google.protobuf import json_format
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from acme_types.acme.money_pb2 import Money
from queues.shop_pb2 import Order, Values

NOON = datetime(2026, 3, 1, 12, 0, 0, 5, timezone(timedelta(hours=9)))
NUMBERS: list[object] = [0, -7, 0.5, 2**24, 2**53, 2**64, 1e300]
OTHERS: list[object] = ["false", "12", NOON, date(2026, 3, 1), timedelta(seconds=-1.5), object()]


def arbitrary(chance: random.Random, depth: int = 0) -> object:
    shape = chance.randrange(4) if depth < 2 else 0
    if shape < 2:
        return chance.choice(NUMBERS + OTHERS)
    items = [arbitrary(chance, depth + 1) for _ in range(chance.randint(1, 2))]
    return items if shape == 2 else dict(zip(["fields", "other"], items))


def native(value: object) -> object:
    if isinstance(value, Timestamp):
        return value.ToDatetime(timezone.utc)
    if isinstance(value, Duration):
        return value.ToTimedelta()
    if isinstance(value, Message):
        return json_format.MessageToDict(value)
    if isinstance(value, Mapping):
        return {key: native(item) for key, item in value.items()}
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [native(item) for item in value]
    return value


@pytest.mark.parametrize("field", sorted(set(Values.DESCRIPTOR.fields_by_name) - {"order"}))
def test_a_value_is_refused_or_arrives_unchanged(field: str) -> None:
    chance = random.Random(field)
    accepted = 0
    for _ in range(2000):
        given: Any = arbitrary(chance)
        try:
            payload = Values(**{field: given}).SerializeToString()
        except (TypeError, ValueError) as error:
            assert str(error).startswith(f"Values.{field}")
            continue
        accepted += 1
        arrived = native(getattr(Values.FromString(payload), field))
        # A repeated field takes any iterable, and a dict iterates over its keys.
        is_iterated = isinstance(given, dict) and isinstance(arrived, list)
        assert arrived == (list(given) if is_iterated else given)
    assert accepted


def test_an_int_is_rounded_as_a_float_is() -> None:
    nanoseconds = 1_798_000_000_123_456_789
    rounded = Values(ratio=20_000_001.0, amount=float(nanoseconds))
    assert Values(ratio=20_000_001, amount=nanoseconds) == rounded

    assert Values(object={"at": 10**18}).object["at"] == 10**18
    for inexact in (nanoseconds, 2**60, -(2**53) - 1, 10**400):
        with pytest.raises(ValueError, match=r"Values.object\['at'\]\[0\]: "):
            Values(object={"at": [inexact]})

    with pytest.raises(ValueError, match=r"Values\.ratio: the number is too large"):
        Values(ratio=10**39)


def test_errors_name_the_path() -> None:
    with pytest.raises(ValueError, match=r"Values.object\['ids'\]\[1\]: a set is not a JSON"):
        Values(object={"ids": [1, {2}]}, deadlines={"pay": NOON}, value="text")
    with pytest.raises(ValueError, match="card and cash are in one oneof"):
        Order(id="o-1", total=None, card="visa", cash=1)


def test_a_naive_datetime_is_refused() -> None:
    naive = datetime(1970, 1, 2)
    with pytest.raises(ValueError, match=r"Values\.at: the datetime has no time zone"):
        Values(at=naive)
    with pytest.raises(ValueError, match=r"Values\.deadlines\['pay'\]: the datetime has no"):
        Values(deadlines={"pay": naive})


def test_an_assignment_is_checked_like_an_argument() -> None:
    message: Any = Values(text="a")
    with pytest.raises(ValueError, match=r"Values\.at: the datetime has no time zone"):
        message.at = datetime(1970, 1, 2)
    with pytest.raises(ValueError, match=r"Values\.object\['id'\]: the integer would lose"):
        message.object = {"id": 2**53 + 1}

    message.at = NOON
    message.text = "b"
    assert message == Values(at=NOON, text="b")


def test_a_uuid_becomes_its_text_in_a_field_a_list_and_a_map_key() -> None:
    uuid = UUID(int=42)
    text = "00000000-0000-0000-0000-00000000002a"
    deadlines: dict[Any, datetime] = {uuid: NOON}
    given = Values(tags=iter([uuid]), text=uuid, deadlines=deadlines)
    assert given == Values(text=text, tags=[text], deadlines={text: NOON})


def test_a_filter_of_strings_passes_the_type_check() -> None:
    assert list(Values(tags=filter(str.isalpha, ["a", "1"])).tags) == ["a"]


def test_a_field_named_like_the_uuid_import_passes_the_type_check() -> None:
    assert Money(_uuid="a")._uuid == "a"
