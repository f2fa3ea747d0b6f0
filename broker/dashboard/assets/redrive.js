// Redrives dead letters, all at once or at a limited rate. A rate-limited request returns a cursor after a while, so
// the page must stay open to continue it.

import { Problem, send } from "./api.js";
import { say } from "./page.js";
import { intervalMs } from "./units.js";

/** Redrives each selection in `choices` in the queue of each path, and returns a summary. */
export async function redrive(paths, choices, rate = "") {
  const all = { redriven: 0, refused: 0, refusal: null };
  const warned = new Set();
  const add = ({ redriven, refused, refusal, warnings = [] }) => {
    for (const warning of warnings) warned.add(` Warning: ${warning}.`);
    Object.assign(all, { redriven: all.redriven + redriven, refused: all.refused + refused, refusal: all.refusal ?? refusal });
  };
  const requests = paths.flatMap((path) => choices.map((choice) => ({ path, choice })));
  if (rate === "") {
    for (const { path, choice } of requests) add(await send("POST", path, choice));
  } else if (!(await paced(requests, rate, add))) {
    return "The redrive is stopped. The other dead letters stay.";
  }
  if (all.refused > 0 && all.redriven === 0) throw new Problem(422, all.refusal);
  const refused = all.refused === 0 ? "" : ` Refused and kept: ${all.refused}, the first because ${all.refusal?.detail}`;
  return `Redriven: ${all.redriven}.${[...warned].join("")}${refused}`;
}

/**
 * Runs a rate-limited redrive, and returns whether it completed. The broker cancels a request when its client
 * disconnects, so Stop takes effect immediately.
 */
async function paced(requests, rate, add) {
  const stopped = new AbortController();
  const { signal } = stopped;
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  say(`The redrive runs at ${rate}. Keep this page open.`, "good", { stop: () => stopped.abort() });
  try {
    // The broker paces each queue on its own, so the page keeps the rate from one queue to the next.
    let resumesAt = 0;
    for (const { path, choice } of requests) {
      let after;
      do {
        await sleep(resumesAt - performance.now(), signal);
        const began = performance.now();
        const answer = await send("POST", path, { ...choice, rate, after }, signal);
        add(answer);
        after = answer.next;
        resumesAt = after ? performance.now() + answer.wait_ms : began + answer.redriven * intervalMs(rate);
      } while (after);
    }
    return true;
  } catch (problem) {
    if (signal.aborted) return false;
    throw problem;
  } finally {
    stopped.abort();
  }
}

/**
 * Waits until the time has passed or the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
function sleep(ms, signal) {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
    signal.addEventListener("abort", resolve);
  });
}
