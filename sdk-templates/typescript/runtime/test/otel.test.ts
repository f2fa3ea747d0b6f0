// The spans of OpenTelemetry's own SDK: one trace from the publisher to what the handler publishes.

import assert from "node:assert/strict";

import * as api from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { InMemorySpanExporter, type ReadableSpan, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";

import { CallError, Hooks, connectClient } from "../src/index.js";
import { otel } from "../src/otel.js";
import { TestBroker } from "../src/testing.js";
import { Worker } from "../src/worker.js";
import { test } from "./support/patience.js";

const spans = new InMemorySpanExporter();
api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }));

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

for (const propagator of [undefined, new W3CTraceContextPropagator()]) {
  test(`a_trace_goes_on_from_publisher_to_handler_${propagator === undefined ? "without" : "with"}_a_propagator`, async (t) => {
    t.after(() => {
      spans.reset();
      api.propagation.disable();
    });
    if (propagator !== undefined) {
      api.propagation.setGlobalPropagator(propagator);
    }
    const broker = new TestBroker({ maxDeliveries: 2 });
    await using client = await connectClient("test", { dial: broker.dial, hooks: [otel(api)] });
    const worker = new Worker({ client }).handle("orders", async ({ attempt }) => {
      if (attempt === 1) {
        throw new TypeError("no invoice");
      }
      await client.publish("invoices", bytes("1"));
    });
    const running = worker.run();
    const published = await api.trace.getTracer("shop").startActiveSpan("POST /orders", async (request) => {
      const order = await client.publish("orders", bytes("1"));
      request.end();
      return order;
    });
    await broker.handled("orders", published);
    await worker.stop();
    await running;

    const all = spans.getFinishedSpans();
    const [request, sent, failed, handled, invoice] = ["POST /orders", "send orders", "process orders", "process orders", "send invoices"].map(
      (name, at) => all.filter((span) => span.name === name)[at === 3 ? 1 : 0] ?? assert.fail(name),
    ) as [ReadableSpan, ReadableSpan, ReadableSpan, ReadableSpan, ReadableSpan];
    assert.equal(new Set(all.map((span) => span.spanContext().traceId)).size, 1);
    const parents = [[sent, request], [failed, sent], [handled, sent], [invoice, handled]] as const;
    for (const [span, parent] of parents) {
      assert.equal(span.parentSpanContext?.spanId, parent.spanContext().spanId, span.name);
    }
    assert.deepEqual([sent.kind, handled.kind], [api.SpanKind.PRODUCER, api.SpanKind.CONSUMER]);
    assert.deepEqual([failed.attributes["error.type"], failed.status.message], ["TypeError", "no invoice"]);
    assert.equal(handled.attributes["qwerq.attempt"], 2);
    assert.equal(handled.attributes["messaging.message.id"], sent.attributes["messaging.message.id"]);
  });
}

test("a_call_continues_the_trace_and_runs_no_message_hooks", async (t) => {
  t.after(() => spans.reset());
  const forMessages = new Hooks({ publish: () => assert.fail("publish"), handle: () => assert.fail("handle") });
  await using client = await connectClient("test", { dial: new TestBroker().dial, hooks: [forMessages, otel(api)] });
  const tracer = api.trace.getTracer("shop");
  await client.serve("prices", (_, { headers }) => {
    tracer.startSpan("lookup").end();
    throw new TypeError(`no price for ${headers.get("tenant")}`);
  }).ready;
  await tracer.startActiveSpan("request", async (request) => {
    await assert.rejects(client.call("prices", bytes("tea"), { headers: { tenant: "acme" } }), /no price for acme/);
    request.end();
  });

  const all = spans.getFinishedSpans();
  const { INTERNAL, SERVER, CLIENT } = api.SpanKind;
  assert.deepEqual(all.map(({ name, kind, attributes }) => [name, kind, attributes["error.type"]]), [
    ["lookup", INTERNAL, undefined],
    ["serve prices", SERVER, "TypeError"],
    ["call prices", CLIENT, "internal"],
    ["request", INTERNAL, undefined],
  ]);
  all.forEach((span, at) => assert.equal(span.parentSpanContext?.spanId, all[at + 1]?.spanContext().spanId));
});

test("only_a_fault_fails_the_span_of_a_responder", async (t) => {
  t.after(() => spans.reset());
  await using client = await connectClient("test", { dial: new TestBroker().dial, hooks: [otel(api)], logger: { warn() {} } });
  const errors = [
    new CallError(CallError.NOT_FOUND, "no such article"),
    CallError.invalidArgument("which article?"),
    new CallError("overloaded", "later"),
    new CallError("invalid-argument", "relayed from the broker", { queue: "other" }),
  ];
  await client.serve("prices", ([at = 0]) => Promise.reject(errors[at])).ready;
  for (const at of errors.keys()) {
    await assert.rejects(client.call("prices", Uint8Array.of(at)));
  }

  const served = spans.getFinishedSpans().filter(({ name }) => name === "serve prices");
  const { UNSET, ERROR } = api.SpanStatusCode;
  assert.deepEqual(served.map(({ status, attributes }) => [status.code, attributes["error.type"], attributes["qwerq.error.code"]]), [
    [UNSET, undefined, "not-found"],
    [UNSET, undefined, "invalid-argument"],
    [ERROR, "overloaded", undefined],
    [ERROR, "invalid-argument", undefined],
  ]);
});

test("a_call_with_full_headers_gets_no_trace_header", async (t) => {
  t.after(() => spans.reset());
  await using client = await connectClient("test", { dial: new TestBroker().dial, hooks: [otel(api)] });
  const sizes: number[] = [];
  await client.serve("prices", (request, { headers }) => {
    sizes.push(headers.size);
    return request;
  }).ready;
  for (const length of [63, 64]) {
    const headers = Object.fromEntries(Array.from({ length }, (_, at) => [`h${at}`, "1"]));
    await client.call("prices", bytes("tea"), { headers });
  }
  // With the 66 bytes of `traceparent`, the first call has exactly 32 KiB of headers.
  for (const length of [16_350, 16_351]) {
    await client.call("prices", bytes("tea"), { headers: { id: "é".repeat(length) } });
  }
  assert.deepEqual(sizes, [64, 64, 2, 1]);
});

test("a_batch_links_to_all_of_its_publishers", async (t) => {
  t.after(() => spans.reset());
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial, hooks: [otel(api)] });
  const published = await client.publishAll("orders", [{ payload: bytes("1") }, { payload: bytes("2") }]);
  const worker = new Worker({ client }).handleBatch("orders", () => {}, { messages: 2, waitMs: 60_000 });
  const running = worker.run();
  await broker.handled("orders", published[1] ?? assert.fail());
  await worker.stop();
  await running;
  const all = spans.getFinishedSpans();
  const batch = all.find(({ name }) => name === "process orders") ?? assert.fail();
  const sent = all.filter(({ name }) => name === "send orders").map((span) => span.spanContext().spanId);
  assert.deepEqual([batch.links.map(({ context }) => context.spanId), batch.attributes["messaging.batch.message_count"]], [sent, 2]);
});

test("messages_are_counted_and_measured", async () => {
  const figures: unknown[] = [];
  const instrument = (name: string, { advice }: api.MetricOptions): { add(value: number): void; record(value: number): void } => ({
    add: (value) => void figures.push([name, value]),
    record: (value) => void figures.push([name, typeof value, advice?.explicitBucketBoundaries?.[0]]),
  });
  const metrics = { getMeter: () => ({ createCounter: instrument, createHistogram: instrument }) };
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial, hooks: [otel({ ...api, metrics })] });
  const worker = new Worker({ client }).handle("orders", () => {});
  const running = worker.run();
  await broker.handled("orders", await client.publish("orders", bytes("1")));
  await worker.stop();
  await running;
  assert.deepEqual(figures, [
    ["messaging.client.sent.messages", 1],
    ["messaging.client.operation.duration", "number", 0.005],
    ["messaging.client.consumed.messages", 1],
    ["messaging.process.duration", "number", 0.005],
  ]);
});
