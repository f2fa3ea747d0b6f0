"""Decides which messages form a batch, and when it stops waiting for more."""

import asyncio
from collections import deque
from collections.abc import Sequence
from itertools import islice
from typing import Any

lazy from .delivery import Message
lazy from .subscription import Subscription

__all__ = ["Batching", "still_in_order"]

ALONE_FROM_ATTEMPT = 3
"""An earlier last attempt stays in its batch, or `max_deliveries = 1` would end all batching."""


class Batching:
    """The limits of a batch handler, and the batch that it is filling."""

    def __init__(self, size: int, wait: float, key_runs: bool = False) -> None:
        self.size = size
        self.wait = wait
        self.key_runs = key_runs
        # One batch is filled at a time.
        self.filling = asyncio.Lock()
        self.messages: list[Message[Any]] = []
        self._seqs: set[int] = set()
        # Whether the broker's backlog waits for messages that no handler has yet.
        self.is_blocked = False

    def is_ready(self, waiting: deque[Message[Any]]) -> bool:
        """Whether the buffered messages make a batch that need not wait for more."""
        return len(waiting) >= self.size or self.is_blocked or any(map(_runs_alone, waiting))

    def fill(self, subscription: Subscription[Any]) -> bool:
        """Adds buffered messages to the batch. Returns whether it need not wait for more."""
        messages = self.messages
        while len(messages) < self.size and not (messages and _runs_alone(messages[0])):
            waiting = subscription._upcoming()
            if messages and waiting and not self._has_room(waiting):
                break
            if not waiting or (message := subscription.take()) is None:
                return self.is_blocked
            self.add(message)
        return True

    def add(self, message: Message[Any]) -> None:
        """Adds a message to the batch, or releases it if its run has begun in an earlier one."""
        if message._follows is not None and message._follows not in self._seqs:
            message.release()
            return
        self.messages.append(message)
        if self.key_runs:
            self._seqs.add(message.seq)

    def finish(self, subscription: Subscription[Any]) -> list[Message[Any]]:
        """Returns the messages of the batch, and begins the next one."""
        messages, self.messages = self.messages, []
        self._seqs.clear()
        if not subscription._upcoming():
            self.is_blocked = False
        return messages

    def _has_room(self, waiting: deque[Message[Any]]) -> bool:
        """Whether the first waiting message may join the batch, together with its run."""
        last = waiting[0]
        if _runs_alone(last):
            return False
        if not self.key_runs or last._follows is not None:
            return True

        room = self.size - len(self.messages)
        for count, message in enumerate(islice(waiting, 1, None), start=2):
            if message._follows != last.seq:
                break
            if count > room:
                return False
            last = message
        return True


def _runs_alone(message: Message[Any]) -> bool:
    """Whether this is a last attempt that no bad message may spoil by sharing its batch."""
    return message.is_last_attempt and message.attempt >= ALONE_FROM_ATTEMPT


def still_in_order(messages: Sequence[Message[Any]]) -> list[Message[Any]]:
    """Returns the messages of a batch, and releases those whose run has lost an earlier one."""
    kept: list[Message[Any]] = []
    seqs: set[int] = set()
    for message in messages:
        if message._follows is None or message._follows in seqs:
            kept.append(message)
            seqs.add(message.seq)
        else:
            message.release()
    return kept
