// Controls who listens for unhandled rejections. The test runner has a listener of its own, which an ordinary program lacks.

import type { TestContext } from "node:test";

/** Replaces the listeners for `unhandledRejection` until the test ends. */
export function setRejectionListeners(
  t: TestContext,
  listeners: NodeJS.UnhandledRejectionListener[],
): void {
  const original = process.listeners("unhandledRejection");
  replace(listeners);
  t.after(() => replace(original));
}

function replace(listeners: NodeJS.UnhandledRejectionListener[]): void {
  process.removeAllListeners("unhandledRejection");
  listeners.forEach((listener) => process.on("unhandledRejection", listener));
}
