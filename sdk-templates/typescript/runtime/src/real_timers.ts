// Scheduling that keeps working while a test has installed fake timers, as Vitest and Jest can.

// The timer functions from the time of the import, which usually precedes any fake ones.
const realSetTimeout = setTimeout;
const realClearTimeout = clearTimeout;

/** Like `queueMicrotask`, which Jest fakes by default. */
export function microtask(act: () => unknown): void {
  void Promise.resolve().then(act);
}

/** Whether `setTimeout` has been replaced since the import. */
export function areTimersFaked(): boolean {
  return setTimeout !== realSetTimeout;
}

/**
 * Backs up an ordinary timer: if timers are faked, calls `act` after `ms` of real time. Returns a
 * function that cancels this. The process waits for the timer unless `unref` is set.
 */
export function backupTimer(
  act: () => unknown,
  ms: number,
  { unref }: { unref?: boolean } = {},
): (() => void) | undefined {
  if (!areTimersFaked()) {
    return undefined;
  }
  const timer = realSetTimeout(act, ms);
  if (unref === true) {
    (timer as unknown as { unref?(): void }).unref?.();
  }
  return () => realClearTimeout(timer);
}
