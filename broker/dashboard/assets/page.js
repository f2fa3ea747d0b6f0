// What the modules do to the page as a whole: say something at its top, and fetch its content anew.

import { showCommand } from "./command.js";
import { localize } from "./times.js";

/** Puts a sentence of the broker into an element. What stands between backticks becomes code, as in dashboard/prose.rs. */
export function write(element, text) {
  const code = (name) => Object.assign(document.createElement("code"), { textContent: name });
  element.replaceChildren(...text.split(/`([^`]*)`/).map((part, at) => (at % 2 === 0 ? part : code(part))));
}

/**
 * Says something at the top of the window, where screen readers hear it too. `command` is the command line of what was done. With `stop`
 * the notice's button ends what is going on.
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

/** Says what was done once the page shows it, so that whoever reads it and goes on does so on the new page. */
export async function done(text, command) {
  await refresh();
  say(text, "good", { command });
}

/** The <main> of a page of the dashboard as it is now, this one's if none is named; null where there is none any more. */
export async function fetched(address = location.href, options = {}) {
  const response = await fetch(address, { credentials: "same-origin", ...options });
  if (!response.ok) return null;
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  localize(page);
  for (const { id } of document.querySelectorAll("main details[open][id]")) page.getElementById(id)?.setAttribute("open", "");
  return page.querySelector("main");
}

/** Fetches the page again and puts its <main> in place of this one; focus and open rows stay. */
export async function refresh() {
  const fresh = await fetched();
  const main = document.querySelector("main");
  // What is gone, or wants another login, says so itself.
  if (!fresh || !main) return location.reload();
  const focused = document.activeElement?.id;
  main.replaceChildren(...fresh.childNodes);
  if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
  document.dispatchEvent(new Event("qwerq:refreshed"));
}
