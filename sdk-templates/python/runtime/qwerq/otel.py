"""OpenTelemetry tracing and metrics.

Only this module requires the opentelemetry-api package. It records nothing unless an SDK is
configured.
"""

from collections.abc import Awaitable, Callable, Generator, Mapping
from contextlib import contextmanager
from importlib import import_module
from time import monotonic
from typing import Any

from .errors import APPLICATION_ERROR, DecodeError, QwerqError
from .failure import Snooze, verdict_of, wire_error
from .hooks import Attempt, Done, Hooks, Publishing
from .publish import Published
from .trace_context import extract, inject, propagators
from .version import VERSION

__all__ = ["OpenTelemetry"]


SYSTEM = "qwerq"

BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0)
"""The bounds in seconds that the semantic conventions for messaging advise."""


class OpenTelemetry(Hooks):
    """Hooks that record a span and metrics for each publish and handler call.

    A handler's span joins the publisher's trace, and a responder's span joins the caller's. An
    application error, such as `not-found`, does not mark the responder's span as failed.

    Example::

        from qwerq.otel import OpenTelemetry

        client = await qwerq.connect("localhost:9876", hooks=[OpenTelemetry()])
    """

    def __init__(self, *, tracer_provider: Any = None, meter_provider: Any = None) -> None:
        """Creates the hooks. Both providers default to the global ones."""
        self._trace = import_module("opentelemetry.trace")
        self._context = import_module("opentelemetry.context")
        propagators()  # raises now if `OTEL_PROPAGATORS` is invalid
        metrics = import_module("opentelemetry.metrics")
        self._tracer = self._trace.get_tracer("qwerq", VERSION, tracer_provider)
        meter = metrics.get_meter("qwerq", VERSION, meter_provider)
        self._publish_seconds = _histogram(
            meter, "messaging.client.operation.duration", "How long publishes took."
        )
        self._handle_seconds = _histogram(
            meter, "messaging.process.duration", "How long calls of handlers took."
        )
        self._sent = meter.create_counter(
            "messaging.client.sent.messages", "{message}", "Messages that were published."
        )
        self._consumed = meter.create_counter(
            "messaging.client.consumed.messages",
            "{message}",
            "Messages that handlers were called with.",
        )

    def publish(self, publishing: Publishing) -> Done | None:
        """Starts a producer span and injects its context into the message's headers."""
        attributes = _attributes(publishing.queue, "send")
        span = self._tracer.start_span(
            f"send {publishing.queue}", kind=self._trace.SpanKind.PRODUCER, attributes=attributes
        )
        inject(publishing.headers, self._trace.set_span_in_context(span))
        began = monotonic()

        def done(result: Published | QwerqError) -> None:
            if isinstance(result, Published):
                span.set_attribute("messaging.message.id", result.id.hex())
            measured = {
                **attributes,
                **self._failed(span, result if isinstance(result, QwerqError) else None),
            }
            span.end()
            self._publish_seconds.record(monotonic() - began, measured)
            self._sent.add(1, measured)

        return done

    async def handle(self, attempt: Attempt, next: Callable[[], Awaitable[None]]) -> None:
        """Runs the handler in a consumer span. A batch's span links to each publisher's span."""
        attributes = {
            **_attributes(attempt.queue, "process"),
            "messaging.consumer.group.name": attempt.group,
        }
        contexts = [extract(dict(message.headers)) for message in attempt.messages]
        about: dict[str, Any] = {}
        parent: Any = None
        links: list[Any] = []
        if len(attempt.messages) == 1:
            message, parent = attempt.messages[0], contexts[0]
            about = {"messaging.message.id": message.id.hex(), "qwerq.attempt": message.attempt}
        else:
            about = {"messaging.batch.message_count": len(attempt.messages)}
            spans = [
                self._trace.get_current_span(context).get_span_context() for context in contexts
            ]
            links = [self._trace.Link(span) for span in spans if span.is_valid]
        began = monotonic()
        measured = attributes
        with (
            self._attached(parent),
            self._tracer.start_as_current_span(
                f"process {attempt.queue}",
                kind=self._trace.SpanKind.CONSUMER,
                attributes={**attributes, **about},
                links=links,
                record_exception=False,
                set_status_on_exception=False,
            ) as span,
        ):
            try:
                await next()
            except BaseException as error:
                if not isinstance(verdict_of(error), Snooze):
                    span.record_exception(error)
                    measured = {**attributes, **self._failed(span, error)}
                raise
            finally:
                self._handle_seconds.record(monotonic() - began, measured)
                self._consumed.add(len(attempt.messages), measured)

    async def around_call[T](
        self, queue: str, headers: dict[str, str], next: Callable[[], Awaitable[T]]
    ) -> T:
        """Runs the call in a client span, and injects its context into the request's headers."""
        with self._span(f"call {queue}", self._trace.SpanKind.CLIENT, _attributes(queue, "send")):
            inject(headers, None)
            return await next()

    async def around_serve[T](
        self, queue: str, headers: Mapping[str, str], next: Callable[[], Awaitable[T]]
    ) -> T:
        """Runs the responder's handler in a server span of the caller's trace."""
        attributes = _attributes(queue, "process")
        with (
            self._attached(extract(dict(headers))),
            self._span(f"serve {queue}", self._trace.SpanKind.SERVER, attributes),
        ):
            return await next()

    @contextmanager
    def _span(self, name: str, kind: Any, attributes: dict[str, str]) -> Generator[None]:
        with self._tracer.start_as_current_span(
            name,
            kind=kind,
            attributes=attributes,
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except BaseException as error:
                if kind == self._trace.SpanKind.SERVER and (code := _answer_code(error)):
                    span.set_attribute("qwerq.error.code", code)
                    raise
                if isinstance(error, Exception):
                    span.record_exception(error)
                self._failed(span, error)
                raise

    @contextmanager
    def _attached(self, context: Any) -> Generator[None]:
        """Makes the publisher's context the current one, with its baggage."""
        token = self._context.attach(self._context.get_current() if context is None else context)
        try:
            yield
        finally:
            self._context.detach(token)

    def _failed(self, span: Any, error: BaseException | None) -> dict[str, str]:
        if error is None:
            return {}
        kind = error.code if isinstance(error, QwerqError) else type(error).__qualname__
        span.set_attribute("error.type", kind)
        span.set_status(self._trace.Status(self._trace.StatusCode.ERROR, str(error)))
        return {"error.type": kind}


def _answer_code(error: BaseException) -> str | None:
    """Returns the code of a handler's error that rejects the request, or None for a fault.

    The broker's metrics count such an answer as an `application-error`.
    """
    answer = wire_error(error)
    # A rejection that names a queue is the failure of the handler's own request, and so is a reply
    # that it cannot decode.
    is_rejection = (
        answer.code // 1000 == 1
        and "queue" not in answer.details
        and answer.name != "message-too-large"
        and not isinstance(error, DecodeError)
    )
    return answer.name if answer.code == APPLICATION_ERROR or is_rejection else None


def _histogram(meter: Any, name: str, description: str) -> Any:
    try:
        return meter.create_histogram(
            name, "s", description, explicit_bucket_boundaries_advisory=BUCKETS
        )
    except TypeError:  # older versions of opentelemetry-api take no advice
        return meter.create_histogram(name, "s", description)


def _attributes(queue: str, operation: str) -> dict[str, str]:
    return {
        "messaging.system": SYSTEM,
        "messaging.destination.name": queue,
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
    }
