// Lets each action run once, however it is pressed, and only on the queue that the page shows.

import { queueOfPage, send } from "./api.js";
import { agreed } from "./confirm.js";
import { regainFocus } from "./focus.js";
import { say, write } from "./page.js";

/**
 * The actions that are running. A refresh replaces their buttons, so they are known by name.
 * @type {Set<string>}
 */
const running = new Set();

/**
 * For each schedule whose last "Run now" has failed, its number of runs before that request.
 * @type {Map<string, number>}
 */
const runsBeforeFailure = new Map();

/** Ignores the second click of a double click, and a key that is held down. */
export function startOnce() {
  /**
   * @param {Event} event
   * @param {string} selector
   */
  const ignoreOn = (event, selector) => {
    if (!(event.target instanceof Element && event.target.closest(selector))) return;
    event.preventDefault();
    event.stopPropagation();
  };
  const buttons = "button:not([type=button]), button[data-letters]";
  addEventListener("click", (event) => event.detail > 1 && ignoreOn(event, buttons), true);
  addEventListener(
    "keydown",
    (event) => event.repeat && event.key === "Enter" && ignoreOn(event, "button, input"),
    true,
  );
}

/**
 * Runs an action unless it is running already, and shows its error.
 * @param {string} name Identifies the action on this page.
 * @param {{ buttons: HTMLButtonElement[], output?: HTMLElement | null }} place
 * @param {(begin: () => Promise<void>) => Promise<unknown>} action It calls `begin` after its
 *   dialog, right before it changes anything.
 */
export async function once(name, { buttons, output }, action) {
  if (running.has(name)) return;
  running.add(name);
  const enabled = buttons.filter((button) => !button.disabled);
  const begin = async () => {
    for (const button of enabled) button.disabled = true;
    // Some requests would create a new queue if this one is gone.
    await queueOfPage();
  };

  try {
    await action(begin);
  } catch (error) {
    report(error instanceof Error ? error.message : String(error), output);
  } finally {
    running.delete(name);
    for (const button of enabled) button.disabled = false;
    regainFocus();
  }
}

/**
 * Runs a schedule. That request has no idempotency key, so a repeat after a lost response asks
 * first if the schedule has published since.
 * @param {string} schedule Its path in the API.
 * @param {string} command
 * @param {() => Promise<void>} begin
 * @returns {Promise<boolean>} False if the visitor has cancelled.
 */
export async function runSchedule(schedule, command, begin) {
  const { runs } = await send("GET", schedule);
  const question =
    "Your last attempt showed an error, but the schedule has published since. Publish again?";
  const hasRun = runs > (runsBeforeFailure.get(schedule) ?? runs);
  if (hasRun && !(await agreed(question, "Run again", command, false))) return false;

  await begin();
  runsBeforeFailure.set(schedule, runs);
  await send("POST", `${schedule}/run`);
  runsBeforeFailure.delete(schedule);
  return true;
}

/**
 * @param {string} text
 * @param {HTMLElement | null} [output]
 */
function report(text, output) {
  if (!output?.isConnected) return say(text, "bad");
  output.dataset.kind = "bad";
  write(output, text);
}
