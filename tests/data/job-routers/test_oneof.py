"""The warning about oneof members that the generated code does not know."""

import asyncio
import re

import pytest
import queues
from queues.qwerq import testing

MAIL = b"\x0a\0"
CALL = b"\x12\0"
FIELD_7 = b"\x3a\0"
CHILD_WITH_FIELD_8 = b"\x1a\x02\x42\0"


@pytest.mark.parametrize(
    ("payloads", "reads", "numbers"),
    [
        ([FIELD_7, FIELD_7, MAIL + CHILD_WITH_FIELD_8], None, [7, 8]),
        ([FIELD_7], ["kind"], [7]),
        ([bytes([0x80, n, 0]) for n in range(1, 40)], None, list(range(16, 257, 16))),
        ([b"", MAIL + FIELD_7], None, []),
        ([FIELD_7, CHILD_WITH_FIELD_8], ["note"], []),
        ([CALL + FIELD_7], ["mail"], []),
    ],
)
def test_each_possible_member_of_a_read_oneof_is_logged_once(
    payloads: list[bytes],
    reads: list[str] | None,
    numbers: list[int],
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            queues.Queues(broker.client).events.handle(lambda _: None, reads=reads)
            for payload in payloads:
                assert (await broker.deliver("events", payload)).acked

    asyncio.run(main())
    pattern = r"queue events: message \w+ has unknown field (\d+) .* oneof events.v1.Event.kind;.*"
    assert [int(re.sub(pattern, r"\1", line)) for line in caplog.messages] == numbers
