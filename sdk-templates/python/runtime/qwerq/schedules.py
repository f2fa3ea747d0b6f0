"""Creates, lists and deletes a queue's schedules, from which the broker publishes messages."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, TypedDict

from . import opcode, wire
from .admin import Admin
from .delivery import Source
from .durations import Duration, date, milliseconds
from .errors import DecodeError, IgnoreRefusal, invalid
from .flow_control import checked_priority
from .report import warn_once
from .responder import headers_of

__all__ = ["Schedule", "ScheduleOptions", "delete_schedule", "list_schedules", "upsert_schedule"]


class ScheduleOptions(TypedDict, total=False):
    """Keyword options of `Queue.upsert_schedule`. Set exactly one of `cron` and `every`."""

    cron: str | None
    """A cron expression with five fields, or a name such as `@daily`."""
    every: Duration | None
    """An interval of at least one second."""
    tz: str | None
    """The time zone of `cron`, such as `Europe/Berlin`. Defaults to UTC."""
    missed: Literal["last", "all"] | None
    """Which missed runs are published later. Defaults to `last`."""
    jitter: Duration | None
    """The upper bound of a fixed delay, which spreads out schedules that have the same times."""
    headers: Mapping[str, str] | None
    """The headers of each message."""
    ordering_key: str | None
    """The ordering key of each message. Defaults to the schedule's name; empty means no key."""
    lane: str | None
    """The lane of each message."""
    priority: int | None
    """The priority of each message, from 0 to 9. Defaults to 4."""
    ttl: Duration | None
    """How long after its scheduled time a message expires. Defaults to the queue's setting."""


@dataclass(frozen=True)
class Schedule[T]:
    """A schedule that publishes messages of type `T`."""

    name: str
    body: T
    """The message that each run publishes."""
    cron: str | None
    """The cron expression, or None for an interval."""
    every: float | None
    """The interval in seconds, or None for a cron expression."""
    tz: str
    paused: bool
    next_run: datetime | None
    """The time of the next run in UTC, or None while the schedule is paused."""
    last_run: datetime | None
    """The scheduled time of the latest run in UTC, or None before the first."""
    from_code: bool
    """Whether a client has upserted the schedule, so that `apply --prune` keeps it."""
    missed: Literal["last", "all"] = "last"
    """Which missed runs are published later."""
    jitter: float | None = None
    """The upper bound in seconds of the delay that is added to every run, if any."""
    headers: Mapping[str, str] = field(default_factory=dict[str, str], hash=False)
    """The headers of each message."""
    ordering_key: str | None = None
    """The ordering key of each message, or None if it is the schedule's name."""
    lane: str | None = None
    """The lane of each message, if any."""
    priority: int | None = None
    """The priority of each message, or None for the default."""
    ttl: float | None = None
    """The seconds after which a message expires, or None for the queue's setting. 0 means never."""

    def options(self) -> ScheduleOptions:
        """Returns the arguments of `upsert_schedule` that define this schedule.

        Change some of them and upsert the result to keep the others.
        """
        return ScheduleOptions(
            cron=self.cron,
            every=self.every,
            tz=self.tz,
            missed=self.missed,
            jitter=self.jitter,
            headers=dict(self.headers),
            ordering_key=self.ordering_key,
            lane=self.lane,
            priority=self.priority,
            ttl=self.ttl,
        )


async def upsert_schedule[T](
    admin: Admin,
    queue: str,
    name: str,
    body: T,
    payload: bytes,
    options: ScheduleOptions,
    contract: tuple[bytes, bytes],
) -> Schedule[T]:
    """Implements `Queue.upsert_schedule`.

    `payload` is the encoded `body`, and `contract` has the fingerprint and descriptors of its type.
    """
    fingerprint, descriptors = contract
    if unknown := options.keys() - ScheduleOptions.__annotations__.keys():
        raise TypeError(f"unknown schedule option: {', '.join(sorted(unknown))}")
    if (options.get("cron") is None) == (options.get("every") is None):
        raise invalid("a schedule needs exactly one of `cron` and `every`")

    priority = options.get("priority")
    request = wire.ScheduleSet(
        queue=queue,
        name=name,
        cron=options.get("cron"),
        every_ms=_optional_ms(options.get("every")),
        tz=options.get("tz"),
        missed=options.get("missed"),
        payload=payload,
        headers=headers_of(options.get("headers")),
        replaces_headers=True,
        ordering_key=options.get("ordering_key"),
        lane=options.get("lane"),
        priority=None if priority is None else checked_priority(priority),
        ttl_ms=_optional_ms(options.get("ttl")),
        jitter_ms=_optional_ms(options.get("jitter")),
        from_code=True,
        contract=fingerprint,
        descriptors=descriptors,
    )

    # The reply omits the message.
    sent = wire.PublishItem(
        headers=request.headers,
        ordering_key=name if request.ordering_key is None else request.ordering_key,
        lane=request.lane or "",
        priority=request.priority,
        ttl_ms=request.ttl_ms,
    )

    return _schedule(await _ask(admin, opcode.SCHEDULE_CREATE, request), sent, body)


async def list_schedules(admin: Admin, source: Source, contract: bytes) -> list[Schedule[Any]]:
    """Implements `Queue.schedules`. The broker's list has no bodies, so each is fetched."""
    schedules: list[Schedule[Any]] = []
    for name in await _names(admin, source.queue):
        with IgnoreRefusal("schedule-not-found"):
            request = wire.ScheduleName(source.queue, name, contract)
            info = await _ask(admin, opcode.SCHEDULE_INFO, request)
            message = info.message or wire.PublishItem()
            schedules.append(_schedule(info, message, _body(name, message, source)))
    return schedules


async def delete_schedule(admin: Admin, queue: str, name: str) -> bool:
    """Implements `Queue.delete_schedule`."""
    with IgnoreRefusal("schedule-not-found"):
        request = wire.ScheduleName(queue, name)
        await admin.ask(opcode.SCHEDULE_DELETE, request, opcode.DONE, wire.Done)
        return True
    return False


async def _names(admin: Admin, queue: str) -> list[str]:
    names: list[str] = []
    after = ""
    while True:
        page = await admin.ask(
            opcode.SCHEDULE_LIST,
            wire.ScheduleList(queue, after),
            opcode.SCHEDULE_LIST_RESPONSE,
            wire.ScheduleListResponse,
            repeats=True,
        )
        names.extend(info.name for info in page.schedules)
        if not page.next:
            return names
        after = page.next


async def _ask(admin: Admin, code: int, request: object) -> wire.ScheduleInfo:
    info = await admin.ask(
        code,
        request,
        opcode.SCHEDULE_INFO_RESPONSE,
        wire.ScheduleInfo,
        repeats=True,
    )
    if info.contract_warning:
        warn_once(info.contract_warning, queue=info.queue)
    return info


def _body(name: str, message: wire.PublishItem, source: Source) -> Any:
    try:
        return source.decode(message.payload)
    except Exception as error:
        what = f"the body of schedule {name} (queue {source.queue})"
        raise DecodeError(what, source.message_type, error) from error


def _schedule[T](info: wire.ScheduleInfo, message: wire.PublishItem, body: T) -> Schedule[T]:
    last = None if info.last_run is None else info.last_run.scheduled_for
    return Schedule(
        name=info.name,
        body=body,
        cron=info.cron or None,
        every=info.every_ms / 1000 or None,
        tz=info.tz,
        paused=info.paused,
        next_run=date(info.next[0].at_ms) if info.next else None,
        last_run=None if last is None else date(last.at_ms),
        from_code=info.from_code,
        missed="all" if info.missed == "all" else "last",
        jitter=info.jitter_ms / 1000 or None,
        headers={header.name: header.value for header in message.headers},
        ordering_key=None if message.ordering_key == info.name else message.ordering_key,
        lane=message.lane or None,
        priority=message.priority,
        ttl=None if message.ttl_ms is None else message.ttl_ms / 1000,
    )


def _optional_ms(duration: Duration | None) -> int | None:
    return None if duration is None else milliseconds(duration)
