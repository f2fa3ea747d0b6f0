// The message that a handler receives, and its type in code that is generic over queues.

import assert from "node:assert/strict";

import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import {
  type Delivery,
  type HandleOptions,
  type ResultQueue,
  type Service,
  Worker,
  connectClient,
  makeResultQueue,
  makeService,
} from "../src/index.js";
import { TestBroker } from "../src/testing.js";
import { test } from "./support/patience.js";

test("a_handler_may_destructure_its_message", async () => {
  const broker = new TestBroker({ maxDeliveries: 2 });
  await using client = await connectClient("test", { dial: broker.dial });
  const worker = new Worker({ client }).handle("q", ({ isLastAttempt, progress, nack, reject }) => {
    progress(40);
    return isLastAttempt ? reject("last") : nack({ reason: "first" });
  });
  void worker.run();

  const { failures, progress } = await broker.handled(
    "q",
    await client.publish("q", Uint8Array.of(1)),
  );
  assert.deepEqual(
    failures.map(({ reason }) => reason),
    ["first", "last"],
  );
  assert.equal(progress?.[0]?.percent, 40);
});

function register<D extends DescMessage, R extends DescMessage>(
  worker: Worker,
  queue: ResultQueue<D, R>,
  service: Service<D, R>,
  work: (body: MessageShape<D>) => MessageInitShape<R>,
  options?: HandleOptions,
): Worker {
  return worker
    .process(queue, async ({ body }) => work(body), options)
    .process<D, R>(queue, ({ body }) => work(body))
    .handle(queue, (message: Delivery<MessageShape<D>>) => void work(message.body), { group: "a" })
    .handle<D>(queue, ({ body }) => void work(body), { group: "b" })
    .handleBatch(queue, (batch) => batch.map(({ body }) => work(body)), { group: "c", waitMs: 0 })
    .serve(service, work);
}

test("generic_code_registers_handlers", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const contract = { queue: "q", version: 0, fingerprint: "" };
  const queue = makeResultQueue(client, StringValueSchema, StringValueSchema, contract);
  const service = makeService(client, StringValueSchema, StringValueSchema, contract);
  const worker = register(new Worker({ client }), queue, service, ({ value }) => ({
    value: `${value}!`,
  }));
  void worker.run();
  await worker.ready;

  const { id } = await queue.publish({ value: "a" });
  assert.equal((await queue.wait(id, 30_000))?.value, "a!");
  assert.equal((await service({ value: "b" })).value, "b!");
});
