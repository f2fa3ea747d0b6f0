// The list of dead letters: its selection, its editors, and its buttons. letter-actions.js sends the requests.

import { exactText } from "./drafts.js";
import { messageOf } from "./json.js";
import { commandOfLetters, onMatching, onSingle, refuseEdited, withFilters } from "./letter-actions.js";
import { once } from "./once.js";
import { untypedPayload } from "./values.js";

/** The text that an editor held in its other format, by the editor's id. */
const otherTexts = new Map();

export function startDeadLetters() {
  document.addEventListener("click", clicked);
  document.addEventListener("change", picked);
  document.addEventListener("qwerq:refreshed", picked);
  for (const name of ["pointerover", "focusin"]) document.addEventListener(name, titled);
  picked();
}

const page = () => document.getElementById("letters");
const boxes = () => [...page().querySelectorAll("input[name=letter]")];
const picks = () => boxes().filter((box) => box.checked);

/** Updates the labels and visibility of the buttons to match the selection. */
function picked(event) {
  if (!page()) return;
  if (event?.target?.name === "form") written(event.target);
  if (event?.target?.id === "pick-all") boxes().forEach((box) => (box.checked = event.target.checked));
  const count = picks().length;
  const all = document.getElementById("pick-all");
  if (all) all.checked = count > 0 && count === boxes().length;
  for (const button of page().querySelectorAll("[data-some]")) {
    button.hidden = count === 0;
    button.textContent = `${button.dataset.some} ${count} selected`;
  }
  for (const button of page().querySelectorAll("[data-scope=all]")) button.hidden = count > 0;
}

/** Switches the editor's format, so that a payload that the contract cannot decode can be rewritten as JSON. */
function written(select) {
  const area = select.closest("[data-id]").querySelector("textarea");
  const other = otherTexts.get(area.id) ?? "{}";
  otherTexts.set(area.id, area.value);
  area.value = other;
}

function titled({ target }) {
  const button = target.closest?.("button[data-letters]");
  if (!button || button.dataset.scope === "edited") return;
  const all = [{ queue: page().dataset.queue, choice: withFilters({}) }];
  button.title = commandOfLetters(button.dataset.letters, button.dataset.scope === "all" ? all : chosen(button));
}

function clicked(event) {
  const button = event.target.closest("button[data-letters]");
  if (!button || !page()) return;
  const { letters: verb, scope } = button.dataset;
  const entry = button.closest("[data-id]");
  const subject = entry?.dataset.position ?? `${verb} ${scope}`;
  once(`letters ${subject}`, { buttons: [button], output: entry?.querySelector("output") }, async (begin) => {
    if (scope === "all") return onMatching({ verb, begin }, [page().dataset.queue], {}, "");
    if (verb === "redrive" && scope === "some") refuseEdited(picks().map((box) => box.closest("[data-id]")));
    try {
      await onSingle({ verb, begin }, chosen(button), scope === "edited" ? await edited(entry) : null);
    } catch (problem) {
      const path = problem.body?.details?.path;
      if (path) problem.message = `${path}: ${problem.message}`;
      if (scope === "edited") entry.querySelector("textarea").focus();
      throw problem;
    }
  });
}

/** Returns a selection for each dead letter that a button applies to. Several dead letters may have the same id. */
function chosen(button) {
  const entries = (button.dataset.scope === "some" ? picks() : [button]).map((one) => one.closest("[data-id]"));
  return entries.map(({ dataset: { id, group, position, failedAt } }) => {
    const time = failedAt === "" ? {} : { since: failedAt, until: new Date(Date.parse(failedAt) + 1).toISOString() };
    return { queue: page().dataset.queue, choice: { ids: [id], group: group || undefined, ...time, from_seq: Number(position), max: 1 } };
  });
}

/** Returns the edited payload, as JSON, text or base64. */
function edited(entry) {
  const area = entry.querySelector("textarea");
  const chosen = entry.querySelector("[name=form]")?.value;
  const form = chosen ?? area.dataset.form;
  if (form === "base64") return { payload_base64: area.value.trim() };
  if (form === "json") return { body: messageOf(area.value) };
  // Only the page of a queue with a contract offers a choice.
  return chosen ? { payload_text: exactText(area) } : untypedPayload(exactText(area));
}
