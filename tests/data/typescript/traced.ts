// A shop that OpenTelemetry watches: it publishes an order for every HTTP request, and bills it. tests/clients/traces.rs reads the trace.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";

import * as api from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { type ExportResult, W3CTraceContextPropagator } from "@opentelemetry/core";
import { ProtobufTraceSerializer } from "@opentelemetry/otlp-transformer";
import { defaultResource, resourceFromAttributes } from "@opentelemetry/resources";
import { type ReadableSpan, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";

import { connect } from "./queues/index.js";
import { otel } from "./queues/qwerq/otel.js";
import { Worker } from "./queues/qwerq/worker.js";

/** Sends spans in requests that tell their length, as the test's collector wants them. */
const exporter = {
  export(spans: ReadableSpan[], done: (result: ExportResult) => void): void {
    const body = ProtobufTraceSerializer.serializeRequest(spans) as Uint8Array<ArrayBuffer>;
    fetch(`${process.env["OTEL_EXPORTER_OTLP_ENDPOINT"]}/v1/traces`, { method: "POST", headers: { "content-type": "application/x-protobuf" }, body }).then(
      () => done({ code: 0 }),
      (error: Error) => done({ code: 1, error }),
    );
  },
  shutdown: (): Promise<void> => Promise.resolve(),
};

const resource = defaultResource().merge(resourceFromAttributes({ "service.name": process.env["OTEL_SERVICE_NAME"] ?? "" }));
const provider = new TracerProvider({ resource, spanProcessors: [new SimpleSpanProcessor({ exporter })] });
api.trace.setGlobalTracerProvider(provider);
api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
api.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
const tracer = api.trace.getTracer("shop");

const queues = await connect(process.env["QWERQ_BROKER"] ?? "", { worker: true, hooks: [otel(api)] });
const worker = new Worker(queues);
worker.handle(queues.orders, ({ body }) =>
  tracer.startActiveSpan("bill", (span) => {
    console.log(`billed ${body.id}`);
    span.end();
  }),
);

const server = createServer((request, response) => {
  const caller = api.propagation.extract(api.ROOT_CONTEXT, request.headers);
  void tracer.startActiveSpan(`${request.method} ${request.url}`, {}, caller, async (span) => {
    await queues.orders.publish({ id: "o-1" });
    span.end();
    response.end();
  });
});
server.listen(0, "127.0.0.1");
await once(server, "listening");
void worker.ready.then(() => console.log(`127.0.0.1:${(server.address() as AddressInfo).port}`));
await worker.run();
server.close();
server.closeAllConnections();
await provider.shutdown();
