// Redrives and purges dead letters, for every button that does so. The broker counts a selection
// when the dialog opens, and the request is limited to what was counted.

import { send } from "./api.js";
import { withBody } from "./command.js";
import { agreedRate, confirmed, withRate } from "./confirm.js";
import { destinationOf } from "./destination.js";
import { editedIn } from "./drafts.js";
import { done, refresh } from "./page.js";
import { redrive } from "./redrive.js";
import { isRevealed } from "./reveal.js";

/**
 * @typedef {Record<string, unknown> & { max?: number, ids?: string[] }} Choice A request body.
 * @typedef {{ queue: string, choice: Choice, kept?: number }} Selection `kept` counts the matching
 *   dead letters that a purge leaves in `QUEUE.dlq`.
 * @typedef {{ verb: string, begin: () => Promise<void> }} Action
 */

const whole = new Intl.NumberFormat("en-US");

/** The list of dead letters on this page, if there is one. */
const list = () => document.getElementById("letters");

/**
 * Returns the route of an action. On a page with real values, it may select and edit by them.
 * @param {string} queue
 * @param {string} verb
 */
function pathOf(queue, verb) {
  return `/api/v1/queues/${queue}/dlq/${verb}${isRevealed() ? "?reveal=true" : ""}`;
}

/**
 * Acts on all dead letters of some queues that match `choice`, and the page's own filters.
 * @param {Action} action
 * @param {string[]} queues
 * @param {Choice} choice
 * @param {string} routerCommand The command for all queues, or empty if there is only one.
 */
export async function onMatching(action, queues, choice, routerCommand) {
  if (list()?.hasAttribute("data-by-text")) {
    throw new Error(
      "A search for text cannot limit this button. Select the dead letters in the list, or " +
        "search with an expression.",
    );
  }
  if (action.verb === "redrive") refuseEdited([...document.querySelectorAll("#letters .entry")]);
  const all = await Promise.all(
    queues.map((queue) => counted(action.verb, queue, withFilters(choice))),
  );
  const selections = all.filter((selection) => selection.choice.max !== 0);
  if (selections.length === 0) {
    await refresh();
    const kept = keptText(all);
    throw new Error(kept ? `Nothing was purged.${kept}` : "No dead letter matches any more.");
  }
  const isOneCommand = routerCommand !== "" && !queues.some(hasDestination);
  const command = isOneCommand ? routerCommand : commandOfLetters(action.verb, selections);
  await run(action, selections, command, true);
}

/**
 * Throws if one of these dead letters is edited, because a redrive would send the original.
 * @param {Element[]} entries
 */
export function refuseEdited(entries) {
  const edited = entries.filter((entry) => editedIn(entry, "textarea").length > 0);
  if (edited.length === 0) return;
  const numbers = edited.map((entry) => entry.querySelector(".seq")?.textContent).join(", ");
  throw new Error(
    `Nothing was done, because this would discard your edit of dead letter ${numbers}. ` +
      "Press its own button first: Redrive as edited, or Redrive unchanged.",
  );
}

/**
 * Acts on single dead letters.
 * @param {Action} action
 * @param {Selection[]} selections
 * @param {Choice | null} payload The members of an edited payload, which no command can send.
 */
export function onSingle(action, selections, payload) {
  const command = payload ? "" : commandOfLetters(action.verb, selections);
  const edited = selections.map((it) => ({ ...it, choice: { ...it.choice, ...payload } }));
  return run(action, edited, command, false);
}

/**
 * Returns `choice`, narrowed by the page's search and filters.
 * @param {Choice} choice
 * @returns {Choice}
 */
export function withFilters(choice) {
  return { ...JSON.parse(list()?.dataset.filter ?? "{}"), ...choice };
}

/**
 * Returns one command for each selection.
 * @param {string} verb
 * @param {Selection[]} selections
 */
export function commandOfLetters(verb, selections) {
  const lines = selections.map(({ queue, choice }) => {
    const target = verb === "redrive" ? destinationOf(queue) : {};
    return withBody(`qwer-q dlq ${verb} ${queue}`, { ...choice, ...target, id: choice.ids?.[0] });
  });
  return lines.join("\n");
}

/**
 * Counts the dead letters that an action applies to, and limits the choice to them.
 * @param {string} verb
 * @param {string} queue
 * @param {Choice} choice
 * @returns {Promise<Selection>}
 */
async function counted(verb, queue, choice) {
  const query = new URLSearchParams(/** @type {Record<string, string>} */ (choice));
  if (isRevealed()) query.set("reveal", "true");
  /** @type {{ kinds: Array<{ count: number, last_at: string }>, others: number, kept?: number }} */
  const answer = await send("GET", `/api/v1/queues/${queue}/dlq/by-error?${query}`);
  const { kinds, others } = answer;
  const kept = verb === "purge" ? (answer.kept ?? 0) : 0;
  const max = kinds.reduce((sum, kind) => sum + kind.count, others) - kept;
  // The rare kinds come without their times.
  if (max === 0 || others > 0) return { queue, kept, choice: { ...choice, max } };
  const newest = Math.max(...kinds.map((kind) => Date.parse(kind.last_at)));
  return { queue, kept, choice: { ...choice, until: new Date(newest + 1).toISOString(), max } };
}

/**
 * Returns a sentence, with a leading space, about each queue whose dead letters a purge keeps.
 * @param {Selection[]} selections
 */
function keptText(selections) {
  const sentences = selections.map(({ queue, kept }) =>
    kept ? ` Kept in ${queue}.dlq: ${whole.format(kept)}. Select them to purge them.` : "",
  );
  return sentences.join("");
}

/**
 * @param {Action} action
 * @param {Selection[]} selections
 * @param {string} command
 * @param {boolean} asksRate
 */
async function run({ verb, begin }, selections, command, asksRate) {
  const count = selections.reduce((sum, { choice }) => sum + (choice.max ?? 0), 0);
  const letters = count === 1 ? "one dead letter" : `${whole.format(count)} dead letters`;
  if (verb === "purge") {
    const removes = `This removes ${letters} permanently.${keptText(selections)}`;
    const text = `${removes} Type the queue's name to confirm:`;
    if (!(await confirmed(selections[0].queue, text, command))) return;
    await begin();
    return finish(await purge(selections), count, command);
  }

  const requests = selections.map(({ queue, choice }) => ({
    path: pathOf(queue, "redrive"),
    choice: { ...choice, ...destinationOf(queue) },
  }));
  const text = `This redelivers ${letters}. ${describedDestinations(selections)}`;
  const rate = asksRate ? await agreedRate(text, `Redrive ${whole.format(count)}`, command) : "";
  if (rate === null) return;
  await begin();
  return finish(await redrive(requests, rate), count, withRate(command, rate));
}

/** @param {Selection[]} selections */
function describedDestinations(selections) {
  const queues = [...new Set(selections.map(({ queue }) => queue))];
  const sentences = [];
  for (const queue of queues.filter(hasDestination)) {
    const subject = queues.length === 1 ? "They" : `Those of ${queue}`;
    sentences.push(`${subject} go to ${destinationOf(queue).to ?? "every group"}.`);
  }
  if (sentences.length < queues.length) {
    const subject = sentences.length === 0 ? "They" : "The others";
    sentences.push(`${subject} go back to the groups in which they failed.`);
  }
  return sentences.join(" ");
}

/** @param {string} queue */
function hasDestination(queue) {
  return Object.keys(destinationOf(queue)).length > 0;
}

/** @param {Selection[]} selections */
async function purge(selections) {
  let purged = 0;
  for (const { queue, choice } of selections) {
    purged += (await send("POST", pathOf(queue, "purge"), choice)).purged;
  }
  return { text: `Purged: ${purged}.${keptText(selections)}`, found: purged };
}

/**
 * Shows the outcome, and how many of the counted dead letters were gone.
 * @param {{ text: string, found: number | null }} outcome `found` is null if it is unknown.
 * @param {number} count
 * @param {string} command
 */
function finish({ text, found }, count, command) {
  if (found === 0) {
    const subject = count === 1 ? "The dead letter is" : "The dead letters are";
    throw new Error(`${subject} no longer there, so nothing was done.`);
  }
  const gone = found !== null && found < count ? ` No longer there: ${count - found}.` : "";
  return done(text + gone, command);
}
