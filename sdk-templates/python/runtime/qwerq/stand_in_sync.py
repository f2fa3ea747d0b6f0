"""The blocking form of the fake broker."""

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from types import TracebackType
from typing import Any

from .django_connections import SharedConnections, shared_connections
from .event_loop import result_of
from .hooks import Hooks
from .settlement import Outcome
from .stand_in import StandIn, current_stand_in, make_current
from .stand_in_drain import DRAIN_LIMIT
from .stand_in_messages import Sent
from .stand_in_outbox import OutboxRows
from .stand_in_state import real_monotonic
from .sync import SyncClient
from .worker import Worker

__all__ = ["SyncStandIn"]


class SyncStandIn:
    """The blocking version of `StandIn`, for tests without an event loop, such as Django's.

    Example::

        with testing.SyncStandIn() as broker:
            broker.client.queue("emails").publish(b"hello")
            assert broker.published[0].payload == b"hello"
    """

    client: SyncClient

    def __init__(
        self,
        services: Mapping[str, Callable[[bytes], Any]] | None = None,
        *,
        hooks: Sequence[Hooks] = (),
        config: str | os.PathLike[str] | None = None,
        inline_pools: bool | None = None,
    ) -> None:
        """Creates the fake broker; see `StandIn`."""
        self._broker = StandIn(services, hooks=hooks, config=config, inline_pools=inline_pools)
        self.published = self._broker.published
        """The published messages, in order."""

    def __enter__(self) -> SyncStandIn:
        with ExitStack() as stack:
            self._loop = stack.enter_context(_background_loop())
            self.run(self._broker.__aenter__())
            stack.callback(lambda: self.run(self._broker.__aexit__(None, None, None)))
            self.client = SyncClient(self._broker.client)

            connections = SharedConnections.of_this_thread()

            # Each call passes this thread's context on to the event loop.
            stack.callback(make_current, current_stand_in.get(), shared_connections.get())
            make_current(self._broker, connections)
            self._cleanup = stack.pop_all()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._cleanup.close()

    def run[T](self, awaitable: Awaitable[T]) -> T:
        """Awaits something in the broker's event loop, such as `testing.handle(bill, order)`."""
        return result_of(self._loop, lambda: awaitable)

    def _call[**P, T](self, function: Callable[P, T], *arguments: P.args, **named: P.kwargs) -> T:
        async def call() -> T:
            return function(*arguments, **named)

        return self.run(call())

    @property
    def delayed(self) -> list[Sent]:
        """See `StandIn.delayed`."""
        return self._call(lambda: self._broker.delayed)

    def drain(self, *workers: Worker, limit: int = DRAIN_LIMIT) -> None:
        """See `StandIn.drain`."""
        self.run(self._broker.drain(*workers, limit=limit))

    @contextmanager
    def serving(self, *workers: Worker) -> Generator[None]:
        """See `StandIn.serving`."""
        block = self._broker.serving(*workers)
        self.run(block.__aenter__())
        try:
            yield
        finally:
            self.run(block.__aexit__(None, None, None))

    def make_due(self, queue: str) -> int:
        """See `StandIn.make_due`."""
        return self._call(self._broker.make_due, queue)

    @contextmanager
    def transaction(self) -> Generator[Callable[[str, str], int]]:
        """Like `StandIn.transaction`, for the outbox of the generated module `sync`."""
        rows = OutboxRows()
        try:
            yield rows.insert
        finally:
            publishes = rows.end()
        self._call(self._broker._relay, publishes)

    def deliver(self, queue: str, message: Any, **about: Any) -> Outcome:
        """See `StandIn.deliver`."""
        return self.run(self._broker.deliver(queue, message, **about))

    def refuse(self, queue: str, code: str, message: str) -> None:
        """See `StandIn.refuse`."""
        self._call(self._broker.refuse, queue, code, message)

    def allow(self, queue: str) -> None:
        """See `StandIn.allow`."""
        self._call(self._broker.allow, queue)

    def progress(self, sent: Sent, percent: int, text: str = "") -> None:
        """See `StandIn.progress`."""
        self._call(self._broker.progress, sent, percent, text)

    def ack(self, sent: Sent, result: Any = None) -> None:
        """See `StandIn.ack`."""
        self._call(self._broker.ack, sent, result)

    def reject(self, sent: Sent, reason: str) -> None:
        """See `StandIn.reject`."""
        self._call(self._broker.reject, sent, reason)


@contextmanager
def _background_loop() -> Generator[asyncio.AbstractEventLoop]:
    """Runs an event loop in another thread."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=_run_loop, args=[loop], name="qwerq stand-in", daemon=True)
    thread.start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    """Runs the loop with timers that keep working while the test has frozen the clock.

    This frame matters too. freezegun returns the real time to callers within five frames of the
    `threading` module, so without it the client would see two clocks, and time out at once.
    """
    vars(loop)["time"] = real_monotonic
    loop.run_forever()
