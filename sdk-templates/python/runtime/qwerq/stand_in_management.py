"""The pauses, counts and schedules of the fake broker."""

from collections.abc import Callable

from . import opcode, wire
from .codec import decode
from .errors import RefusedError
from .stand_in_messages import Messages

__all__ = ["Management"]

Reply = tuple[int, object]


class Management:
    """Answers management requests. Schedules are stored, but never run."""

    def __init__(self, messages: Messages) -> None:
        self._messages = messages
        self._schedules: dict[tuple[str, str], wire.ScheduleInfo] = {}
        self.handlers: dict[int, Callable[[bytes], Reply]] = {
            opcode.CONTROL: self._control,
            opcode.CONTROLS_GET: self._controls,
            opcode.QUEUE_INFO: self._queue_info,
            opcode.SCHEDULE_CREATE: self._upsert_schedule,
            opcode.SCHEDULE_INFO: self._schedule_info,
            opcode.SCHEDULE_LIST: self._list_schedules,
            opcode.SCHEDULE_DELETE: self._delete_schedule,
        }
        """The handler of each opcode. It returns the reply or raises `RefusedError`."""

    def _control(self, payload: bytes) -> Reply:
        control = decode(wire.Control, payload)
        target = (control.queue, control.group, control.lane)
        if control.pause is not None:
            self._messages.pauses.add(target)
        elif control.resume:
            self._messages.pauses.discard(target)
        else:
            raise RefusedError("unsupported", "the stand-in broker cannot change options")
        return opcode.CONTROLLED, wire.Controlled()

    def _controls(self, payload: bytes) -> Reply:
        queue = decode(wire.QueueName, payload).name
        is_paused = (queue, "", None) in self._messages.pauses
        return opcode.CONTROLS, wire.Controls(queue, wire.Pause() if is_paused else None)

    def _queue_info(self, payload: bytes) -> Reply:
        queue = decode(wire.QueueName, payload).name
        return opcode.QUEUE_INFO_RESPONSE, self._messages.info(queue)

    def _upsert_schedule(self, payload: bytes) -> Reply:
        request = decode(wire.ScheduleSet, payload)
        schedule = self._schedules[request.queue, request.name] = wire.ScheduleInfo(
            queue=request.queue,
            name=request.name,
            cron=request.cron or "",
            every_ms=request.every_ms or 0,
            tz=request.tz or "UTC",
            missed=request.missed or "last",
            jitter_ms=request.jitter_ms or 0,
            message=wire.PublishItem(
                payload=request.payload or b"",
                headers=request.headers,
                ordering_key=request.name if request.ordering_key is None else request.ordering_key,
                lane=request.lane or "",
                priority=request.priority,
                ttl_ms=request.ttl_ms,
            ),
            from_code=request.from_code,
        )
        return opcode.SCHEDULE_INFO_RESPONSE, schedule

    def _schedule_info(self, payload: bytes) -> Reply:
        return opcode.SCHEDULE_INFO_RESPONSE, self._schedules[self._schedule_key(payload)]

    def _list_schedules(self, payload: bytes) -> Reply:
        queue = decode(wire.ScheduleList, payload).queue
        keys = sorted(key for key in self._schedules if queue in ("", key[0]))
        schedules = [self._schedules[key] for key in keys]
        return opcode.SCHEDULE_LIST_RESPONSE, wire.ScheduleListResponse(schedules)

    def _delete_schedule(self, payload: bytes) -> Reply:
        del self._schedules[self._schedule_key(payload)]
        return opcode.DONE, wire.Done()

    def _schedule_key(self, payload: bytes) -> tuple[str, str]:
        request = decode(wire.ScheduleName, payload)
        if (request.queue, request.name) not in self._schedules:
            text = f"queue {request.queue} has no schedule {request.name}"
            raise RefusedError("schedule-not-found", text)
        return request.queue, request.name
