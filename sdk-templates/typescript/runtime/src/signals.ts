// SIGTERM and Ctrl-C for workers: the first one stops the workers, and closes the clients that have `worker: true`. Handlers can finish. The
// next one ends the program at once. Also what clients do when the process exits.
//
// `timeout` and some shells send SIGTERM twice, and npm passes a Ctrl-C on to a program that the terminal has told already.

import { background } from "./shutdown.js";

/** A SIGTERM so soon after the first signal says the same. */
const TERMINATE_AGAIN_MS = 1_000;

/** So does a Ctrl-C under npm. */
const NPM_AGAIN_MS = 250;

/** A program that is still there so long after its workers have stopped is ended, as the signal asks, unless it listens to signals itself. */
const LEAVE_MS = 5_000;

/** Before that its clients are closed, and it has so long to end by itself. */
const LAST_MS = 1_000;

type Signal = "SIGTERM" | "SIGINT";
const EXIT_CODES = { SIGTERM: 143, SIGINT: 130 } as const;

/** As much of Node's process as is used, so that no project needs its types. */
interface Process {
  readonly env: Readonly<Record<string, string | undefined>>;
  on(signal: Signal | "exit", listener: (signal: Signal) => void): void;
  off(signal: Signal | "exit", listener: (signal: Signal) => void): void;
  listenerCount?(event: Signal): number;
  exit(code: number): never;
}

interface Closable {
  close(): Promise<void>;
  /** Closes what it shares with the program, which is about to be ended. */
  closeShared?(): Promise<void>;
}

const clients = new Set<Closable>();
let first: { readonly signal: Signal; readonly at: number } | undefined;

/** Closes the client when the program is told to end; gives what forgets it. Does nothing where there are no signals. */
export function closeOnSignals(client: Closable): () => void {
  const process = processOf();
  if (process === undefined) {
    return () => {};
  }
  if (clients.size === 0) {
    process.on("SIGTERM", heard);
    process.on("SIGINT", heard);
  }
  clients.add(client);
  return () => {
    clients.delete(client);
    // A program that was told to end may be told again.
    if (clients.size === 0 && first === undefined) {
      process.off("SIGTERM", heard);
      process.off("SIGINT", heard);
    }
  };
}

const lastActs = new Set<() => void>();

/** Acts when the process exits, as by `process.exit` or an uncaught error; gives what forgets that. One listener serves all clients. */
export function atExit(act: () => void): () => void {
  if (lastActs.size === 0) {
    processOf()?.on("exit", exits);
  }
  lastActs.add(act);
  return () => {
    if (lastActs.delete(act) && lastActs.size === 0) {
      processOf()?.off("exit", exits);
    }
  };
}

function exits(): void {
  lastActs.forEach((act) => act());
}

function heard(signal: Signal): void {
  const process = processOf();
  const now = performance.now();
  if (first === undefined) {
    first = { signal, at: now };
    void leave([...clients], signal);
    return;
  }
  const isPassedOn = first.signal === "SIGINT" && process?.env["npm_lifecycle_event"] !== undefined;
  const sameMs = signal === "SIGTERM" ? TERMINATE_AGAIN_MS : isPassedOn ? NPM_AGAIN_MS : 0;
  if (now - first.at >= sameMs) {
    process?.exit(EXIT_CODES[signal]);
  }
}

async function leave(all: readonly Closable[], signal: Signal): Promise<void> {
  const process = processOf();
  await Promise.allSettled(all.map((one) => one.close()));
  // Most programs end by themselves now.
  await new Promise<void>((resolve) => background(resolve, LEAVE_MS));
  if (process?.listenerCount?.(signal) === 1) {
    await Promise.allSettled(all.map((one) => one.closeShared?.()));
    background(() => process.exit(EXIT_CODES[signal]), LAST_MS);
  }
}

function processOf(): Process | undefined {
  const { process } = globalThis as { process?: Partial<Process> };
  return typeof process?.on === "function" ? (process as Process) : undefined;
}
