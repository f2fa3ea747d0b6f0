// Continues a message search automatically, until it has found enough or is stopped.
//
// Each step fetches the page behind the "Search further" link (dashboard/search.rs), and appends its messages to the
// list. A page may run several searches, one per state.

import { appendRows } from "./appended.js";
import { fetched, say, write } from "./page.js";
import { isRevealed, withReveal } from "./reveal.js";

/** The search pauses after finding this many messages. */
const ENOUGH = 25;

const whole = new Intl.NumberFormat("en-US");

export function startSearch() {
  document.addEventListener("click", (event) => {
    const further = event.target.closest("[data-further]");
    if (!further) return;
    event.preventDefault();
    goOn(further.closest("[data-list]"));
  });
  const start = () => document.querySelectorAll("[data-list]").forEach((place) => count(place) < ENOUGH && goOn(place));
  document.addEventListener("qwerq:refreshed", start);
  // Only the lists that renew themselves, so that a search that was stopped stays so.
  document.addEventListener("qwerq:renewed", () => document.querySelectorAll("[data-renew] [data-list]:has([data-stop][hidden])").forEach((place) => count(place) < ENOUGH && goOn(place)));
  start();
}

const list = (place, root = document) => root.querySelector(`#${place.dataset.list}-list`);
const count = (place) => list(place)?.children.length ?? 0;

async function goOn(place) {
  const [further, stop, words] = ["[data-further]", "[data-stop]", "[data-words]"].map((selector) => place.querySelector(selector));
  if (place.dataset.next === "") return;
  const enough = (Math.floor(count(place) / ENOUGH) + 1) * ENOUGH;
  const stopped = new AbortController();
  stop.addEventListener("click", () => stopped.abort(), { once: true });
  [further.hidden, stop.hidden] = [true, false];
  // Announce only the outcome to screen readers, not every step.
  words.setAttribute("aria-live", "off");
  try {
    while (place.isConnected && place.dataset.next !== "" && count(place) < enough) await part(place, stopped.signal);
  } catch (error) {
    if (!stopped.signal.aborted) say(`The search was interrupted: ${error.message}`, "bad");
  }
  words.setAttribute("aria-live", "polite");
  [further.hidden, stop.hidden] = [place.dataset.next === "", true];
  tell(place);
}

async function part(place, signal) {
  const step = withReveal(place.dataset.next, isRevealed()).href;
  const page = await fetched(step, { signal });
  const found = page.querySelector(`[data-list="${place.dataset.list}"]`);
  // An action has replaced the page meanwhile.
  if (!place.isConnected) return;
  appendRows(list(place), [...(list(place, page)?.children ?? [])], step);
  // A list that had to skip many messages has reached an ordinary page.
  if (!found) return void (place.dataset.next = page.querySelector("[rel=next]")?.getAttribute("href") ?? "");
  place.dataset.lookedAt = Number(place.dataset.lookedAt) + Number(found.dataset.lookedAt);
  place.dataset.unevaluated = Number(place.dataset.unevaluated) + Number(found.dataset.unevaluated);
  place.dataset.reason ||= found.dataset.reason;
  place.dataset.next = found.dataset.next;
  tell(place);
}

/** Shows the progress of a search. Keep the wording in sync with search.rs. */
function tell(place) {
  // Messages may have been added or removed in the meantime.
  const lookedAt = Number(place.dataset.lookedAt);
  const total = place.dataset.next === "" ? lookedAt : Math.max(lookedAt, Number(place.dataset.total));
  const progress = place.querySelector("progress");
  [progress.max, progress.value] = [Math.max(total, 1), place.dataset.next === "" ? Math.max(total, 1) : lookedAt];
  const messages = total === 1 ? "message" : "messages";
  const words = `${whole.format(count(place))} found, ${whole.format(lookedAt)} of ${whole.format(total)} ${messages} scanned`;
  place.querySelector("[data-words]").textContent = words;
  const warning = place.querySelector("[data-warning]");
  warning.hidden = place.dataset.unevaluated === "0";
  write(warning, `Not evaluated, so not shown: ${whole.format(place.dataset.unevaluated)}. The first: ${place.dataset.reason}`);
}
