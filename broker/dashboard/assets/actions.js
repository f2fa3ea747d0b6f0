// Submits the forms that change the broker.
//
// A form with data-method and data-path is sent to the API as JSON, and then the page's <main> is reloaded. The submit
// button's data attributes override the form's. Errors are shown in the form's <output>. Events are delegated from the
// document, so that reloaded forms work too.
//
// | attribute | meaning |
// |---|---|
// | data-body | JSON that is merged with the form's values |
// | data-changed | only the values that differ from their data-initial are sent |
// | data-creates | the request is refused if a queue has the form's `name` already |
// | data-queues | the request is sent once per queue, with `{queue}` in the path replaced by its name |
// | data-confirm, data-confirm-text | the visitor must type this name first |
// | data-question, data-yes | the visitor must confirm first; with data-asks-if, only if that count is above 0 |
// | data-preview | a path that returns the counts for the text of the dialog |
// | data-bound | a query, filled from the preview, that limits the request to what the dialog has counted |
// | data-destructive | the button of the dialog is marked as dangerous |
// | data-done, data-not-removed | the notice shown afterwards; the second if the response has `removed: false` |

import { send } from "./api.js";
import { commandOf } from "./command.js";
import { agreed, confirmed } from "./confirm.js";
import { sendJudged } from "./harm.js";
import { onMatching } from "./letter-actions.js";
import { once, runSchedule } from "./once.js";
import { done, refresh, say } from "./page.js";
import { membersOf } from "./values.js";

/** Maximum number of notes shown after a request for several queues. */
const NOTES_MAX = 3;

const PLACEHOLDER = /\{([\w.]+)\}/g;

export function startActions() {
  document.addEventListener("submit", (event) => {
    const { target: form, submitter } = event;
    const data = { ...form.dataset, ...submitter?.dataset };
    if (!data.path) return;
    event.preventDefault();
    const place = { buttons: [...form.querySelectorAll("button")], output: form.querySelector("output") };
    once([data.method, data.path, data.body, data.command, data.line].join(), place, (begin) => {
      const [, queue, verb] = /^\/api\/v1\/queues\/([^/]+)\/dlq\/(redrive|purge)$/.exec(data.path) ?? [];
      if (!verb) return act(form, submitter, data, begin);
      return onMatching({ verb, begin }, data.queues ? data.queues.split(" ") : [queue], JSON.parse(data.body), data.queues ? data.line : "");
    });
  });
}

/** Returns the controls whose values are sent. */
function given(form) {
  const isGiven = (control) => control.value !== (form.hasAttribute("data-changed") ? (control.dataset.initial ?? "") : "");
  return [...form.elements].filter((control) => control.name && !control.disabled && isGiven(control));
}

/** Fills the placeholders of a path such as `/api/v1/queues/{name}`, and removes those members from `body`. */
function filled(path, body) {
  return path.replace(PLACEHOLDER, (_, name) => {
    const value = body[name] ?? "";
    delete body[name];
    return encodeURIComponent(value);
  });
}

const valueAt = (path, answer) => path.split(".").reduce((object, name) => object?.[name], answer) ?? 0;

/** Fills the placeholders of a template such as `Removed {records.count} records` from a response. */
function sentence(template, answer) {
  return template.replace(PLACEHOLDER, (_, path) => String(valueAt(path, answer)));
}

/** Sends the request for every queue, and then throws if any failed. A missing queue or group is not a failure. */
async function sendForEach({ method, path, queues }, body) {
  const outcomes = await Promise.allSettled(queues.split(" ").map((queue) => send(method, filled(path, { queue }), body)));
  const failed = outcomes.filter(({ reason }) => reason && !["queue-not-found", "group-not-found"].includes(reason.code));
  if (failed.length > 0) throw new Error(`The request failed for ${failed.length} of ${outcomes.length} job types: ${failed[0].reason.message}`);
  const notes = outcomes.flatMap(({ value }) => value?.notes ?? []);
  const retried = outcomes.reduce((sum, { value }) => sum + (value?.retried ?? 0), 0);
  return { notes: [...new Set(notes)].slice(0, NOTES_MAX), retried };
}

/**
 * Asks for confirmation with the current counts. Returns the query that limits the request to them, or null if the visitor
 * declines. A request without such a limit has an empty query, and is confirmed again if the counts grow meanwhile.
 */
async function confirmedQuery(data, values, command, isDestructive) {
  const template = data.confirmText || data.question;
  if (!template) return "";
  const count = async () => ({ ...values, ...(data.preview ? await send("GET", filled(data.preview, { ...values })) : {}) });
  const before = await count();
  if (data.asksIf && before[data.asksIf] === 0) return "";
  const text = sentence(template, before);
  if (!(await (data.confirm ? confirmed(data.confirm, text, command) : agreed(text, data.yes, command, isDestructive)))) return null;
  if (data.bound) return `?${sentence(data.bound, before)}`;

  const after = await count();
  const counts = data.asksIf ? [data.asksIf] : [...template.matchAll(PLACEHOLDER)].map(([, path]) => path);
  if (!counts.some((path) => valueAt(path, after) > valueAt(path, before))) return "";
  const again = sentence(template, after).replace(/ Type [^.]*:$/, "");
  const isAgreed = await agreed(`Nothing was done yet, because more messages have arrived. ${again} This includes any that arrive until you confirm.`, "Confirm again", command, true);
  return isAgreed ? "" : null;
}

/** Throws if the queue exists, in which case the API would report success. */
async function checkIsNew(name) {
  const { queues } = await send("GET", `/api/v1/queues?limit=1000&search=${encodeURIComponent(name)}`);
  const found = queues.find((queue) => queue.name === name);
  if (found) throw new Error(`The ${found.options.mode} ${name} exists already. Choose another name.`);
}

async function act(form, submitter, data, begin) {
  const command = commandOf(form, submitter);
  const [, schedule] = /^(.*\/schedules\/[^/]+)\/run$/.exec(data.path) ?? [];
  if (schedule) return (await runSchedule(schedule, command, begin)) && done(data.done, command);

  const sent = given(form).map((control) => [control, control.value]);
  const body = { ...JSON.parse(data.body || "{}"), ...(await membersOf(given(form))) };
  if ("creates" in data) await checkIsNew(body.name);
  const query = await confirmedQuery(data, body, command, "destructive" in data || submitter?.classList.contains("danger"));
  if (query === null) return;
  await begin();
  const answer = await (data.queues ? sendForEach(data, body) : sendJudged(data.method, filled(data.path, body) + query, body, command)).catch((problem) => {
    form.elements[problem.body?.details?.field]?.focus();
    throw problem;
  });
  if (answer === undefined) return;
  // What is saved is no draft any more, so the refresh shows it as the broker has stored it.
  if (form.hasAttribute("data-changed")) for (const [control, value] of sent) control.dataset.initial = value;

  if (data.then?.startsWith("/")) return location.assign(data.then.replace("{name}", encodeURIComponent(answer?.name ?? "")));
  if (data.notRemoved && !answer.removed) return await refresh().then(() => say(data.notRemoved, "bad"));
  const stored = (answer?.verdict?.warnings ?? []).filter(({ rule }) => rule === "stored-messages");
  const notes = [...(answer?.notes ?? []), ...stored.map(({ path, what }) => `${path}: ${what}`)].map((note) => `${note}.`);
  await done([sentence(data.done ?? "Done.", { ...answer, ...answer?.effect }), ...notes].join(" "), command);
}
