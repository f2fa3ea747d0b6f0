"""The Python part of the conversation: `conversation.py ROLE LIMIT`. It says what it saw in lines
of text.

`cases` builds every case of cases.json by hand, so that the types of the generated code are what is
tested.
"""

import asyncio
import math
import os
import sys
from collections.abc import Awaitable

from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty
from google.protobuf.timestamp_pb2 import Timestamp
from google.protobuf.wrappers_pb2 import (
    BoolValue,
    BytesValue,
    DoubleValue,
    FloatValue,
    Int32Value,
    Int64Value,
    StringValue,
    UInt32Value,
    UInt64Value,
)

import queues
from queues.everything_pb2 import (
    COLOR_FIRST,
    COLOR_LAST,
    COLOR_RED,
    COLOR_UNSPECIFIED,
    Color,
    Everything,
    Lists,
    Maps,
    Nothing,
    Optionals,
    Scalars,
    WellKnown,
)
from queues.qwerq import QwerqError

LIMIT = int(sys.argv[2])
TEXT = "\0\u00e9e\u0301\ufffd\U0001f600\U0010ffff"
BYTES = bytes(range(256))
MIN_I32, MAX_I32, MAX_U32 = -(2**31), 2**31 - 1, 2**32 - 1
MIN_I64, MAX_I64, MAX_U64 = -(2**63), 2**63 - 1, 2**64 - 1
MAX_FLOAT = float.fromhex("0x1.fffffep+127")

LEAST = Scalars(
    f_double=-sys.float_info.max,
    f_float=-MAX_FLOAT,
    f_int32=MIN_I32,
    f_int64=MIN_I64,
    f_uint32=1,
    f_uint64=1,
    f_sint32=MIN_I32,
    f_sint64=MIN_I64,
    f_fixed32=1,
    f_fixed64=1,
    f_sfixed32=MIN_I32,
    f_sfixed64=MIN_I64,
    f_bool=True,
    f_string=TEXT,
    f_bytes=BYTES,
    f_color=COLOR_FIRST,
)
MOST = Scalars(
    f_double=sys.float_info.max,
    f_float=MAX_FLOAT,
    f_int32=MAX_I32,
    f_int64=MAX_I64,
    f_uint32=MAX_U32,
    f_uint64=MAX_U64,
    f_sint32=MAX_I32,
    f_sint64=MAX_I64,
    f_fixed32=MAX_U32,
    f_fixed64=MAX_U64,
    f_sfixed32=MAX_I32,
    f_sfixed64=MAX_I64,
    f_bool=True,
    f_string=TEXT,
    f_bytes=BYTES,
    f_color=COLOR_LAST,
)


def optional(of: Scalars) -> Optionals:
    return Optionals(
        f_double=of.f_double,
        f_float=of.f_float,
        f_int32=of.f_int32,
        f_int64=of.f_int64,
        f_uint32=of.f_uint32,
        f_uint64=of.f_uint64,
        f_sint32=of.f_sint32,
        f_sint64=of.f_sint64,
        f_fixed32=of.f_fixed32,
        f_fixed64=of.f_fixed64,
        f_sfixed32=of.f_sfixed32,
        f_sfixed64=of.f_sfixed64,
        f_bool=of.f_bool,
        f_string=of.f_string,
        f_bytes=of.f_bytes,
        f_color=of.f_color,
    )


def lists() -> Lists:
    return Lists(
        f_double=[math.nan, math.inf, -math.inf, -0.0, 5e-324, 0.0],
        f_float=[math.nan, math.inf, -math.inf, -0.0, 2.0**-149, 0.0],
        f_int32=[MIN_I32, -1, 0, MAX_I32],
        f_int64=[MIN_I64, -1, 0, MAX_I64],
        f_uint32=[0, MAX_U32],
        f_uint64=[0, MAX_U64],
        f_sint32=[MIN_I32, -1, 0, MAX_I32],
        f_sint64=[MIN_I64, -1, 0, MAX_I64],
        f_fixed32=[0, MAX_U32],
        f_fixed64=[0, MAX_U64],
        f_sfixed32=[MIN_I32, -1, 0, MAX_I32],
        f_sfixed64=[MIN_I64, -1, 0, MAX_I64],
        f_bool=[True, False],
        f_string=["", TEXT],
        f_bytes=[b"", BYTES],
        f_color=[COLOR_UNSPECIFIED, COLOR_RED, Color.ValueType(77), Color.ValueType(-1)],
        unpacked=[MIN_I32, 0, MAX_I32],
        nothings=[Nothing(), Nothing()],
    )


def maps() -> Maps:
    return Maps(
        by_int32={MIN_I32: "", 0: TEXT, MAX_I32: "x"},
        by_int64={MIN_I64: b"", 0: BYTES, MAX_I64: b"\xff"},
        by_uint32={0: 0.5, MAX_U32: -1.5},
        by_uint64={0: MIN_I64, MAX_U64: MAX_I64},
        by_sint32={MIN_I32: True, 0: False, MAX_I32: True},
        by_sint64={MIN_I64: COLOR_RED, 0: Color.ValueType(77), MAX_I64: COLOR_UNSPECIFIED},
        by_fixed32={0: Nothing(), MAX_U32: Nothing()},
        by_fixed64={0: 0, MAX_U64: MAX_U64},
        by_sfixed32={MIN_I32: 0.5, 0: 0.0, MAX_I32: -0.5},
        by_sfixed64={MIN_I64: MIN_I32, 0: 0, MAX_I64: MAX_I32},
        by_bool={False: 0, True: MAX_U64},
        by_string={"": Scalars(), TEXT: MOST, "constructor": LEAST},
    )


def well_known(at: Timestamp, span: Duration, real: float, of: Scalars) -> WellKnown:
    return WellKnown(
        at=at,
        span=span,
        empty=Empty(),
        double_value=DoubleValue(value=real),
        float_value=FloatValue(value=real),
        int64_value=Int64Value(value=of.f_int64),
        uint64_value=UInt64Value(value=of.f_uint64),
        int32_value=Int32Value(value=of.f_int32),
        uint32_value=UInt32Value(value=of.f_uint32),
        bool_value=BoolValue(value=of.f_bool),
        string_value=StringValue(value=of.f_string),
        bytes_value=BytesValue(value=of.f_bytes),
    )


def deep() -> Everything:
    message = Everything(name="end")
    for _ in range(60):
        message = Everything(inner=message)
    message.name = "deep"
    return message


def cases() -> list[Everything]:
    earliest, longest = (
        Timestamp(seconds=-62_135_596_800),
        Duration(seconds=315_576_000_000, nanos=999_999_999),
    )
    latest, shortest = (
        Timestamp(seconds=253_402_300_799, nanos=999_999_999),
        Duration(seconds=-315_576_000_000, nanos=-999_999_999),
    )
    return [
        Everything(name="nothing set"),
        Everything(name="least", scalars=LEAST),
        Everything(name="most", scalars=MOST),
        Everything(name="not a number", scalars=Scalars(f_double=math.nan, f_float=math.nan)),
        Everything(name="infinite", scalars=Scalars(f_double=math.inf, f_float=-math.inf)),
        Everything(name="unknown color", scalars=Scalars(f_color=Color.ValueType(77))),
        Everything(name="optional zeros", optionals=optional(Scalars())),
        Everything(name="optional extremes", optionals=optional(MOST)),
        Everything(
            name="optional negative zeros", optionals=Optionals(f_double=-0.0, f_float=-0.0)
        ),
        Everything(name="optionals absent", optionals=Optionals()),
        Everything(name="lists", lists=lists()),
        Everything(name="maps", maps=maps()),
        Everything(name="choice of empty text", text=""),
        Everything(name="choice of zero", number=0),
        Everything(name="choice of least", number=MIN_I64),
        Everything(name="choice of no color", color=COLOR_UNSPECIFIED),
        Everything(name="choice of unknown color", color=Color.ValueType(-1)),
        Everything(name="choice of no bytes", raw=b""),
        Everything(name="choice of nothing", nothing=Nothing()),
        Everything(name="choice of negative zero", real=-0.0),
        Everything(
            name="well-known zeros", well_known=well_known(Timestamp(), Duration(), 0.0, Scalars())
        ),
        Everything(
            name="well-known least", well_known=well_known(earliest, shortest, -math.inf, LEAST)
        ),
        Everything(name="well-known most", well_known=well_known(latest, longest, math.nan, MOST)),
        deep(),
    ]


def filled(name: str, size: int) -> Everything:
    """A message of exactly so many bytes."""
    message = Everything(name=name, filling=b"\x07" * size)
    message.filling = message.filling[: size - (message.ByteSize() - size)]
    assert message.ByteSize() == size
    return message


EXPECTED = {message.name: message for message in [*cases(), filled("largest", LIMIT)]}


def same(a: Everything, b: Everything) -> bool:
    """Bit by bit; only the order of maps and unknown fields are nobody's business here."""

    def encoded(of: Everything) -> bytes:
        known = Everything()
        known.CopyFrom(of)
        known.DiscardUnknownFields()
        # Go's NaN has a bit more than everybody's.
        return known.SerializeToString(deterministic=True).replace(
            b"\x01\0\0\0\0\0\xf8\x7f", b"\0\0\0\0\0\0\xf8\x7f"
        )

    return encoded(a) == encoded(b)


def compare(to: str, body: Everything) -> str:
    expected = EXPECTED.get(body.name)
    verdict = "same" if expected is not None and same(body, expected) else "differs"
    return f"{verdict} {to}: {body.name}"


async def refused(what: Awaitable[object]) -> str:
    """The code of what is raised."""
    try:
        await what
    except QwerqError as error:
        return error.code
    return "nothing"


async def publish(q: queues.Queues) -> None:
    """Publishes every case, the largest message and a larger one."""
    for message in EXPECTED.values():
        await q.from_python.publish(message)
    print(f"published {len(EXPECTED)}")
    print(f"refused {await refused(q.from_python.publish(filled('larger', LIMIT + 1)))}")


async def consume(q: queues.Queues) -> None:
    """Reads what each language published, publishes it again, and reads what a newer contract has
    more.
    """
    sources = {
        "rust": q.from_rust,
        "typescript": q.from_typescript,
        "go": q.from_go,
        "python": q.from_python,
        "future": q.from_future,
    }
    for name, queue in sources.items():
        count = 1 if name == "future" else len(EXPECTED)
        seen = set[str]()
        async for message in queue.consume(group="python"):
            print(compare(name, message.body))
            seen.add(message.body.name)
            await q.again_python.publish(message.body)
            await message.ack_confirmed()
            if len(seen) == count:
                break


async def flow(q: queues.Queues) -> None:
    """Replaces and cancels delayed messages, and fetches others that it has published in lanes and
    with priorities.
    """
    queue = q.again_python
    for _ in range(2):
        print(
            f"replaced {(await queue.publish(Everything(), delay=3600, delay_key='k')).replaced}".lower()
        )
    for _ in range(2):
        print(f"removed {await queue.cancel('k')}".lower())
    published = await queue.publish(Everything(), delay=3600)
    print(f"removed {await queue.cancel_by_id(published.id)}".lower())
    for name, lane, priority in [
        ("last", "a", 0),
        ("a1", "a", 4),
        ("a2", "a", 4),
        ("b1", "b", 4),
        ("first", "b", 9),
    ]:
        await queue.publish(Everything(name=name), lane=lane, priority=priority)
    messages: list[queues.qwerq.Message[Everything]] = []
    while len(messages) < 5:
        messages += await queue.fetch(5, group="test", wait=1)
    for message in messages:
        print(message.body.name, message.lane, message.priority)
        message.ack()


async def serve(q: queues.Queues) -> None:
    """Answers every call with its request until stdin ends."""

    async def answer(request: queues.qwerq.Request[Everything]) -> Everything:
        return request.body

    responder = q.ask_python.serve(answer)
    await responder.ready()
    print("serving", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    await responder.stop()


async def call(q: queues.Queues) -> None:
    """Calls whoever serves in each language, with every case, the largest message and a larger one."""
    services = {
        "rust": q.ask_rust,
        "typescript": q.ask_typescript,
        "go": q.ask_go,
        "python": q.ask_python,
    }
    for name, ask in services.items():
        for message in EXPECTED.values():
            reply = await ask(message)
            print(compare(name, reply) + ("" if same(message, reply) else " with another's reply"))
        print(f"refused {name}: {await refused(ask(filled('larger', LIMIT + 1)))}")


async def main() -> None:
    role = {"publish": publish, "consume": consume, "flow": flow, "serve": serve, "call": call}[
        sys.argv[1]
    ]
    async with queues.connect(os.environ["QWERQ_BROKER"]) as q:
        await role(q)


asyncio.run(main())
