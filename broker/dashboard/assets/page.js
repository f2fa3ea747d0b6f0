// Page-wide helpers: showing notices, and reloading the content.

import { Problem } from "./api.js";
import { restoreEditedRows } from "./appended.js";
import { commandOf, showCommand } from "./command.js";
import { carryDrafts } from "./drafts.js";
import { keepingFocus } from "./focus.js";
import { noteLogin } from "./login.js";
import { isRevealed } from "./reveal.js";
import { showStale } from "./stale.js";
import { localize } from "./times.js";

/** How long an action waits for the page that shows its result. */
const REFRESH_TIMEOUT_MS = 30_000;

/** Writes a broker message into an element. Text between backticks becomes code, as in dashboard/prose.rs. */
export function write(element, text) {
  const code = (name) => Object.assign(document.createElement("code"), { textContent: name });
  element.replaceChildren(...text.split(/`([^`]*)`/).map((part, at) => (at % 2 === 0 ? part : code(part))));
}

/**
 * Shows a notice at the top of the window, and announces it to screen readers. `command` is the equivalent CLI command.
 * With `stop`, the notice's button cancels the running operation, and the notice stays until its caller removes it.
 * @param {string} text
 * @param {string} [kind]
 * @param {{ command?: string, stop?: () => void }} [options]
 */
export function say(text, kind = "good", { command = "", stop } = {}) {
  const notice = document.getElementById("notice").content.firstElementChild.cloneNode(true);
  notice.dataset.kind = kind;
  const [words, button] = notice.children;
  write(words, text);
  if (stop) button.textContent = "Stop";
  button.addEventListener("click", stop ?? (() => notice.remove()));
  showCommand(notice, command);
  notice.toggleAttribute("data-running", stop !== undefined);
  const notices = document.getElementById("notices");
  for (const earlier of notices.querySelectorAll(":scope > :not([data-running])")) earlier.remove();
  notices.append(notice);
  return notice;
}

/** Refreshes the page before showing a success notice, so that the visitor's next action uses the new content. */
export async function done(text, command) {
  await refresh();
  say(text, "good", { command });
}

/** Fetches a dashboard page, by default the current one, and returns its <main>. Throws a `Problem` for an error page. */
export async function fetched(address = location.href, options = {}) {
  const wasRevealed = isRevealed();
  const response = await fetch(address, { credentials: "same-origin", headers: { accept: "text/html" }, ...options });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (response.ok || response.status === 401) noteLogin(response.ok);
  // The login has ended during the request, and its real values must not come back.
  if (wasRevealed && !isRevealed()) throw new Problem(401, { detail: "Your login has ended." });
  if (!response.ok || !page.querySelector("main")) {
    const problem = new Problem(response.status, { detail: page.querySelector("[data-error]")?.textContent });
    throw Object.assign(problem, { leader: page.querySelector("[data-leader]")?.href });
  }
  localize(page);
  for (const { id } of document.querySelectorAll("main details[open][id]")) page.getElementById(id)?.setAttribute("open", "");
  return page.querySelector("main");
}

/** Replaces the content of `part` with that of `fresh`, preserving the visitor's input and focus. */
export function replace(part, fresh) {
  carryDrafts(part, fresh);
  const swap = () => part.replaceChildren(...fresh.childNodes);
  if (part.matches("main, :focus-within")) keepingFocus(swap);
  else swap();
  for (const form of part.querySelectorAll("form[data-changed]")) showCommand(form, commandOf(form));
}

/** Reloads the page's <main>. If that fails, the page stays as it is, and says why. */
export async function refresh() {
  const signal = AbortSignal.timeout(REFRESH_TIMEOUT_MS);
  let fresh;
  try {
    fresh = await fetched(location.href, { signal });
    await restoreEditedRows(fresh, (address) => fetched(address, { signal }));
  } catch (problem) {
    return showStale(problem);
  }
  replace(document.querySelector("main"), fresh);
  showStale(null);
  document.dispatchEvent(new Event("qwerq:refreshed"));
}
