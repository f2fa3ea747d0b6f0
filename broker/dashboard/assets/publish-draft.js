// Stores the unsent message of a publish page in the tab, so that it outlasts a visit to another
// page. It may hold secrets, so it does not outlast the login.

import { hasNoLogin } from "./login.js";

const PREFIX = "draft for ";

/**
 * @typedef {object} Draft
 * @property {string} text The message in JSON, or the payload.
 * @property {boolean} usesForm
 * @property {Record<string, string>} envelope The delivery options, as they were typed.
 * @property {string[][]} headers
 * @property {{ message: string, key: string } | null} unconfirmed
 */

export function startPublishDrafts() {
  document.addEventListener("qwerq:login-ended", forgetAll);
  // The login may have ended while the tab showed another site.
  if (document.querySelector(".sign-in")) forgetAll();
}

/**
 * Stores a queue's draft, or removes it.
 * @param {string} queue
 * @param {Draft | null} draft
 * @returns {boolean} False if the draft could not be stored.
 */
export function storeDraft(queue, draft) {
  sessionStorage.removeItem(PREFIX + queue);
  if (draft === null) return true;
  if (hasNoLogin()) return false;
  try {
    sessionStorage.setItem(PREFIX + queue, JSON.stringify(draft));
    return true;
  } catch {
    // It exceeds the browser's quota.
    return false;
  }
}

/**
 * @param {string} queue
 * @returns {Draft | null}
 */
export function storedDraft(queue) {
  /** @type {unknown} */
  const draft = JSON.parse(sessionStorage.getItem(PREFIX + queue) ?? "null");
  return /** @type {Draft | null} */ (draft);
}

function forgetAll() {
  for (const key of Object.keys(sessionStorage)) {
    if (key.startsWith(PREFIX)) sessionStorage.removeItem(key);
  }
}
