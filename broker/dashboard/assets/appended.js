// The rows that a continued search appends to a list. A reloaded page has only the first step of its
// search, so each row remembers the address of its own step in data-step.

import { editedIn } from "./drafts.js";

/**
 * Appends the rows of a step. Those that were restored ahead of the search stay as they are.
 * @param {Element} list
 * @param {Element[]} rows
 * @param {string} step
 */
export function appendRows(list, rows, step) {
  for (const row of rows) {
    const restored = sameRow(row, list);
    if (restored) {
      restored.removeAttribute("data-ahead");
    } else {
      row.setAttribute("data-step", step);
      list.insertBefore(row, list.querySelector(":scope > [data-ahead]"));
    }
  }
}

/**
 * Adds the appended rows that hold a draft to a reloaded page, if they still exist.
 * @param {Element} fresh
 * @param {(address: string) => Promise<Element>} fetched
 */
export async function restoreEditedRows(fresh, fetched) {
  /** @type {Map<string, Element>} */
  const steps = new Map();
  for (const old of document.querySelectorAll("main [data-step]")) {
    const list = old.parentElement && fresh.querySelector(`#${CSS.escape(old.parentElement.id)}`);
    if (!list || editedIn(old, "*").length === 0 || sameRow(old, list)) continue;

    const step = old.getAttribute("data-step") ?? "";
    const page = steps.get(step) ?? (await fetched(step));
    steps.set(step, page);
    const row = sameRow(old, page);
    if (!row) continue;
    row.setAttribute("data-step", step);
    row.setAttribute("data-ahead", "");
    list.append(row);
  }
}

/**
 * Finds the row of the same message in `root`.
 * @param {Element} row
 * @param {Element} root
 */
function sameRow(row, root) {
  const id = row.querySelector("details")?.id;
  return id ? root.querySelector(`#${CSS.escape(id)}`)?.closest(".entry") : null;
}
