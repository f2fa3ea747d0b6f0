# Made from the crate qwerq-proto by `cargo xtask bless`.
"""The features of HELLO, and the options that need them, newest feature first. See `features`."""

from __future__ import annotations

Need = tuple[str, str]
"""A feature, and the end of the error "the broker is too old for ..."."""

Table = list[tuple[list[str], Need, list[object]]]
"""Each row has an option's path, its need, and the values that need no feature."""

FLOW_CONTROL = "flow-control"
STATUS = "status"
VALUES = "values"
GROUPS = "groups"
DEAD_LETTER_QUEUE = "dead-letter-queue"
V0_1_1 = "0.1.1"
V0_1_2 = "0.1.2"
V0_1_3 = "0.1.3"
V0_1_4 = "0.1.4"
V0_1_5 = "0.1.5"
V0_1_7 = "0.1.7"

QUEUE: Table = [
    (["redrive_scope"], (V0_1_4, "redrives for one group"), ["stream"]),
    (["on_incompatible"], (V0_1_4, "dead-lettering incompatible messages"), ["deliver"]),
    (["on_unmatched"], (V0_1_1, "keeping unmatched messages"), ["drop"]),
    (["keep_finished_ms"], (V0_1_1, "records of finished messages"), [0]),
    (["keep_finished_bytes"], (V0_1_1, "records of finished messages"), []),
    (["find_by"], (V0_1_1, "finding messages by a field"), ["", "none"]),
    (["burst"], (V0_1_1, "a burst"), [0]),
    (["lane_burst"], (V0_1_1, "a burst"), [0]),
    (["dead_letter_queue"], (DEAD_LETTER_QUEUE, "a named dead letter queue"), ["", "none"]),
    (["groups"], (GROUPS, "declared groups"), ["auto"]),
    (["rules"], (VALUES, "value rules"), ["off"]),
    (["lane_by"], (FLOW_CONTROL, "lanes and limits of deliveries"), []),
    (["lane_max_messages"], (FLOW_CONTROL, "lanes and limits of deliveries"), []),
    (["max_in_flight"], (FLOW_CONTROL, "lanes and limits of deliveries"), []),
    (["rate"], (FLOW_CONTROL, "lanes and limits of deliveries"), []),
    (["lane_max_in_flight"], (FLOW_CONTROL, "lanes and limits of deliveries"), []),
    (["lane_rate"], (FLOW_CONTROL, "lanes and limits of deliveries"), []),
]

PUBLISH: Table = [
    (["parts", "require_success"], (V0_1_2, "a set that requires success"), [0]),
    (["contract"], (V0_1_2, "a contract per message"), [""]),
    (["max_delay"], (V0_1_1, "a maximum delay"), []),
    (["unique_key"], (V0_1_1, "unique keys"), [""]),
    (["parts"], (V0_1_1, "parts"), []),
    (["part"], (V0_1_1, "parts"), []),
    (["lane"], (FLOW_CONTROL, "lanes"), [""]),
    (["priority"], (FLOW_CONTROL, "priorities"), [4]),
    (["delay_key"], (FLOW_CONTROL, "delay keys"), [""]),
]
