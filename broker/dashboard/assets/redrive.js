// Redrives dead letters, all at once or at a limited rate. A rate-limited request returns a cursor after a while, so
// the page must stay open to continue it.

import { Problem, send } from "./api.js";
import { say } from "./page.js";

/** Redrives each selection in `choices`, and returns a summary. */
export async function redrive(path, choices, rate = "") {
  const all = { redriven: 0, refused: 0, refusal: null };
  const warned = new Set();
  const add = ({ redriven, refused, refusal, warnings = [] }) => {
    for (const warning of warnings) warned.add(` Warning: ${warning}.`);
    Object.assign(all, { redriven: all.redriven + redriven, refused: all.refused + refused, refusal: all.refusal ?? refusal });
  };
  for (const choice of choices) {
    if (rate === "") add(await send("POST", path, choice));
    else if (!(await paced(path, { ...choice, rate }, add))) return "The redrive is stopped. The other dead letters stay.";
  }
  if (all.refused > 0 && all.redriven === 0) throw new Problem(422, all.refusal);
  const refused = all.refused === 0 ? "" : ` Refused and kept: ${all.refused}, the first because ${all.refusal?.detail}`;
  return `Redriven: ${all.redriven}.${[...warned].join("")}${refused}`;
}

/**
 * Runs a rate-limited redrive, and returns whether it completed. The broker cancels a request when its client
 * disconnects, so Stop takes effect immediately.
 */
async function paced(path, request, add) {
  const stopped = new AbortController();
  const { signal } = stopped;
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  say(`The redrive runs at ${request.rate}. Keep this page open.`, "good", { stop: () => stopped.abort() });
  try {
    for (let after; ; ) {
      const answer = await send("POST", path, { ...request, after }, signal);
      add(answer);
      if (!(after = answer.next)) return true;
      await new Promise((resolve) => {
        setTimeout(resolve, answer.wait_ms);
        signal.addEventListener("abort", resolve);
      });
    }
  } catch (problem) {
    if (signal.aborted) return false;
    throw problem;
  } finally {
    stopped.abort();
  }
}
