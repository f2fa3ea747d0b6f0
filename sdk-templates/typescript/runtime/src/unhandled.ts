// Observes whether an error ends as an unhandled rejection, without changing how the platform
// treats it. Nothing else tells `await` in a forgotten async function from `await` in a `try`.

import { afterRound } from "./turns.js";

type Listener = (reason: unknown) => void;

/** The parts of Node and of browsers that report unhandled rejections. */
interface Platform {
  readonly process?: {
    listenerCount?(event: string): number;
    on?(event: string, listener: Listener): unknown;
    off?(event: string, listener: Listener): unknown;
  };
  addEventListener?(event: string, listener: Listener): void;
  removeEventListener?(event: string, listener: Listener): void;
}

const observers = new Set<Listener>();
let stopListening: (() => void) | undefined;

/** Calls `unhandled` if `error`, which is being thrown now, is not caught. Resolves afterwards. */
export async function observeRejection(error: unknown, unhandled: () => void): Promise<void> {
  const observer: Listener = (reason) => {
    if (reason === error) {
      unhandled();
    }
  };
  observers.add(observer);
  stopListening ??= listen();
  await new Promise<void>(afterRound);
  observers.delete(observer);
  if (observers.size === 0) {
    stopListening();
    stopListening = undefined;
  }
}

/** Passes unhandled rejections to the observers, until the returned function is called. */
function listen(): () => void {
  const platform = globalThis as Platform;
  const { process } = platform;
  const notify: Listener = (reason) => {
    for (const observer of observers) {
      observer(reason);
    }
  };
  const notifyOfEvent: Listener = (event) => {
    notify((event as { reason?: unknown }).reason);
  };

  // The first listener for `unhandledRejection` would keep Node from ending the process.
  const hasListener = Boolean(process?.listenerCount?.("unhandledRejection"));
  const event = hasListener ? "unhandledRejection" : "uncaughtExceptionMonitor";
  process?.on?.(event, notify);
  platform.addEventListener?.("unhandledrejection", notifyOfEvent);
  return () => {
    process?.off?.(event, notify);
    platform.removeEventListener?.("unhandledrejection", notifyOfEvent);
  };
}
