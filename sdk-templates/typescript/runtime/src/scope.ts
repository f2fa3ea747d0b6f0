// Gives each call of a handler an asynchronous context of its own. What a handler puts into an AsyncLocalStorage by `enterWith` then reaches no
// other message. Browsers have no such context.

import { builtin } from "./builtin.js";

interface AsyncHooks {
  readonly AsyncResource: new (type: string) => { runInAsyncScope<T>(act: () => T): T };
  readonly AsyncLocalStorage: new <V>() => Storage<V>;
}

/** As much of AsyncLocalStorage as is used. */
export interface Storage<V> {
  run<T>(value: V, act: () => T): T;
  getStore(): V | undefined;
}

const node = (globalThis as { process?: { versions?: { node?: string } } }).process?.versions?.node;

/** Calls a function in a new context. */
export type Scope = <T>(act: () => T) => T;

let hooks: AsyncHooks | undefined;

/** Loads what `scopes` needs, where it exists. */
export async function prepareScopes(): Promise<void> {
  if (node !== undefined) {
    hooks ??= await builtin<AsyncHooks>("async_hooks").catch(() => undefined);
  }
}

/** An AsyncLocalStorage, where that exists. */
export function newStorage<V>(): Storage<V> | undefined {
  return hooks && new hooks.AsyncLocalStorage<V>();
}

/** Each new context begins as a copy of the one in which this function was called. */
export function scopes(): Scope {
  if (hooks === undefined) {
    return (act) => act();
  }
  const { AsyncResource } = hooks;
  const base = new AsyncResource("qwerq");
  // With `--no-async-context-frame`, `enterWith` changes the resource that runs, so no handler runs in the base itself.
  return (act) => base.runInAsyncScope(() => new AsyncResource("qwerq").runInAsyncScope(act));
}
