// The schedules of the test broker.

import assert from "node:assert/strict";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { connectClient, makeQueue } from "../src/index.js";
import { TestBroker } from "../src/testing.js";
import { test } from "./support/patience.js";

const CONTRACT = { queue: "notes", version: 0, fingerprint: "" };

test("a_listed_schedule_has_its_options", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const queue = makeQueue(client, StringValueSchema, CONTRACT);
  await queue.upsertSchedule("digest", {}, { cron: "@daily", jitterMs: 5000, priority: 0 });

  const [listed] = await queue.schedules();
  assert.deepEqual([listed?.jitterMs, listed?.priority, listed?.orderingKey], [5000, 0, undefined]);
});
