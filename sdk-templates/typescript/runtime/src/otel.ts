// Hooks for OpenTelemetry: a span and figures for each publish and each call of a handler. The trace goes on from the publisher to the handler.
//
//   import * as api from "@opentelemetry/api";
//   const queues = await connect("localhost:9876", { hooks: [otel(api)] });
//
// The program brings the package, so that nobody else needs it. Names are those of OpenTelemetry's conventions for messaging.

import { APPLICATION_ERROR, QwerqError } from "./errors.js";
import { reasonOf } from "./failure.js";
import { type Attempt, Hooks } from "./hooks.js";
import { parseId } from "./message_id.js";
import { INVALID_REPLIES } from "./responder.js";
import { isSnooze } from "./verdicts.js";

/** What the header `traceparent` holds: version, trace, span, flags. */
const TRACEPARENT = /^(?!ff)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})/;

/** The id of a trace that nobody records. */
const NO_TRACE = /^0*$/;

/** The buckets that the conventions advise for durations, in seconds. */
const BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10];

/** The values of `SpanKind` for the two sides of a call. */
const SERVER = 1;
const CLIENT = 2;

type Attributes = Record<string, string | number>;

/** OpenTelemetry's own, which is only handed on. */
type Context = unknown;

interface SpanContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
}

interface Span {
  spanContext(): SpanContext;
  setAttribute(name: string, value: string | number): unknown;
  setStatus(status: { code: number; message?: string }): unknown;
  end(): void;
}

interface SpanOptions {
  kind: number;
  attributes: Attributes;
  links?: { context: SpanContext }[];
}

interface MetricOptions {
  description: string;
  unit: string;
  advice?: { explicitBucketBoundaries?: number[] };
}

/** As much of the package `@opentelemetry/api` as is used. */
export interface OpenTelemetry {
  readonly ROOT_CONTEXT: Context;
  readonly SpanKind: { readonly PRODUCER: number; readonly CONSUMER: number };
  readonly SpanStatusCode: { readonly ERROR: number };
  readonly context: {
    active(): Context;
    with<T>(context: Context, act: () => T): T;
  };
  readonly propagation: {
    inject(context: Context, carrier: Record<string, string>): void;
    extract(context: Context, carrier: Record<string, string>): Context;
  };
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: SpanOptions, context: Context): Span };
    setSpan(context: Context, span: Span): Context;
    setSpanContext(context: Context, span: SpanContext & { isRemote: boolean }): Context;
    getSpanContext(context: Context): SpanContext | undefined;
  };
  readonly metrics: {
    getMeter(name: string): {
      createHistogram(name: string, options: MetricOptions): { record(value: number, attributes: Attributes): void };
      createCounter(name: string, options: MetricOptions): { add(value: number, attributes: Attributes): void };
    };
  };
}

/** The hooks, for a program that has set up OpenTelemetry, or will. */
export function otel(api: OpenTelemetry): Hooks {
  const tracer = api.trace.getTracer("qwerq");
  const figures = new Figures(api);

  function fail(span: Span, error: unknown): Attributes {
    const type = error instanceof QwerqError ? error.code : error instanceof Error ? error.name : "_OTHER";
    span.setAttribute("error.type", type);
    span.setStatus({ code: api.SpanStatusCode.ERROR, message: reasonOf(error) });
    return { "error.type": type };
  }

  function failUnlessAnswer(span: Span, error: unknown): void {
    if (isAnswer(error)) {
      span.setAttribute("qwerq.error.code", error.code);
    } else {
      fail(span, error);
    }
  }

  async function inSpan<T>(span: Span, parent: Context, next: () => Promise<T>, failed: (span: Span, error: unknown) => unknown): Promise<T> {
    try {
      return await api.context.with(api.trace.setSpan(parent, span), next);
    } catch (error) {
      failed(span, error);
      throw error;
    } finally {
      span.end();
    }
  }

  return new Hooks({
    aroundCall({ queue, headers }, next) {
      const parent = api.context.active();
      const span = tracer.startSpan(`call ${queue}`, { kind: CLIENT, attributes: about("send", queue) }, parent);
      api.propagation.inject(api.trace.setSpan(parent, span), headers);
      addTraceparent(headers, span.spanContext());
      return inSpan(span, parent, next, fail);
    },
    aroundServe({ queue, headers }, next) {
      const caller = publisherOf(api, headers);
      const span = tracer.startSpan(`serve ${queue}`, { kind: SERVER, attributes: about("process", queue) }, caller);
      return inSpan(span, caller, next, failUnlessAnswer);
    },
    publish({ queue, headers }) {
      const attributes = about("send", queue);
      const around = api.context.active();
      const span = tracer.startSpan(`send ${queue}`, { kind: api.SpanKind.PRODUCER, attributes }, around);
      api.propagation.inject(api.trace.setSpan(around, span), headers);
      addTraceparent(headers, span.spanContext());
      const began = performance.now();
      return (result) => {
        let failure: Attributes = {};
        if (result instanceof QwerqError) {
          failure = fail(span, result);
        } else {
          span.setAttribute("messaging.message.id", hexadecimal(result.id));
        }
        span.end();
        figures.sent(began, { ...attributes, ...failure });
      };
    },
    async handle(attempt, next) {
      const attributes = { ...about("process", attempt.queue), "messaging.consumer.group.name": attempt.group };
      const publishers = attempt.messages.map(({ headers }) => publisherOf(api, headers));
      const [only] = publishers;
      const around = publishers.length === 1 ? only : api.context.active();
      const links = publishers.length === 1 ? [] : publishers.flatMap((publisher) => api.trace.getSpanContext(publisher) ?? []);
      const span = tracer.startSpan(
        `process ${attempt.queue}`,
        { kind: api.SpanKind.CONSUMER, attributes: { ...attributes, ...which(attempt) }, links: links.map((context) => ({ context })) },
        around,
      );
      const began = performance.now();
      let failure: Attributes = {};
      try {
        await api.context.with(api.trace.setSpan(around, span), next);
      } catch (error) {
        failure = isSnooze(error) ? {} : fail(span, error);
        throw error;
      } finally {
        span.end();
        figures.handled(began, attempt.messages.length, { ...attributes, ...failure });
      }
    },
  });
}

/** Returns whether a handler's error rejects the request, which the broker's metrics count as an `application-error`. */
function isAnswer(error: unknown): error is QwerqError {
  if (!(error instanceof QwerqError) || INVALID_REPLIES.has(error)) {
    return false;
  }
  // A rejection that names a queue is the failure of the handler's own request.
  const isRejection = Math.floor(error.number / 1000) === 1 && error.details["queue"] === undefined && error.code !== "message-too-large";
  return error.number === APPLICATION_ERROR || isRejection;
}

/** Counts and durations. The instruments are made when they are needed: before a program has set up OpenTelemetry they would lead nowhere. */
class Figures {
  readonly #api: OpenTelemetry;
  #instruments: ReturnType<typeof instruments> | undefined;

  constructor(api: OpenTelemetry) {
    this.#api = api;
  }

  sent(began: number, attributes: Attributes): void {
    this.#instruments ??= instruments(this.#api);
    this.#instruments.sent.add(1, attributes);
    this.#instruments.sending.record(secondsSince(began), attributes);
  }

  handled(began: number, messages: number, attributes: Attributes): void {
    this.#instruments ??= instruments(this.#api);
    this.#instruments.consumed.add(messages, attributes);
    this.#instruments.processing.record(secondsSince(began), attributes);
  }
}

type Meter = ReturnType<OpenTelemetry["metrics"]["getMeter"]>;

function instruments({ metrics }: OpenTelemetry): {
  readonly sent: ReturnType<Meter["createCounter"]>;
  readonly consumed: ReturnType<Meter["createCounter"]>;
  readonly sending: ReturnType<Meter["createHistogram"]>;
  readonly processing: ReturnType<Meter["createHistogram"]>;
} {
  const meter = metrics.getMeter("qwerq");
  const duration = { unit: "s", advice: { explicitBucketBoundaries: BUCKETS } };
  return {
    sent: meter.createCounter("messaging.client.sent.messages", { description: "Messages that were published", unit: "{message}" }),
    consumed: meter.createCounter("messaging.client.consumed.messages", { description: "Messages that handlers were given", unit: "{message}" }),
    sending: meter.createHistogram("messaging.client.operation.duration", { description: "From a publish to its answer", ...duration }),
    processing: meter.createHistogram("messaging.process.duration", { description: "How long handlers took", ...duration }),
  };
}

function about(operation: "send" | "process", queue: string): Attributes {
  return {
    "messaging.system": "qwerq",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": queue,
  };
}

function which({ messages }: Attempt): Attributes {
  const [message] = messages;
  return messages.length === 1 && message !== undefined
    ? { "messaging.message.id": hexadecimal(message.id), "qwerq.attempt": message.attempt }
    : { "messaging.batch.message_count": messages.length };
}

/** The context that the publisher has put into the headers. */
function publisherOf(api: OpenTelemetry, headers: ReadonlyMap<string, string>): Context {
  const context = api.propagation.extract(api.ROOT_CONTEXT, Object.fromEntries(headers));
  const [, traceId, spanId, flags] = TRACEPARENT.exec(headers.get("traceparent") ?? "") ?? [];
  if (api.trace.getSpanContext(context) !== undefined || traceId === undefined || spanId === undefined) {
    return context;
  }
  // The program has set no propagator, or another one.
  return api.trace.setSpanContext(context, { traceId, spanId, traceFlags: Number.parseInt(flags ?? "0", 16), isRemote: true });
}

/** The broker reads this header, whatever propagator the program has set. */
function addTraceparent(headers: Record<string, string>, { traceId, spanId, traceFlags }: SpanContext): void {
  if (!NO_TRACE.test(traceId)) {
    headers["traceparent"] ??= `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`;
  }
}

/** An id as the broker's spans have it. */
function hexadecimal(id: string): string {
  return Array.from(parseId(id), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function secondsSince(began: number): number {
  return (performance.now() - began) / 1000;
}
