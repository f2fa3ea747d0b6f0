// Page-wide helpers: showing notices, and reloading the content.

import { showCommand } from "./command.js";
import { keepingFocus } from "./focus.js";
import { localize } from "./times.js";

/** Writes a broker message into an element. Text between backticks becomes code, as in dashboard/prose.rs. */
export function write(element, text) {
  const code = (name) => Object.assign(document.createElement("code"), { textContent: name });
  element.replaceChildren(...text.split(/`([^`]*)`/).map((part, at) => (at % 2 === 0 ? part : code(part))));
}

/**
 * Shows a notice at the top of the window, and announces it to screen readers. `command` is the equivalent CLI command.
 * With `stop`, the notice's button cancels the running operation.
 */
export function say(text, kind = "good", { command = "", stop } = {}) {
  const notice = document.getElementById("notice").content.firstElementChild.cloneNode(true);
  notice.dataset.kind = kind;
  const [words, button] = notice.children;
  write(words, text);
  if (stop) button.textContent = "Stop";
  button.addEventListener("click", stop ?? (() => notice.remove()));
  showCommand(notice, command);
  document.getElementById("notices").replaceChildren(notice);
}

/** Refreshes the page before showing a success notice, so that the visitor's next action uses the new content. */
export async function done(text, command) {
  await refresh();
  say(text, "good", { command });
}

/** Fetches a dashboard page, by default the current one. Returns its <main>, or null if the broker returns an error. */
export async function fetched(address = location.href, options = {}) {
  const response = await fetch(address, { credentials: "same-origin", ...options });
  if (!response.ok) return null;
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  localize(page);
  for (const { id } of document.querySelectorAll("main details[open][id]")) page.getElementById(id)?.setAttribute("open", "");
  return page.querySelector("main");
}

/** Reloads the page's <main>, preserving focus and open rows. */
export async function refresh() {
  const fresh = await fetched();
  const main = document.querySelector("main");
  // A full reload shows the error page or the sign-in page.
  if (!fresh || !main) return location.reload();
  keepingFocus(() => main.replaceChildren(...fresh.childNodes));
  document.dispatchEvent(new Event("qwerq:refreshed"));
}
