"""Routers, which group the job queues of one protobuf service and control them together.

`router_handlers` is the worker's side.
"""

import asyncio
from collections.abc import Awaitable, Iterable, Mapping
from dataclasses import dataclass
from typing import Generic, TypeVar

from .client import Client
from .contract import AnyContract
from .controls import QueueCounts, inspect_queue
from .durations import Duration
from .sync import SyncClient
from .type_parameters import Group
from .unawaited import watched

__all__ = ["Router", "RouterContract", "RouterCounts", "SyncRouter"]

H = TypeVar("H")


@dataclass(frozen=True)
class RouterCounts(QueueCounts):
    """The totals of a router. `paused` is True if all of its queues are paused."""

    jobs: Mapping[str, QueueCounts]
    """The counts of each job type, by queue name."""


class RouterContract(Generic[H, Group]):  # noqa: UP046
    """The job types or methods of a service, whose handlers have the base class `H`.

    `qwer-q gen` generates one per router and service. Pass it to `Worker.implement`.
    """

    def __init__(self, jobs: Mapping[str, AnyContract]) -> None:
        """`jobs` maps the name of each handler method to its queue's contract."""
        self._jobs = jobs
        self.queues = tuple(job.queue for job in jobs.values())
        """The names of the queues."""


class Router(RouterContract[H, Group]):
    """A connected router, whose generated subclass has a typed queue for each job type."""

    def __init__(self, client: Client, contract: RouterContract[H, Group]) -> None:
        """Internal; called by generated code."""
        super().__init__(contract._jobs)
        self._client = client

    @watched
    async def pause(
        self,
        *,
        group: Group | None = None,
        lane: str | None = None,
        duration: Duration | None = None,
    ) -> None:
        """Pauses every queue; see `Queue.pause`.

        This is not atomic: it tries all queues, and then raises the first error.
        """
        await _try_all(
            self._client.queue(name).pause(group=group, lane=lane, duration=duration)
            for name in self.queues
        )

    @watched
    async def resume(self, *, group: Group | None = None, lane: str | None = None) -> None:
        """Resumes every queue. Like `pause`, it is not atomic."""
        await _try_all(
            self._client.queue(name).resume(group=group, lane=lane) for name in self.queues
        )

    @watched
    async def counts(self) -> RouterCounts:
        """Counts the jobs by state, in total and for each queue."""
        found = await _try_all(inspect_queue(self._client.admin, name) for name in self.queues)
        jobs = [counts for counts, _ in found]
        # Several job types may share a dead letter queue.
        dead = {dead_letter_queue: counts.dead for counts, dead_letter_queue in found}

        return RouterCounts(
            ready=sum(job.ready for job in jobs),
            delayed=sum(job.delayed for job in jobs),
            in_flight=sum(job.in_flight for job in jobs),
            backing_off=sum(job.backing_off for job in jobs),
            dead=sum(dead.values()),
            paused=all(job.paused for job in jobs),
            jobs=dict(zip(self.queues, jobs)),
        )


class SyncRouter(RouterContract[H, Group]):
    """The blocking version of `Router`."""

    def __init__(self, client: SyncClient, contract: RouterContract[H, Group]) -> None:
        """Internal; called by generated code."""
        super().__init__(contract._jobs)
        self._client = client

    def pause(
        self,
        *,
        group: Group | None = None,
        lane: str | None = None,
        duration: Duration | None = None,
    ) -> None:
        """Pauses every queue; see `Router.pause`."""
        self._client.run(
            lambda client: Router(client, self).pause(group=group, lane=lane, duration=duration)
        )

    def resume(self, *, group: Group | None = None, lane: str | None = None) -> None:
        """Resumes every queue; see `Router.resume`."""
        self._client.run(lambda client: Router(client, self).resume(group=group, lane=lane))

    def counts(self) -> RouterCounts:
        """Counts the jobs by state, in total and for each queue."""
        return self._client.run(lambda client: Router(client, self).counts())


async def _try_all[T](requests: Iterable[Awaitable[T]]) -> list[T]:
    """Runs requests concurrently, and raises the first error once all have finished."""
    tasks = [asyncio.ensure_future(request) for request in requests]
    await asyncio.gather(*tasks, return_exceptions=True)
    return [task.result() for task in tasks]
