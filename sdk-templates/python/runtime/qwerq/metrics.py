"""Hooks that collect Prometheus metrics, without any dependency."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator
from time import monotonic

from . import opcode
from .errors import QwerqError
from .failure import action_of
from .hooks import Attempt, Done, Hooks, Publishing
from .publish import Published

__all__ = ["Metrics"]

BOUNDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)

Labels = tuple[tuple[str, str], ...]

OUTCOMES = {opcode.ACK: "done", opcode.REJECT: "rejected"}


class _Histogram:
    def __init__(self) -> None:
        self.buckets = [0] * (len(BOUNDS) + 1)
        self.sum = 0.0

    def observe(self, seconds: float) -> None:
        place = next((place for place, bound in enumerate(BOUNDS) if seconds <= bound), len(BOUNDS))
        self.buckets[place] += 1
        self.sum += seconds


class Metrics(Hooks):
    """Counts and times publishes and handler calls.

    Serve `text()` from your metrics endpoint with the content type `text/plain; version=0.0.4`.
    """

    def __init__(self) -> None:
        self._published: defaultdict[Labels, int] = defaultdict(int)
        self._publish_seconds: defaultdict[Labels, _Histogram] = defaultdict(_Histogram)
        self._handled: defaultdict[Labels, int] = defaultdict(int)
        self._handle_seconds: defaultdict[Labels, _Histogram] = defaultdict(_Histogram)

    def publish(self, publishing: Publishing) -> Done | None:
        """Records the outcome and duration of a publish."""
        queue, began = ("queue", publishing.queue), monotonic()

        def done(result: Published | QwerqError) -> None:
            self._publish_seconds[(queue,)].observe(monotonic() - began)
            outcome = result.code if isinstance(result, QwerqError) else "stored"
            self._published[queue, ("outcome", outcome)] += 1

        return done

    async def handle(self, attempt: Attempt, next: Callable[[], Awaitable[None]]) -> None:
        """Records the outcome and duration of a handler call."""
        labels = (("queue", attempt.queue), ("group", attempt.group))
        began = monotonic()
        action = action_of(None)
        try:
            await next()
        except BaseException as error:
            action = action_of(error)
            raise
        finally:
            self._handle_seconds[labels].observe(monotonic() - began)
            outcome = "snoozed" if action.snooze else OUTCOMES.get(action.opcode, "retried")
            what_became = (*labels, ("outcome", outcome))
            self._handled[what_became] += len(attempt.messages)

    def text(self) -> str:
        """Returns all metrics in the Prometheus text format."""
        return "\n".join(self._lines()) + "\n"

    def _lines(self) -> Iterator[str]:
        yield from _counter(
            "qwerq_client_published_total",
            "Messages that were published, by what became of them.",
            self._published,
        )
        yield from _histogram(
            "qwerq_client_publish_seconds", "How long publishes took.", self._publish_seconds
        )
        yield from _counter(
            "qwerq_client_handled_total",
            "Messages that handlers were called with, by what became of them.",
            self._handled,
        )
        yield from _histogram(
            "qwerq_client_handle_seconds", "How long calls of handlers took.", self._handle_seconds
        )


def _labelled(name: str, labels: Labels) -> str:
    escaped = (
        value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n") for _, value in labels
    )
    return (
        name
        + "{"
        + ",".join(f'{label}="{value}"' for (label, _), value in zip(labels, escaped))
        + "}"
    )


def _counter(name: str, text: str, values: dict[Labels, int]) -> Iterator[str]:
    yield f"# HELP {name} {text}"
    yield f"# TYPE {name} counter"
    for labels, value in sorted(values.items()):
        yield f"{_labelled(name, labels)} {value}"


def _histogram(name: str, text: str, values: dict[Labels, _Histogram]) -> Iterator[str]:
    yield f"# HELP {name} {text}"
    yield f"# TYPE {name} histogram"
    for labels, histogram in sorted(values.items(), key=lambda item: item[0]):
        count = 0
        for bound, bucket in zip((*map(str, BOUNDS), "+Inf"), histogram.buckets):
            count += bucket
            yield f"{_labelled(f'{name}_bucket', (*labels, ('le', bound)))} {count}"
        yield f"{_labelled(f'{name}_sum', labels)} {histogram.sum}"
        yield f"{_labelled(f'{name}_count', labels)} {count}"
