// The banner that says why the page cannot be brought up to date, and how to go on.

/**
 * @typedef {object} Cause
 * @property {number} [status] The HTTP status, or 0 if there was no response.
 * @property {string} [message]
 * @property {string} [leader] A URL of the leader's dashboard.
 */

const banner = () => document.getElementById("stale");

export function isStale() {
  return banner()?.hidden === false;
}

/** @param {Cause | null} cause Null hides the banner. */
export function showStale(cause) {
  const place = banner();
  if (!place) return;
  place.hidden = cause === null;
  const parts = cause === null ? [] : ["This page is not up to date. ", ...explained(cause)];
  // A screen reader announces every change.
  const shown = parts.map((part) => String(part)).join("");
  if (place.dataset.shown === shown) return;
  place.dataset.shown = shown;
  place.replaceChildren(...parts);
}

/**
 * @param {Cause} cause
 * @returns {Array<string | HTMLElement>}
 */
function explained({ status, message = "", leader }) {
  const here = location.pathname + location.search;
  if (status === 401) {
    const signIn = `/login?next=${encodeURIComponent(here)}`;
    // In another tab, because this one may hold unsent input. It goes on after the login.
    return ["Your login has ended. ", link("Sign in again", signIn, "_blank")];
  }
  if (leader) {
    const there = new URL(leader).origin + here;
    return ["Another node leads now. ", link("Open this page on the leader", there, "_blank")];
  }
  if (!status) return ["The broker does not answer."];
  return [message.charAt(0).toUpperCase() + message.slice(1)];
}

/**
 * @param {string} textContent
 * @param {string} href
 * @param {string} target
 */
function link(textContent, href, target) {
  return Object.assign(document.createElement("a"), { textContent, href, target });
}
