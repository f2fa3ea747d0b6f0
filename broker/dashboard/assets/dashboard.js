// The entry point. It starts the other modules and runs the page header: theme, search box and sign-out.

import { startActions } from "./actions.js";
import { send } from "./api.js";
import { startCandidates } from "./candidate.js";
import { startCharts } from "./chart.js";
import { startCommands } from "./command.js";
import { startDeadLetters } from "./dead_letters.js";
import { startDestination } from "./destination.js";
import { startDrafts } from "./drafts.js";
import { startFocus } from "./focus.js";
import { startFreshness } from "./freshness.js";
import { startLive } from "./live.js";
import { noteLogin, startLogin } from "./login.js";
import { startOnce } from "./once.js";
import { say } from "./page.js";
import { startPublishing } from "./publish.js";
import { startPublishDrafts } from "./publish-draft.js";
import { startReveal } from "./reveal.js";
import { startSearch } from "./search.js";
import { localize } from "./times.js";

const THEMES = ["auto", "light", "dark"];

function theme() {
  return document.documentElement.dataset.theme ?? "auto";
}

function showTheme(name) {
  if (name === "auto") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = name;
  const button = document.getElementById("theme");
  if (button) button.textContent = `Theme: ${name}`;
}

document.addEventListener("click", async (event) => {
  const button = event.target.closest("button");
  if (!button) return;
  if (button.id === "theme") {
    const next = THEMES[(THEMES.indexOf(theme()) + 1) % THEMES.length];
    document.cookie = `qwerq-theme=${next}; Path=/; Max-Age=31536000; SameSite=Lax`;
    showTheme(next);
  } else if (button.id === "sign-out") {
    await signOut();
  }
});

async function signOut() {
  try {
    await send("POST", "/api/v1/logout");
  } catch (problem) {
    // 401 means that the login has already ended.
    if (problem.status !== 401) return say(`You are still signed in: ${problem.message}`, "bad");
  }
  noteLogin(false);
  location.assign("/login");
}

/** Closes menus after an outside click or Escape. A menu stays open if its values change the target of a redrive. */
function closeMenus(except) {
  const isFilled = (input) => (input.type === "checkbox" ? input.checked : input.value !== "");
  for (const menu of document.querySelectorAll(".menu[open]")) {
    if (!menu.contains(except) && ![...menu.querySelectorAll("[name=to], [name=all_groups]")].some(isFilled)) menu.open = false;
  }
}

document.addEventListener("click", ({ target }) => target.closest("dialog") || closeMenus(target));

document.addEventListener("keydown", (event) => {
  if (event.key === "Escape" && !event.target.closest("dialog")) closeMenus(null);
  const box = document.getElementById("find");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || !box || event.target.closest("input, select, textarea, dialog")) return;
  event.preventDefault();
  box.focus();
  box.select();
});

showTheme(theme());
localize(document);
// A link to a dead letter opens it.
if (/^#(letter|record)-\d+$/.test(location.hash)) document.querySelector(location.hash)?.setAttribute("open", "");
// An outcome is about the values that were sent, so an edit ends it.
document.addEventListener("input", ({ target }) => target.closest("form, .entry")?.querySelector("output")?.replaceChildren());
startLogin();
startOnce();
startDrafts();
startFocus();
startActions();
startCommands();
startCharts();
startFreshness();
startLive();
startReveal();
startPublishDrafts();
startPublishing();
startDestination();
startDeadLetters();
startCandidates();
startSearch();

// On a phone, the current tab may be beyond the edge of its row.
for (const tab of document.querySelectorAll(":is(.nav, .tabs) > [aria-current]")) {
  const row = tab.parentElement;
  row.scrollLeft += Math.max(0, tab.getBoundingClientRect().right - row.getBoundingClientRect().right);
}
