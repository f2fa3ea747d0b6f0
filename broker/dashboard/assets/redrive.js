// Redrives dead letters, all at once or at a limited rate. A rate-limited request returns a cursor after a while, so
// the page must stay open to continue it.

import { Problem, send } from "./api.js";
import { say } from "./page.js";
import { intervalMs } from "./values.js";

/** Sends each request, and returns a summary and the number of dead letters found, which is null after a stop. */
export async function redrive(requests, rate = "") {
  const all = { redriven: 0, refused: 0, refusal: null };
  const warned = new Set();
  const add = ({ redriven, refused, refusal, warnings = [] }) => {
    for (const warning of warnings) warned.add(` Warning: ${warning}.`);
    Object.assign(all, { redriven: all.redriven + redriven, refused: all.refused + refused, refusal: all.refusal ?? refusal });
  };
  if (rate === "") {
    for (const { path, choice } of requests) add(await send("POST", path, choice));
  } else if (!(await paced(requests, rate, add))) {
    return { text: "The redrive is stopped. The other dead letters stay.", found: null };
  }
  if (all.refused > 0 && all.redriven === 0) throw new Problem(422, all.refusal);
  const refused = all.refused === 0 ? "" : ` Refused and kept: ${all.refused}, the first because ${all.refusal?.detail}`;
  return { text: `Redriven: ${all.redriven}.${[...warned].join("")}${refused}`, found: all.redriven + all.refused };
}

/**
 * Runs a rate-limited redrive, and returns whether it completed. The broker cancels a request when its client
 * disconnects, so Stop takes effect immediately.
 */
async function paced(requests, rate, add) {
  const interval = await intervalMs(rate);
  const stopped = new AbortController();
  const { signal } = stopped;
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  const notice = say(`The redrive runs at ${rate}. Keep this page open.`, "good", { stop: () => stopped.abort() });
  try {
    // The broker paces each queue on its own, so the page keeps the rate from one queue to the next.
    let resumesAt = 0;
    for (const { path, choice } of requests) {
      let [after, max] = [undefined, choice.max];
      do {
        await sleep(resumesAt - performance.now(), signal);
        const began = performance.now();
        const answer = await send("POST", path, { ...choice, rate, after, max }, { signal });
        add(answer);
        [after, max] = [answer.next, max - answer.redriven - answer.refused];
        resumesAt = after ? performance.now() + answer.wait_ms : began + answer.redriven * interval;
      } while (after);
    }
    return true;
  } catch (problem) {
    if (signal.aborted) return false;
    throw problem;
  } finally {
    stopped.abort();
    notice.remove();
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
