"""Performs, in the worker, the operations that a handler in a child process requests."""

import itertools
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from contextvars import copy_context
from inspect import isawaitable
from typing import Any

from . import opcode
from .client import Client
from .codec import decode
from .deadlock import waiting_for
from .delivery import Message, Source
from .process_pickle import dumps
from .process_protocol import Report
from .request import CallRequest, Request
from .unawaited import Calls
from .wire import Call

__all__ = ["Host"]

_keys = itertools.count()


class Host:
    """The worker's side of one job. `process_proxies` has the callers of its async methods."""

    def __init__(
        self, client: Client, messages: Sequence[Message[Any]], is_stopping: Callable[[], bool]
    ) -> None:
        self._client = client
        self._messages = {next(_keys): message for message in messages}
        self._is_stopping = is_stopping
        # Publish hooks see the context variables of the attempt, such as its tracing span.
        self.context = copy_context()
        # The handler's pending waits for other jobs, and its identity in `deadlock`.
        self._waits: dict[int, ExitStack] = {}
        self._call = Calls()

    def close(self) -> None:
        """Ends the waits that the job has left, for example because its child was killed."""
        while self._waits:
            self._waits.popitem()[1].close()

    def pickled_messages(self) -> bytes:
        """Returns the messages for `Job`, with their decoded bodies and without their leases."""
        return dumps(
            {
                key: vars(one) | {"_body": one.body, "_source": Source(one.queue), "_lease": None}
                for key, one in self._messages.items()
            }
        )

    def report(self, report: Report) -> None:
        """Passes on a progress report, from any thread."""
        # The message may belong to an earlier job.
        with suppress(KeyError):
            self._messages[report.key].progress(*report.progress)

    async def message(self, key: int, member: str, *arguments: Any) -> Any:
        """Reads a property or calls a method of a message. Returns None if its job has ended."""
        if key not in self._messages:
            return None
        value = getattr(self._messages[key], member)
        result = value(*arguments) if callable(value) else value
        return await result if isawaitable(result) else result

    async def publisher(self, method: str, *arguments: Any) -> Any:
        """Calls a method of the client's publisher."""
        return await getattr(self._client._publisher, method)(*arguments)

    async def request(self, fields: dict[str, Any]) -> bytes:
        """Sends a request to the broker, and returns the payload of its reply."""
        if fields["opcode"] == opcode.CALL:
            # Only a `CallRequest` is resent when a stopping broker turns it away.
            call = decode(Call, fields["payload"])
            return await self._client.admin.send(CallRequest(call, call.timeout_ms / 1000))
        return await self._client.admin.send(Request(**fields))

    async def begin_wait(self, queue: str) -> tuple[int, str]:
        """Records a wait for a job. Returns its key, and the cause of a possible deadlock."""
        key = next(_keys)
        self._waits[key] = ExitStack()
        return key, self._waits[key].enter_context(waiting_for(queue, self._call))

    async def end_wait(self, key: int) -> None:
        """Ends a wait, unless it belongs to an earlier job."""
        if (wait := self._waits.pop(key, None)) is not None:
            wait.close()

    async def state(self) -> str:
        """Returns the connection state."""
        return self._client.state

    async def is_stopping(self) -> bool:
        """Returns whether shutdown has begun."""
        return self._is_stopping()
