// The Destination menu of a list of dead letters. Its choice is stored in the tab, and applies to
// every redrive of that queue, on whichever page its button is.

/** @typedef {{ to?: string, all_groups?: boolean }} Destination Members of a redrive request. */

export function startDestination() {
  document.addEventListener("input", remember);
  document.addEventListener("qwerq:refreshed", restore);
  restore();
}

/**
 * Returns the target of a queue's redrives: the original groups, all groups, or another queue.
 * @param {string} queue
 * @returns {Destination}
 */
export function destinationOf(queue) {
  const [to, allGroups] = stored(queue);
  if (to.trim() !== "") return { to: to.trim() };
  return allGroups ? { all_groups: true } : {};
}

/**
 * @param {string} queue
 * @returns {[string, boolean]}
 */
function stored(queue) {
  /** @type {unknown} */
  const values = JSON.parse(sessionStorage.getItem(`destination of ${queue}`) ?? '["", false]');
  return /** @type {[string, boolean]} */ (values);
}

/** Returns the page's menu, if it has one. */
function menu() {
  const list = document.getElementById("letters");
  const to = list?.querySelector("[name=to]");
  const allGroups = list?.querySelector("[name=all_groups]");
  if (!(to instanceof HTMLInputElement && allGroups instanceof HTMLInputElement)) return null;
  return { queue: list?.dataset.queue ?? "", to, allGroups };
}

/** @param {Event} event */
function remember({ target }) {
  const found = menu();
  if (!found || (target !== found.to && target !== found.allGroups)) return;
  const values = [found.to.value, found.allGroups.checked];
  sessionStorage.setItem(`destination of ${found.queue}`, JSON.stringify(values));
  label(found);
}

function restore() {
  const found = menu();
  if (!found) return;
  [found.to.value, found.allGroups.checked] = stored(found.queue);
  label(found);
}

/**
 * Names the destination on its menu, which may be closed.
 * @param {{ queue: string, to: HTMLInputElement }} menu
 */
function label({ queue, to: input }) {
  const { to, all_groups: allGroups } = destinationOf(queue);
  const name = to ?? (allGroups ? "all groups" : "");
  const text = name === "" ? "Destination" : `Destination: ${name}`;
  input.closest("details")?.querySelector("summary")?.replaceChildren(text);
}
