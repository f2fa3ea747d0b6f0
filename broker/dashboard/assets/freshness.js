// Refreshes the page's data, and shows its age at the top right.
//
// Elements with data-live are updated from events (live.js). Elements with data-renew and an id are fetched every few
// seconds, from the URL in data-renew or else the page's own. All other content, and anything inside data-loaded, dates
// from when the page was loaded. The indicator shows "Live" only while everything is current. If the page cannot be
// fetched, stale.js says why, until it can be again. Without a login, only the visitor's return to the tab or a sign-in
// causes another try.

import { hasNoLogin } from "./login.js";
import { fetched, refresh, replace } from "./page.js";
import { isConcealed, isRevealed } from "./reveal.js";
import { isStale, showStale } from "./stale.js";

const RENEW_MS = 5_000;
const POINTING_MS = 1_500;
const HEARD_WITHIN_MS = 4_000;
const RENEWED_WITHIN_MS = 15_000;
const ANSWERED_WITHIN_MS = 10_000;

/** A page that needs only a login. One with real values asks for it instead of itself, because each reveal is audited. */
const LOGIN_CHECK = "/settings";

let [loadedAt, heardAt, renewedAt] = [Date.now(), Date.now(), Date.now()];
let [pointedAt, isRenewing, isDoubted] = [0, false, false];

/** Whether events have ever arrived. A proxy may block them, which does not matter to a page that is only fetched. */
let hasEvents = false;

export function startFreshness() {
  if (!document.getElementById("live")) return;
  document.addEventListener("qwerq:refreshed", () => {
    loadedAt = heardAt = renewedAt = Date.now();
    show();
  });
  setInterval(show, 1_000);
  setInterval(() => hasNoLogin() || renew(), RENEW_MS);
  document.addEventListener("visibilitychange", () => renew());
  document.addEventListener("qwerq:doubt", () => {
    isDoubted = true;
    renew(true);
  });
  document.addEventListener("pointermove", () => (pointedAt = Date.now()));
  show();
}

/** Records that an event has just updated the metrics. */
export function heard() {
  [heardAt, hasEvents] = [Date.now(), true];
  show();
}

/** Refreshes the parts that events do not cover, except those in use. A page without any is fetched only if in doubt. */
async function renew(isInDoubt = isStale() || isConcealed()) {
  const parts = () => [...document.querySelectorAll("main [data-renew]")];
  const onlyChecks = isRevealed();
  if (!onlyChecks && (document.hidden || (parts().length === 0 && !isInDoubt))) return;
  // Send only one request at a time, and discard a response that predates an action's refresh.
  if (isRenewing) return;
  const asked = loadedAt;
  [isRenewing, isDoubted] = [true, false];
  const overdue = setTimeout(() => showStale({ status: 0 }), ANSWERED_WITHIN_MS);
  const address = onlyChecks ? LOGIN_CHECK : parts()[0]?.dataset.renew || location.href;
  const fresh = await fetched(address, { signal: AbortSignal.timeout(60_000) }).catch(showStale);
  clearTimeout(overdue);
  isRenewing = false;
  if (fresh) showStale(null);
  // The request may have left just before a sign-in.
  if (isDoubted && hasNoLogin()) return renew(true);
  if (fresh && isConcealed()) return refresh();
  if (!fresh || onlyChecks || asked !== loadedAt) return show();
  let isWhole = true;
  for (const part of parts()) {
    const newer = fresh.querySelector(`#${CSS.escape(part.id)}`);
    if (!newer || newer.innerHTML === part.innerHTML) continue;
    if (isInUse(part)) isWhole = false;
    else replace(part, newer);
  }
  if (isWhole) renewedAt = Date.now();
  document.dispatchEvent(new Event("qwerq:renewed"));
  show();
}

/**
 * Returns whether the visitor is typing in a part, has opened a row or a menu, has scrolled a stack trace, or has
 * selected text. The same goes for being about to click a button, which must not be replaced by another message's.
 */
function isInUse(part) {
  if (part.querySelector(":is(input, select, textarea):focus, details[open]") || (!getSelection().isCollapsed && part.contains(getSelection().anchorNode))) return true;
  if ([...part.querySelectorAll(".trace")].some((trace) => trace.scrollTop > 0)) return true;
  const isAimedAt = document.getElementById("confirm").open || (part.matches(":hover") && Date.now() - pointedAt < POINTING_MS);
  return isAimedAt && part.querySelector("form") !== null;
}

function show() {
  const main = document.querySelector("main");
  const now = Date.now();
  const moving = [
    ["[data-live]", heardAt, HEARD_WITHIN_MS],
    ["[data-renew]", renewedAt, RENEWED_WITHIN_MS],
  ].filter(([selector]) => !isRevealed() && main.querySelector(selector));
  const isSilent = hasEvents && now - heardAt > HEARD_WITHIN_MS;
  const isLate = isStale() || isSilent || moving.some(([, at, within]) => now - at > within);
  const isLoaded = moving.length === 0 || main.querySelector("[data-loaded]") !== null;
  const oldest = Math.min(...moving.map(([, at]) => at), ...(isLoaded ? [loadedAt] : []));
  const state = isLate ? "lost" : isLoaded ? "loaded" : "live";
  const place = document.getElementById("live");
  const text = state === "live" ? "Live" : `${age(now - oldest)} old`;
  if (place.textContent !== text) place.textContent = text;
  if (place.dataset.state === state) return;
  // Notify screen readers when the state changes, not every second.
  const said = { live: "The metrics are live", lost: "The metrics are no longer live", loaded: "" }[state];
  document.getElementById("live-said").textContent = said;
  place.dataset.state = state;
  place.title = state === "live" ? "The data on this page is current" : "The age of the data on this page";
}

/** Formats an age. Keep in sync with quantity.rs. */
function age(ms) {
  const [seconds, minutes, hours] = [1_000, 60_000, 3_600_000].map((unit) => Math.floor(ms / unit));
  if (minutes === 0) return `${seconds} s`;
  if (hours === 0) return `${minutes} min`;
  return hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
}
