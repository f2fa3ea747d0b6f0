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

/** Asks before a page load discards a long text, and remembers the line endings of a pasted one. */
export function startDrafts() {
  addEventListener("beforeunload", (event) => {
    if (editedIn(document.body, "textarea[data-guarded]").length > 0) event.preventDefault();
  });
  document.addEventListener("beforeinput", ({ target, data }) => {
    if (target instanceof HTMLTextAreaElement && data) inserting(target, data, false);
  });
  document.addEventListener("paste", ({ target, clipboardData }) => {
    if (!(target instanceof HTMLTextAreaElement)) return;
    inserting(target, clipboardData?.getData("text") ?? "", true);
  });
}

/**
 * Returns the controls that match `selector` and hold a draft.
 * @param {Element} root
 * @param {string} selector
 */
export function editedIn(root, selector) {
  return controlsIn(root).filter((control) => control.matches(selector) && isDraft(control));
}

/**
 * Returns the value of a control with its original line endings, which a textarea turns into LF.
 * @param {Control} control
 */
export function exactText(control) {
  return control.hasAttribute("data-crlf") ? control.value.replaceAll("\n", "\r\n") : control.value;
}

/**
 * Adopts the line endings of an inserted text, unless the editor keeps lines of its own.
 * @param {HTMLTextAreaElement} area
 * @param {string} text
 * @param {boolean} isOriginal Whether the browser has not yet changed its line endings.
 */
function inserting(area, text, isOriginal) {
  const kept = area.value.slice(0, area.selectionStart) + area.value.slice(area.selectionEnd);
  if (kept.includes("\n")) return;
  if (text.includes("\r\n")) area.toggleAttribute("data-crlf", true);
  else if (isOriginal && text.includes("\n")) area.removeAttribute("data-crlf");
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
  to.toggleAttribute("data-crlf", from.hasAttribute("data-crlf"));
}
