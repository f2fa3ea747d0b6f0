// Waiting with an end: a test says what it waits for, and fails with that sentence when it does not come.

import { type TestContext, test as nodeTest } from "node:test";

/** How long a test waits for something that does not come, in milliseconds. */
const WAIT_TIMEOUT_MS = 60_000;

/** Waits for a promise; `what` ends the sentence "waited in vain until". */
export async function patiently<T>(what: string, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const inVain = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`waited in vain until ${what}`)), WAIT_TIMEOUT_MS);
    // A test that needs it no more does not wait for it.
    timer.unref();
  });
  try {
    return await Promise.race([promise, inVain]);
  } finally {
    clearTimeout(timer);
  }
}

/** A test that ends, whatever it awaits. */
export function test(rule: string, run: (context: TestContext) => void | Promise<void>): void {
  void nodeTest(rule, { timeout: 2 * WAIT_TIMEOUT_MS }, run);
}
