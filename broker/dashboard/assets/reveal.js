// The button that reloads a page with the real values of its masked fields, or without them. Those
// values are removed when the login ends.

/** Whether this page shows real values. Each load of it writes an audit record. */
export function isRevealed() {
  return new URLSearchParams(location.search).get("reveal") === "true";
}

/**
 * Returns the address of a page with real values, or with masks.
 * @param {string} address
 * @param {boolean} reveals
 */
export function withReveal(address, reveals) {
  const url = new URL(address, location.href);
  if (reveals) url.searchParams.set("reveal", "true");
  else url.searchParams.delete("reveal");
  return url;
}

/** Whether the page's content was removed with its real values. */
export function isConcealed() {
  return document.querySelector("main > [data-concealed]") !== null;
}

export function startReveal() {
  document.addEventListener("click", clicked);
  document.addEventListener("qwerq:refreshed", showButton);
  document.addEventListener("qwerq:login-ended", conceal);
  showButton();
}

function showButton() {
  const button = document.getElementById("reveal");
  if (!button) return;
  button.textContent = isRevealed() ? "Mask again" : "Reveal";
  const text = document.getElementById("main")?.textContent ?? "";
  button.hidden = !isRevealed() && !/\[masked\]|masked field/.test(text);
}

/** @param {Event} event */
function clicked({ target }) {
  const button = target instanceof Element && target.closest("button[data-reveal]");
  if (!(button instanceof HTMLElement)) return;
  const address = withReveal(location.href, !isRevealed());
  address.hash = button.dataset.reveal ?? "";
  location.replace(address);
}

/** Removes everything that may hold a real value. That includes edits, dialogs and notices. */
function conceal() {
  const template = document.getElementById("concealed");
  if (!isRevealed() || !(template instanceof HTMLTemplateElement)) return;
  history.replaceState(null, "", withReveal(location.href, false));
  document.querySelector("main")?.replaceChildren(template.content.cloneNode(true));
  document.querySelector("dialog")?.close("");
  for (const text of document.querySelectorAll("dialog :is([data-text], pre), #notices")) {
    text.replaceChildren();
  }
  showButton();
}
