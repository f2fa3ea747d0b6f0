// Submits the forms that change the broker.
//
// A form with data-method and data-path is sent to the API as JSON, and then the page's <main> is reloaded. The submit
// button's data attributes override the form's. Errors are shown in the form's <output>. Events are delegated from the
// document, so that reloaded forms work too.
//
// | attribute | meaning |
// |---|---|
// | data-body | JSON that is merged with the form's values |
// | data-queues | the request is sent once per queue, with `{queue}` in the path replaced by its name |
// | data-confirm, data-confirm-text | the visitor must type this name first; data-preview is a path that returns the counts for the text |
// | data-question, data-yes | the visitor must confirm first |
// | data-done, data-not-removed | the notice shown afterwards; the second if the response has `removed: false` |

import { send } from "./api.js";
import { commandOf } from "./command.js";
import { agreed, agreedRate, confirmed, withRate } from "./confirm.js";
import { regainFocus } from "./focus.js";
import { done, refresh, say, write } from "./page.js";
import { redrive } from "./redrive.js";
import * as units from "./units.js";

/** Maximum number of notes shown after a request for several queues. */
const NOTES_MAX = 3;

export function startActions() {
  document.addEventListener("submit", (event) => {
    const form = event.target;
    if (!form.dataset.path && !event.submitter?.dataset.path) return;
    event.preventDefault();
    act(form, event.submitter);
  });
}

/** Returns a form's values as an object. With data-changed, it includes only the changed ones. */
function collected(form) {
  const body = {};
  for (const control of form.elements) {
    if (!control.name || control.disabled) continue;
    if (control.type === "checkbox") {
      if (control.checked) body[control.name] = true;
      continue;
    }
    const initial = control.dataset.initial ?? "";
    if (form.hasAttribute("data-changed") ? control.value === initial : control.value === "") continue;
    const read = units[control.dataset.type];
    try {
      body[control.name] = control.value.trim() === "inherit" ? "inherit" : read ? read(control.value) : control.value;
    } catch (error) {
      control.focus();
      throw control.dataset.key ? new Error(`\`${control.dataset.key}\`: ${error.message}`) : error;
    }
  }
  return body;
}

/** Fills the placeholders of a path such as `/api/v1/queues/{name}`, and removes those members from `body`. */
function filled(path, body) {
  return path.replace(/\{(\w+)\}/g, (_, name) => {
    const value = body[name] ?? "";
    delete body[name];
    return encodeURIComponent(value);
  });
}

/** Fills the placeholders of a template such as `Removed {messages} messages` from a response. */
function sentence(template, answer) {
  return template.replace(/\{(\w+)\}/g, (_, name) => String(answer?.[name] ?? 0));
}

/** Sends the request for every queue, and then throws if any failed. A queue that has been deleted is not a failure. */
async function sendForEach({ method, path, queues }, body) {
  const outcomes = await Promise.allSettled(queues.split(" ").map((queue) => send(method, filled(path, { queue }), body)));
  const failed = outcomes.filter(({ reason }) => reason && reason.code !== "queue-not-found");
  if (failed.length > 0) throw new Error(`${failed.length} of ${outcomes.length} job types were not changed: ${failed[0].reason.message}`);
  const notes = outcomes.flatMap(({ value }) => value?.notes ?? []);
  const retried = outcomes.reduce((sum, { value }) => sum + (value?.retried ?? 0), 0);
  return { notes: [...new Set(notes)].slice(0, NOTES_MAX), retried };
}

async function act(form, submitter) {
  const data = { ...form.dataset, ...submitter?.dataset };
  const output = form.querySelector("output");
  const buttons = [...form.querySelectorAll("button")].filter((button) => !button.disabled);
  try {
    const command = commandOf(form, submitter);
    if (data.path.endsWith("/dlq/redrive")) {
      const rate = await agreedRate(data.question, data.yes, command);
      if (rate === null) return;
      buttons.forEach((button) => (button.disabled = true));
      const paths = data.queues ? data.queues.split(" ").map((queue) => filled(data.path, { queue })) : [data.path];
      return await done(await redrive(paths, [JSON.parse(data.body)], rate), withRate(command, rate));
    }
    if (data.question && !(await agreed(data.question, data.yes, command, submitter?.classList.contains("danger")))) return;
    const counts = data.preview ? await send("GET", data.preview) : null;
    if (data.confirm && !(await confirmed(data.confirm, sentence(data.confirmText ?? "", counts), command))) return;
    const body = { ...JSON.parse(data.body ?? "{}"), ...collected(form) };
    buttons.forEach((button) => (button.disabled = true));
    const answer = await (data.queues ? sendForEach(data, body) : send(data.method, filled(data.path, body), body));
    if (data.then?.startsWith("/")) return location.assign(data.then.replace("{name}", encodeURIComponent(answer?.name ?? "")));
    if (data.notRemoved && !answer.removed) return await refresh().then(() => say(data.notRemoved, "bad"));
    const stored = (answer?.verdict?.warnings ?? []).filter(({ rule }) => rule === "stored-messages");
    const notes = [...(answer?.notes ?? []), ...stored.map(({ path, what }) => `${path}: ${what}`)].map((note) => `${note}.`);
    await done([sentence(data.done ?? "Done.", { ...answer, ...answer?.effect }), ...notes].join(" "), command);
  } catch (problem) {
    if (output?.isConnected) {
      output.dataset.kind = "bad";
      write(output, problem.message);
    } else {
      say(problem.message, "bad");
    }
    const named = problem.body?.details?.field;
    if (named) form.elements[named]?.focus();
  } finally {
    buttons.forEach((button) => (button.disabled = false));
    regainFocus();
  }
}
