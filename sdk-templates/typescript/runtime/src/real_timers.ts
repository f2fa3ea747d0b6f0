// Scheduling that keeps working while a test has installed fake timers, as Vitest and Jest can.

// The timer functions from the time of the import, which usually precedes any fake ones.
const realSetTimeout = setTimeout;
const realClearTimeout = clearTimeout;

/** Like `queueMicrotask`, which Jest fakes by default. */
export function microtask(act: () => unknown): void {
  void Promise.resolve().then(act);
}

/** Calls `act` after `ms` of real time. Returns a function that cancels the timer. */
export function realTimer(act: () => unknown, ms: number): () => void {
  const timer = realSetTimeout(act, ms);
  return () => realClearTimeout(timer);
}

/** Like `realTimer`, but does nothing unless timers are faked. It backs up an ordinary timer. */
export function backupTimer(act: () => unknown, ms: number): (() => void) | undefined {
  return setTimeout === realSetTimeout ? undefined : realTimer(act, ms);
}
