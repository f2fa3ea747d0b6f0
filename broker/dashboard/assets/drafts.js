// Keeps what the visitor has typed or chosen when a part of the page is replaced by a newer one.

/** @typedef {HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement} Control */

/**
 * Copies the drafts in `old` to the same controls in `fresh`.
 * @param {Element} old
 * @param {Element} fresh
 */
export function carryDrafts(old, fresh) {
  const successors = new Map(controlsIn(fresh).map((control) => [keyOf(control), control]));
  for (const control of controlsIn(old)) {
    const successor = successors.get(keyOf(control));
    if (!successor || !(isDraft(control) || isImplicitChoice(control))) continue;
    copy(control, successor);

    // A choice in a menu changes what other buttons do, so it stays in view.
    if (control.closest("details.menu[open]")) {
      successor.closest("details")?.setAttribute("open", "");
    }
  }
}

/** Returns whether leaving the page would discard something. */
export function hasDrafts() {
  return controlsIn(document.body).some((control) => control.closest("main") && isDraft(control));
}

/**
 * @param {Element} root
 * @returns {Control[]}
 */
function controlsIn(root) {
  const controls = root.querySelectorAll("input:not([type=hidden]), select, textarea");
  return /** @type {Control[]} */ ([...controls]);
}

/**
 * Identifies a control by its row, its form and its name, and never by its position.
 * @param {Control} control
 */
function keyOf(control) {
  const row = control.closest(".entry")?.querySelector("details")?.id;
  const form = control.closest("form");
  const target = ["id", "action", "data-path", "data-body", "data-command"];
  const ofForm = target.map((name) => form?.getAttribute(name));
  return JSON.stringify([row, ofForm, control.id, control.name]);
}

/**
 * Returns whether a control differs from what the page came with, or from what was saved since.
 * @param {Control} control
 */
function isDraft(control) {
  const saved = control.dataset.initial;
  if (saved !== undefined) return control.value !== saved;
  if (control instanceof HTMLSelectElement) {
    const initial = [...control.options].findIndex((option) => option.defaultSelected);
    return control.selectedIndex !== Math.max(initial, 0);
  }
  return isBox(control)
    ? control.checked !== control.defaultChecked
    : control.value !== control.defaultValue;
}

/**
 * Returns whether a list shows its first entry, which may be another one on the newer page.
 * @param {Control} control
 */
function isImplicitChoice(control) {
  return control instanceof HTMLSelectElement && !control.querySelector("[selected]");
}

/**
 * @param {Control} control
 * @returns {control is HTMLInputElement & { type: "checkbox" | "radio" }}
 */
function isBox(control) {
  return control.type === "checkbox" || control.type === "radio";
}

/**
 * @param {Control} from
 * @param {Control} to
 */
function copy(from, to) {
  if (isBox(from) && isBox(to)) {
    to.checked = from.checked;
    return;
  }
  // A choice that no longer exists stays chosen, so that the broker refuses it.
  if (to instanceof HTMLSelectElement && ![...to.options].some((it) => it.value === from.value)) {
    to.add(new Option(from.value));
  }
  to.value = from.value;
}
