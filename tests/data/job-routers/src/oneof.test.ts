// The warning about oneof members that the generated code does not know.

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "./queues/index.js";
import { TestBroker } from "./queues/qwerq/testing.js";

const MAIL = [0x0a, 0];
const CALL = [0x12, 0];
const FIELD_7 = [0x3a, 0];
const FIELD_8 = [0x42, 0];
const CHILD_WITH_FIELD_8 = [0x1a, 2, ...FIELD_8];

/** Consumes the payloads, and returns the field numbers that were logged. */
async function logged(payloads: number[][], options: { reads?: string[] } = {}): Promise<number[]> {
  const lines: string[] = [];
  const logger = { warn: (line: string) => lines.push(line) };
  await using q = await connect("test", { dial: new TestBroker().dial, logger });
  for (const payload of payloads) {
    await q.client.publish("events", Uint8Array.from(payload));
    const [message] = await q.events.fetch(options);
    assert.ok(message?.body);
    message.ack();
  }
  const pattern = /field (\d+) .* oneof events.v1.Event.kind \(queue events, message \w+\)/;
  return lines.map((line) => Number(pattern.exec(line)?.[1]));
}

test("each_unknown_member_is_logged_once", async () => {
  assert.deepEqual(await logged([FIELD_7, FIELD_7, [...MAIL, ...CHILD_WITH_FIELD_8]]), [7, 8]);
  assert.deepEqual(await logged([FIELD_7], { reads: ["kind"] }), [7]);
  const many = Array.from({ length: 40 }, (_, index) => [0x80, index + 1, 0]);
  assert.equal((await logged(many)).length, 16);
});

test("other_unknown_fields_and_unread_oneofs_are_not_logged", async () => {
  assert.deepEqual(await logged([[], [...MAIL, ...FIELD_7]]), []);
  assert.deepEqual(await logged([FIELD_7, CHILD_WITH_FIELD_8], { reads: ["note"] }), []);
  assert.deepEqual(await logged([[...CALL, ...FIELD_7]], { reads: ["mail"] }), []);
});
