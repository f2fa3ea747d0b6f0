// Redrives dead letters, all at once or at a limited rate. A rate-limited redrive is a series of
// short requests, so the page must stay open to continue it.

import { Problem, send } from "./api.js";
import { say } from "./page.js";
import { intervalMs } from "./values.js";

/**
 * @typedef {{ path: string, choice: { max?: number } }} Request
 * @typedef {object} Answer
 * @property {number} redriven
 * @property {number} refused
 * @property {{ detail: string } | null} [refusal]
 * @property {string[]} [warnings]
 * @property {string} [next]
 * @property {number} [wait_ms]
 */

/**
 * The duration of one rate-limited request. Stop lets the current one finish, because only its
 * response tells how many dead letters it has moved.
 */
const REQUEST_MS = 500;

/**
 * Sends each request. Returns a summary, and the number of dead letters found, which is null after
 * a stop.
 * @param {Request[]} requests
 * @param {string} rate Empty for no limit.
 */
export async function redrive(requests, rate) {
  /** @type {Answer[]} */
  const answers = [];
  let isComplete = true;
  try {
    if (rate === "") {
      for (const { path, choice } of requests) answers.push(await send("POST", path, choice));
    } else {
      isComplete = await paced(requests, rate, answers);
    }
  } catch (problem) {
    if (problem instanceof Error && answers.length > 0) {
      problem.message += `\nBefore this request: ${summary(answers).text}`;
    }
    throw problem;
  }

  const { text, redriven, refused, refusal } = summary(answers);
  if (!isComplete) {
    return { text: `The redrive is stopped. ${text} The other dead letters stay.`, found: null };
  }
  if (refused > 0 && redriven === 0) throw new Problem(422, refusal);
  return { text, found: redriven + refused };
}

/** @param {Answer[]} answers */
function summary(answers) {
  const redriven = answers.reduce((sum, answer) => sum + answer.redriven, 0);
  const refused = answers.reduce((sum, answer) => sum + answer.refused, 0);
  const refusal = answers.find((answer) => answer.refusal)?.refusal;
  const sentences = [`Redriven: ${redriven}.`];
  for (const warning of new Set(answers.flatMap((answer) => answer.warnings ?? []))) {
    sentences.push(`Warning: ${warning}.`);
  }
  if (refusal) sentences.push(`Refused and kept: ${refused}, the first because ${refusal.detail}`);
  return { text: sentences.join(" "), redriven, refused, refusal };
}

/**
 * Runs a rate-limited redrive, and returns whether it has completed.
 * @param {Request[]} requests
 * @param {string} rate
 * @param {Answer[]} answers Receives each response.
 */
async function paced(requests, rate, answers) {
  const interval = await intervalMs(rate);
  const stopped = new AbortController();
  const { signal } = stopped;
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  const text = `The redrive runs at ${rate}. Keep this page open.`;
  const notice = say(text, "good", { stop: () => stopped.abort() });
  try {
    // The broker paces each queue on its own, so the page keeps the rate from one queue to the next.
    let resumesAt = 0;
    for (const { path, choice } of requests) {
      /** @type {string | undefined} */
      let after;
      let max = choice.max ?? 0;
      do {
        await sleep(resumesAt - performance.now(), signal);
        if (signal.aborted) return false;

        const began = performance.now();
        const body = { ...choice, rate, after, max, duration_ms: REQUEST_MS };
        /** @type {Answer} */
        const answer = await send("POST", path, body);
        answers.push(answer);
        after = answer.next;
        max -= answer.redriven + answer.refused;
        resumesAt = after
          ? performance.now() + (answer.wait_ms ?? 0)
          : began + answer.redriven * interval;
      } while (after);
    }
    return true;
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
async function sleep(ms, signal) {
  if (ms <= 0 || signal.aborted) return;
  const { promise, resolve } = Promise.withResolvers();
  setTimeout(resolve, ms);
  signal.addEventListener("abort", resolve);
  await promise;
  signal.removeEventListener("abort", resolve);
}
