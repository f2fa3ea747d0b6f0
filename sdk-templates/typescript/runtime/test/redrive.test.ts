// Redriving the dead letters of a typed queue.

import assert from "node:assert/strict";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { makeQueue } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { RedriveSchema, RedrivenSchema } from "../src/wire_pb.js";
import { test } from "./support/patience.js";
import { scene } from "./support/scene.js";

test("a_redrive_follows_all_pages_and_reports_the_first_refusal", async (context) => {
  const { client, peer } = await scene(context);
  const queue = makeQueue(client, StringValueSchema, { queue: "q", version: 0, fingerprint: "" });
  const result = queue.redrive({ group: "billing", since: new Date(5) });

  for (const [fromSeq, reply] of [
    [0n, { nextSeq: 10n }],
    [10n, { redriven: 3n, refused: 1n, refusal: { name: "queue-full" }, nextSeq: 20n }],
    [20n, { redriven: 4n, refused: 2n, refusal: { name: "schema-violation" } }],
  ] as const) {
    const { id, message } = await peer.expect(Opcode.Redrive, RedriveSchema);
    const { letters } = message;
    assert.deepEqual(
      [letters?.queue, letters?.group, letters?.sinceMs, letters?.fromSeq],
      ["q", "billing", 5n, fromSeq],
    );
    peer.send(Opcode.Redriven, RedrivenSchema, reply, id);
  }

  const { redriven, refused, refusal } = await result;
  assert.deepEqual([redriven, refused, refusal?.code], [7, 3, "queue-full"]);
});
