// The results of a batch of which some messages must fail.

import assert from "node:assert/strict";

import { BatchError } from "../../src/index.js";

/** Returns the result of each message, from the error of `publishAll`. */
export async function resultsOf(batch: Promise<unknown>): Promise<BatchError["results"]> {
  const error = await batch.catch((thrown: unknown) => thrown);
  assert.ok(error instanceof BatchError);
  return error.results;
}
