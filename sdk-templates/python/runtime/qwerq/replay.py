"""Keeps a handler that replays a stream without a group from losing events.

The broker cannot redeliver them. So a snoozed event waits in the client, and a failure ends the
subscription.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from . import opcode
from .delivery import Message
from .errors import RefusedError
from .report import warn
from .subscription import Subscription

__all__ = ["failure_of", "repeat_snoozed"]


def failure_of(messages: Sequence[Message[Any]]) -> RefusedError | None:
    """Returns the error that ends the replay, if one of an attempt's messages has failed."""
    for message in messages:
        outcome = message._outcome
        if outcome is not None and outcome.is_failure:
            error = RefusedError(
                "group-required",
                f"the handler of stream {message.queue} failed at offset {message.seq}, and has no "
                f"group to retry it: {outcome.reason}",
            )
            error.__cause__ = message._failure
            return error
    return None


async def repeat_snoozed(subscription: Subscription[Any], messages: Sequence[Message[Any]]) -> None:
    """Waits for the longest snooze among an attempt's messages, and makes them the next ones."""
    snoozed: list[Message[Any]] = []
    delay_ms = 0
    for message in messages:
        outcome = message._outcome
        if outcome is not None and outcome.opcode != opcode.ACK:
            snoozed.append(message)
            delay_ms = max(delay_ms, outcome.delay_ms or 0)
            message._outcome = message._failure = None
    if not snoozed:
        return

    await asyncio.sleep(0)  # a snooze of 0 must not block the event loop
    with suppress(TimeoutError):
        await asyncio.wait_for(subscription._over.wait(), delay_ms / 1000)
    if subscription.is_over:
        text = f"the replay has stopped while offset {snoozed[0].seq} was snoozed"
        warn(text, queue=subscription.queue)
    else:
        subscription._put_back(snoozed)
