// Keeps the keyboard focus in place during an action, which disables its button and then replaces
// the page's content.

/**
 * The element in <main> that last had the focus. A disabled button has already lost it.
 * @type {HTMLElement | null}
 */
let last = null;

export function startFocus() {
  document.addEventListener("focusin", ({ target }) => {
    if (target instanceof HTMLElement && target.closest("main")) last = target;
  });
}

/** Returns the focus to a button that was disabled for a moment. */
export function regainFocus() {
  if (document.activeElement === document.body) last?.focus({ preventScroll: true });
}

/**
 * Calls `replace`, and moves the focus to the matching place in the new content.
 * @param {() => void} replace
 */
export function keepingFocus(replace) {
  const hasMovedOn = document.activeElement?.closest("header, footer, dialog[open]");
  const places = last?.isConnected && !hasMovedOn ? placesOf(last) : [];
  replace();

  for (const place of places) {
    const element = place();
    if (!(element instanceof HTMLElement)) continue;
    if (element.tabIndex < 0) element.tabIndex = -1;
    element.focus({ preventScroll: true });
    if (document.activeElement === element) return;
  }
}

/**
 * Returns lookups for the element's successor, best first. None of them finds another message's
 * button, so that pressing Enter twice cannot act on the wrong message.
 * @param {HTMLElement} element
 * @returns {Array<() => Element | null | undefined>}
 */
function placesOf(element) {
  const ids = [];
  for (let at = element.closest("[id]"); at; at = at.parentElement?.closest("[id]") ?? null) {
    ids.push(at.id);
  }
  const around = ids.map((id) => () => document.getElementById(id));
  const own = element.id === "" ? [] : around.slice(0, 1);
  return [...own, inSameForm(element), nextRow(element), ...around];
}

/**
 * Finds the same control in the same form. If it is gone, the form's first button has taken its
 * place, as Resume does after Pause.
 * @param {HTMLElement} element
 */
function inSameForm(element) {
  const form = element.closest("form[data-path]");
  return () => {
    if (!form) return null;
    const same = [...document.querySelectorAll("main form[data-path]")].find((other) =>
      ["data-path", "data-body", "data-command"].every(
        (name) => other.getAttribute(name) === form.getAttribute(name),
      ),
    );
    const controls = [...(same?.querySelectorAll("button, input, select, textarea") ?? [])];
    const match = controls.find((control) => nameOf(control) === nameOf(element));
    return match ?? same?.querySelector("button");
  };
}

/** @param {Element} control */
function nameOf(control) {
  return control.getAttribute("name") ?? control.textContent;
}

/**
 * Finds the row that now stands in the place of the element's row, or else the last one.
 * @param {HTMLElement} element
 */
function nextRow(element) {
  const rows = () => [...document.querySelectorAll("main .entry")];
  const index = rows().findIndex((row) => row.contains(element));
  return () => (index < 0 ? null : (rows()[index] ?? rows().at(-1))?.querySelector("summary"));
}
