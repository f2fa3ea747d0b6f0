// Redrives or purges one, some or all dead letters, and redrives a dead letter with an edited payload.

import { send } from "./api.js";
import { withBody } from "./command.js";
import { agreedRate, confirmed, withRate } from "./confirm.js";
import { regainFocus } from "./focus.js";
import { done, fetched, say, write } from "./page.js";
import { redrive } from "./redrive.js";
import { isRevealed } from "./reveal.js";
import * as units from "./units.js";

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
  area.dataset.form = select.value;
  area.value = select.value === "json" ? "{}" : area.defaultValue;
}

function titled({ target }) {
  const button = target.closest?.("button[data-letters]");
  if (button) button.title = commandOf(button);
}

/** Returns one command per dead letter, because the CLI takes a single id. The CLI cannot edit a payload. */
function commandOf(button) {
  const { letters: verb, scope } = button.dataset;
  if (scope === "edited") return "";
  const choices = chosen(scope, button.closest("[data-id]")).flatMap(({ ids = [null], ...choice }) => ids.map((id) => ({ ...choice, id })));
  const line = (choice) => withBody(`qwer-q dlq ${verb} ${page().dataset.queue}`, { ...choice, ...(verb === "redrive" ? target() : {}) });
  return choices.map(line).join("\n");
}

async function clicked(event) {
  const button = event.target.closest("button[data-letters]");
  if (!button || !page()) return;
  const { letters: verb, scope } = button.dataset;
  const path = `/api/v1/queues/${encodeURIComponent(page().dataset.queue)}/dlq/${verb}${isRevealed() ? "?reveal=true" : ""}`;
  const entry = button.closest("[data-id]");
  const command = commandOf(button);
  // Fetch the current count and filter, rather than using those from when the page was loaded.
  const now = scope === "all" ? ((await fetched().catch(() => null))?.querySelector("#letters") ?? page()) : null;
  const choices = now ? [JSON.parse(now.dataset.filter)] : chosen(scope, entry);
  const rate = await meant(verb, scope, now?.dataset.count ?? String(scope === "some" ? picks().length : 1), command);
  if (rate === null) return;
  button.disabled = true;
  try {
    if (verb === "purge") return await done(await purge(path, choices), command);
    const requests = choices.map((choice) => ({ ...choice, ...target(), ...edited(scope, entry) }));
    await done(await redrive([path], requests, rate), withRate(command, rate));
  } catch (problem) {
    const path = problem.body?.details?.path;
    const output = entry?.querySelector("output");
    const text = path ? `${path}: ${problem.message}` : problem.message;
    if (output) {
      output.dataset.kind = "bad";
      write(output, text);
      if (scope === "edited") entry.querySelector("textarea").focus();
    } else {
      say(text, "bad");
    }
  } finally {
    button.disabled = false;
    regainFocus();
  }
}

/**
 * Returns the selection as request bodies, one per group, because a message has a separate dead letter for each group
 * in which it failed.
 */
function chosen(scope, entry) {
  if (scope === "all") return [JSON.parse(page().dataset.filter)];
  const entries = scope === "some" ? picks().map((box) => box.closest("[data-id]")) : [entry];
  const groups = Map.groupBy(entries, (one) => one.dataset.group);
  return [...groups].map(([group, letters]) => ({ ids: letters.map((one) => one.dataset.id), ...(group === "" ? {} : { group }) }));
}

/** Asks for confirmation before a purge, or a redrive of all dead letters. Returns the rate limit, or null if cancelled. */
async function meant(verb, scope, count, command) {
  if (verb === "redrive" && scope !== "all") return "";
  const letters = count === "1" ? "one dead letter" : `${count} dead letters`;
  if (verb === "purge") {
    return (await confirmed(page().dataset.queue, `This removes ${letters} permanently. Type the queue's name to confirm:`, command)) ? "" : null;
  }
  const { to, all_groups } = target();
  const where = to ? `They go to ${to}.` : all_groups ? "Every group gets them." : "They go back to the groups in which they failed.";
  return agreedRate(`This redelivers ${letters}. ${where}`, `Redrive ${count}`, command);
}

/** Returns the edited payload, as JSON, text or base64. */
function edited(scope, entry) {
  if (scope !== "edited") return {};
  const area = entry.querySelector("textarea");
  if (area.dataset.form === "base64") return { payload_base64: area.value.trim() };
  if (area.dataset.form === "text") return { payload_text: area.value };
  try {
    return { body: units.json(area.value) };
  } catch (error) {
    throw new Error(`this is not JSON: ${error.message}`);
  }
}

/** Returns the target of a redrive: the original groups, all groups, or another queue. */
function target() {
  const to = page().querySelector("[name=to]")?.value.trim() ?? "";
  if (to !== "") return { to };
  return page().querySelector("[name=all_groups]")?.checked ? { all_groups: true } : {};
}

async function purge(path, choices) {
  let purged = 0;
  let kept = "";
  for (const choice of choices) {
    const answer = await send("POST", path, choice);
    purged += answer.purged;
    kept = answer.kept ? ` Kept in ${page().dataset.queue}.dlq: ${answer.kept}. Select them to purge them.` : "";
  }
  return `Purged: ${purged}.${kept}`;
}
