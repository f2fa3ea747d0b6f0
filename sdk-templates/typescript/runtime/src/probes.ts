// Finds a broker that becomes ready while a round of attempts waits for a silent address.

import { onAbort } from "./abort.js";
import { type HelloOptions, type Link, connectAny, connectOne, isRefusal } from "./connect.js";
import { sleep } from "./sleep.js";

/** The wait before each probe of an address. Most rounds end before the first one. */
const PROBE_INTERVAL_MS = 500;

/** Like `connectAny`, but also dials each address on its own while the round lasts. */
export async function connectWithProbes(
  leader: string,
  addresses: readonly string[],
  options: HelloOptions,
  signal: AbortSignal,
): Promise<Link> {
  const known = [...new Set([leader, ...addresses])];
  if (known.length === 1) {
    return connectAny(leader, addresses, options, signal);
  }

  signal.throwIfAborted();
  const race = new AbortController();
  const forget = onAbort(signal, () => {
    race.abort(signal.reason);
  });
  const attempts = [
    connectAny(leader, addresses, options, race.signal),
    ...known.map((address) => probe(address, options, race.signal)),
  ];
  let first: Link | undefined;
  try {
    first = await Promise.race(attempts);
    return first;
  } finally {
    forget();
    race.abort();
    const discard = (link: Link): void => {
      if (link !== first) {
        link.transport.destroy();
      }
    };
    for (const attempt of attempts) {
      attempt.then(discard, () => undefined);
    }
  }
}

/** Dials until the address accepts. After a refusal, it only waits for the signal. */
async function probe(address: string, options: HelloOptions, signal: AbortSignal): Promise<Link> {
  let isRefused = false;
  for (;;) {
    await sleep(PROBE_INTERVAL_MS, signal);
    if (!isRefused) {
      try {
        return await connectOne(address, options, signal, options.connectTimeoutMs);
      } catch (error) {
        isRefused = isRefusal(error);
      }
    }
  }
}
