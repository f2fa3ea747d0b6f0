// The button that reloads a page with the real values of its masked fields, or without them.

/** Whether this page shows real values. Each load of it writes an audit record. */
export function isRevealed() {
  return new URLSearchParams(location.search).get("reveal") === "true";
}

export function startReveal() {
  document.addEventListener("click", clicked);
  document.addEventListener("qwerq:refreshed", showButton);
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
  const address = new URL(location.href);
  if (isRevealed()) address.searchParams.delete("reveal");
  else address.searchParams.set("reveal", "true");
  address.hash = button.dataset.reveal ?? "";
  location.replace(address);
}
