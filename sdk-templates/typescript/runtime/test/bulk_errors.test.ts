// Every way to publish several messages names the one that cannot be encoded.

import assert from "node:assert/strict";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { QwerqError } from "../src/errors.js";
import { connectClient } from "../src/index.js";
import { makeQueue } from "../src/queue.js";
import { makeOutbox } from "../src/queue_outbox.js";
import { TestBroker } from "../src/testing.js";
import { test } from "./support/patience.js";
import { resultsOf } from "./support/results.js";

test("every_bulk_publish_names_the_message_that_cannot_be_encoded", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const contract = { queue: "notes", version: 0, fingerprint: "" };
  const notes = makeQueue(client, StringValueSchema, contract);
  const outbox = makeOutbox(StringValueSchema, "notes", "");
  const batch = [{ value: "a" }, { value: {} as string }, { value: "c" }];

  const after = { queue: notes, message: { value: "done" } };
  for (const publish of [
    (): Promise<unknown> => notes.publishAtomic(batch),
    (): Promise<unknown> => notes.publishParts(batch, after, { delayKey: "set", deadlineMs: 1 }),
    (): Promise<unknown> => broker.transaction((tx) => outbox.publishAll(tx, batch)),
  ]) {
    await assert.rejects(publish, (error: QwerqError) => {
      assert.match(error.message, /\(message 2 of 3\)$/);
      return error.details["index"] === "1";
    });
  }

  const failed = (await resultsOf(notes.publishAll(batch))).map(
    (result) => result instanceof QwerqError,
  );
  assert.deepEqual(failed, [false, true, false]);
  assert.equal((await notes.counts()).ready, 2);
});

test("a_generator_may_reuse_its_message", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const contract = { queue: "notes", version: 0, fingerprint: "" };
  const notes = makeQueue(client, StringValueSchema, contract);
  const outbox = makeOutbox(StringValueSchema, "notes", "");
  function* letters(): Generator<{ value: string }> {
    const note = { value: "" };
    for (note.value of "abc") {
      yield note;
    }
  }

  await notes.publishAtomic(letters());
  await broker.transaction((tx) => outbox.publishAll(tx, letters()));

  const stored = await notes.fetch({ max: 6 });
  assert.equal(stored.map(({ body }) => body.value).join(""), "abcabc");
});
