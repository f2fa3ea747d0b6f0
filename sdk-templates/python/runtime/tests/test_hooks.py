"""Hooks around publishes and handlers, and those that come with the package."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
import support

import qwerq
from qwerq import testing
from qwerq.hooks import Done
from qwerq.logging import Logging
from qwerq.metrics import Metrics

Run = Callable[[Coroutine[Any, Any, Any]], Any]


class Marked(qwerq.Hooks):
    """Writes down when it is called."""

    def __init__(self, name: str, events: list[str]) -> None:
        self.name = name
        self.events = events

    def publish(self, publishing: qwerq.Publishing) -> Done:
        self.events.append(f"before {self.name}")
        publishing.headers.update({"by": self.name, self.name: publishing.queue})

        def done(result: qwerq.Published | qwerq.QwerqError) -> None:
            self.events.append(
                f"after {self.name}: "
                f"{result.code if isinstance(result, qwerq.QwerqError) else 'stored'}"
            )
            raise RuntimeError("what happens afterwards changes nothing")

        return done

    async def handle(self, attempt: qwerq.Attempt, next: Callable[[], Awaitable[None]]) -> None:
        self.events.append(f"before {self.name}")
        try:
            await next()
        finally:
            self.events.append(f"after {self.name}")


def test_the_first_hook_is_the_outermost(run: Run) -> None:
    events: list[str] = []
    hooks = [Marked("a", events), Marked("b", events)]

    async def handler(message: qwerq.Message[bytes]) -> None:
        events.append("work")

    async def main() -> None:
        async with testing.StandIn(hooks=hooks) as broker:
            await broker.client.queue("notes").publish(b"x", headers={"by": "the program"})
            assert dict(broker.published[0].headers) == {
                "a": "notes",
                "b": "notes",
                "by": "the program",
            }
            assert events == ["before a", "before b", "after b: stored", "after a: stored"]
            events.clear()
            broker.refuse("full", "queue-full", "no room")
            with pytest.raises(qwerq.RefusedError):
                await broker.client.queue("full").publish(b"x")
            assert events == ["before a", "before b", "after b: queue-full", "after a: queue-full"]
            events.clear()
            handling = broker.client.queue("notes").handle(handler)
            assert (await broker.deliver("notes", b"x")).acked
            await handling.stop()
            assert events == ["before a", "before b", "work", "after b", "after a"]

    run(main())


def test_a_hook_decides_what_becomes_of_an_attempt(run: Run) -> None:
    class Deciding(qwerq.Hooks):
        async def handle(self, attempt: qwerq.Attempt, next: Callable[[], Awaitable[None]]) -> None:
            if attempt.messages[0].attempt > 1:
                return  # it was seen before
            try:
                await next()
            except ValueError as error:
                raise qwerq.Reject("nonsense") from error

    def handler(_: qwerq.Message[bytes]) -> None:
        raise ValueError("x")

    async def main() -> None:
        assert await testing.handle(handler, b"x", hooks=[Deciding()]) == testing.Outcome(
            "rejected", "nonsense: x"
        )
        assert await testing.handle(
            handler, b"x", hooks=[Deciding()], attempt=2
        ) == testing.Outcome("acked")

    run(main())


def test_a_hook_that_raises_before_keeps_the_message_back(run: Run) -> None:
    class Refusing(qwerq.Hooks):
        def publish(self, publishing: qwerq.Publishing) -> None:
            raise PermissionError(publishing.queue)

    events: list[str] = []

    async def main() -> None:
        async with testing.StandIn(hooks=[Marked("a", events), Refusing()]) as broker:
            with pytest.raises(PermissionError):
                await broker.client.queue("notes").publish(b"x")
            assert broker.published == []
            assert events == ["before a", "after a: invalid-argument"]

    run(main())


def test_metrics_count_by_what_became_of_it(run: Run) -> None:
    metrics = Metrics()

    async def handler(message: qwerq.Message[bytes]) -> None:
        if message.body == b"bad":
            raise qwerq.Reject("bad")
        if message.body == b"busy":
            raise TimeoutError

    async def main() -> None:
        async with testing.StandIn(hooks=[metrics]) as broker:
            broker.refuse("full", "queue-full", "no room")
            await broker.client.queue('a"b').publish_all([b"1", b"2"])
            with pytest.raises(qwerq.BatchError):
                await broker.client.queue("full").publish_all([b"1"])
            handling = broker.client.queue("notes").handle(handler)
            for body in (b"good", b"bad", b"busy"):
                await broker.deliver("notes", body)
            await handling.stop()

    run(main())
    lines = metrics.text().splitlines()
    for line in [
        'qwerq_client_published_total{queue="a\\"b",outcome="stored"} 2',
        'qwerq_client_published_total{queue="full",outcome="queue-full"} 1',
        'qwerq_client_publish_seconds_count{queue="full"} 1',
        'qwerq_client_handled_total{queue="notes",group="default",outcome="done"} 1',
        'qwerq_client_handled_total{queue="notes",group="default",outcome="rejected"} 1',
        'qwerq_client_handled_total{queue="notes",group="default",outcome="retried"} 1',
        'qwerq_client_handle_seconds_bucket{queue="notes",group="default",le="+Inf"} 3',
    ]:
        assert line in lines


def test_the_log_has_a_line_for_each_publish_and_each_attempt(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    def handler(message: qwerq.Message[bytes]) -> None:
        if message.body == b"bad":
            raise ValueError("cannot")

    async def main() -> None:
        async with testing.StandIn(hooks=[Logging()]) as broker:
            broker.refuse("full", "queue-full", "no room")
            await broker.client.queue("notes").publish(b"x")
            with pytest.raises(qwerq.BatchError):
                await broker.client.queue("full").publish_all([b"x"])
            handling = broker.client.queue("notes").handle(handler)
            await broker.deliver("notes", b"good")
            await broker.deliver("notes", b"bad", attempt=3)
            await handling.stop()

    with caplog.at_level(logging.DEBUG, "qwerq"):
        run(main())
    said = [
        (record.levelname, record.message) for record in caplog.records if record.name == "qwerq"
    ]
    assert [level for level, _ in said] == ["DEBUG", "WARNING", "DEBUG", "WARNING"]
    assert said[1][1] == "queue full: publish failed: queue-full: no room"
    assert said[3][1].endswith("attempt 3: not handled: ValueError: cannot")
    assert vars(caplog.records[-1])["attempt"] == 3


def test_a_handler_joins_the_publishers_trace(run: Run) -> None:
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    export = pytest.importorskip("opentelemetry.sdk.trace.export")
    memory = pytest.importorskip("opentelemetry.sdk.trace.export.in_memory_span_exporter")
    from qwerq.otel import OpenTelemetry

    exporter = memory.InMemorySpanExporter()
    provider = sdk.TracerProvider()
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))
    hook = OpenTelemetry(tracer_provider=provider)

    def handler(_: qwerq.Message[bytes]) -> None:
        raise qwerq.Reject("no")

    async def main() -> None:
        async with testing.StandIn(hooks=[hook]) as broker:
            with provider.get_tracer("test").start_as_current_span("request"):
                await broker.client.queue("notes").publish(b"x")
            handling = broker.client.queue("notes").handle(handler)
            await broker.deliver("notes", b"x", headers=broker.published[0].headers)
            await handling.stop()

    run(main())
    send, request, process = exporter.get_finished_spans()
    assert [send.name, request.name, process.name] == ["send notes", "request", "process notes"]
    assert {span.context.trace_id for span in (send, request, process)} == {
        request.context.trace_id
    }
    assert process.parent.span_id == send.context.span_id
    assert process.attributes["error.type"] == "Reject"


def test_a_batch_links_to_the_spans_of_its_publishers(run: Run) -> None:
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    export = pytest.importorskip("opentelemetry.sdk.trace.export")
    memory = pytest.importorskip("opentelemetry.sdk.trace.export.in_memory_span_exporter")
    from qwerq.otel import OpenTelemetry

    exporter = memory.InMemorySpanExporter()
    provider = sdk.TracerProvider()
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))
    hook = OpenTelemetry(tracer_provider=provider)

    async def main() -> None:
        async with testing.StandIn(hooks=[hook]) as broker:
            await broker.client.queue("notes").publish_all([b"a", b"b"])
            worker = qwerq.Worker(broker.client)
            worker.batch_handler("notes")(lambda _: None)
            await broker.drain(worker)

    run(main())
    *sends, process = exporter.get_finished_spans()
    assert [link.context.span_id for link in process.links] == [
        send.context.span_id for send in sends
    ]
    assert (process.parent, process.attributes["messaging.batch.message_count"]) == (None, 2)


@pytest.mark.parametrize(
    ("error", "answer"),
    [
        (qwerq.CallError(qwerq.CallError.NOT_FOUND, "no such article"), "not-found"),
        (qwerq.CallError("invalid-argument", "which article?"), "invalid-argument"),
        (qwerq.CallError("overloaded", "later"), None),
        (qwerq.RefusedError("invalid-argument", "relayed", details={"queue": "other"}), None),
        (RuntimeError("the database is down"), None),
    ],
)
def test_only_a_fault_fails_the_span_of_a_responder(
    run: Run, error: Exception, answer: str | None
) -> None:
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    export = pytest.importorskip("opentelemetry.sdk.trace.export")
    memory = pytest.importorskip("opentelemetry.sdk.trace.export.in_memory_span_exporter")
    from qwerq.otel import OpenTelemetry

    exporter = memory.InMemorySpanExporter()
    provider = sdk.TracerProvider()
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))

    async def handler() -> None:
        raise error

    with pytest.raises(type(error)):
        run(OpenTelemetry(tracer_provider=provider).around_serve("prices", {}, handler))
    [span] = exporter.get_finished_spans()
    assert span.attributes.get("qwerq.error.code") == answer
    marks = [not span.status.is_ok, "error.type" in span.attributes, bool(span.events)]
    assert marks == [answer is None] * 3


@pytest.mark.parametrize("is_blocking", [False, True])
def test_a_call_continues_the_trace_and_runs_no_message_hooks(
    run: Run, tmp_path: Path, is_blocking: bool
) -> None:
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    export = pytest.importorskip("opentelemetry.sdk.trace.export")
    memory = pytest.importorskip("opentelemetry.sdk.trace.export.in_memory_span_exporter")
    from qwerq.otel import OpenTelemetry

    exporter = memory.InMemorySpanExporter()
    provider = sdk.TracerProvider()
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("test")
    events: list[str] = []
    hooks = [Marked("a", events), OpenTelemetry(tracer_provider=provider)]

    def answer(request: qwerq.Request[bytes]) -> bytes:
        tracer.start_span("lookup").end()
        return request.body

    async def main(address: str) -> None:
        async with qwerq.connect(address, hooks=hooks) as client:
            await client.service("prices").serve(answer).ready()
            blocking = qwerq.SyncClient(client).service("prices")
            with tracer.start_as_current_span("request"):
                if is_blocking:
                    assert await asyncio.to_thread(blocking, b"tea") == b"tea"
                else:
                    assert await client.service("prices")(b"tea") == b"tea"

    forwarded = {"call_id": "1", "payload": "tea", "headers": "$call.headers", "timeout_ms": 60_000}
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"expect": "CALL", "as": "call"},
        {"send": "CALL", "with": forwarded},
        {"expect": "CALL_RESPONSE", "as": "reply"},
        {"answer": "CALL_RESPONSE", "to": "call", "with": {"payload": "$reply.payload"}},
    ]
    with support.broker(tmp_path, steps) as address:
        run(main(address))
    spans = exporter.get_finished_spans()
    assert [span.name for span in spans] == ["lookup", "serve prices", "call prices", "request"]
    assert [one.parent.span_id for one in spans[:-1]] == [one.context.span_id for one in spans[1:]]
    assert events == []


@pytest.mark.parametrize(
    "full", [{f"h{number}": "1" for number in range(64)}, {"id": "é" * (16 * 1024 - 1)}]
)
def test_a_call_with_full_headers_gets_none_from_hooks(
    run: Run, tmp_path: Path, full: dict[str, str]
) -> None:
    class Traced(qwerq.Hooks):
        async def around_call(
            self, queue: str, headers: dict[str, str], next: Callable[[], Awaitable[Any]]
        ) -> Any:
            headers["trace"] = "1"
            return await next()

    async def main(address: str) -> None:
        async with qwerq.connect(address, hooks=[Traced()]) as client:
            await client.service("prices")(b"tea", headers=full)

    sent = [{"name": name, "value": value} for name, value in full.items()]
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CALL", "with": {"headers": sent}},
        {"answer": "CALL_RESPONSE"},
    ]
    with support.broker(tmp_path, steps) as address:
        run(main(address))


def test_baggage_reaches_the_handler_and_times_have_fine_buckets(run: Run) -> None:
    baggage = pytest.importorskip("opentelemetry.baggage")
    context = pytest.importorskip("opentelemetry.context")
    reader = pytest.importorskip("opentelemetry.sdk.metrics.export").InMemoryMetricReader()
    from qwerq.otel import OpenTelemetry

    hook = OpenTelemetry(
        meter_provider=pytest.importorskip("opentelemetry.sdk.metrics").MeterProvider([reader])
    )
    tenants: list[object] = []

    async def main() -> None:
        async with testing.StandIn(hooks=[hook]) as broker:
            broker.client.queue("notes").handle(
                lambda _: tenants.append(baggage.get_baggage("tenant"))
            )
            context.attach(baggage.set_baggage("tenant", "ada"))
            await broker.client.queue("notes").publish(b"x")
            await broker.deliver("notes", b"x", headers=broker.published[0].headers)
            await broker.deliver("notes", b"x")

    run(main())
    assert tenants == ["ada", None]
    metrics = reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
    assert [
        metric.data.data_points[0].explicit_bounds[0] for metric in metrics if metric.unit == "s"
    ] == [0.005, 0.005]
