// Updates elements from the events of /api/v1/ws (docs/reference/events.md).
//
// An element with data-queue shows that queue's metrics in its data-live descendants. data-group selects one of its
// groups, and data-router selects a router's totals. data-troubles in a row, and data-all-troubles, show the queue's
// problems. Column widths and line heights are fixed, so updates do not shift the layout.

import { heard } from "./freshness.js";
import { endLogin, hasNoLogin } from "./login.js";

const RETRY_MIN_MS = 1_000;
const RETRY_MAX_MS = 5_000;

/** A connection without an event for this long is replaced, because its loss may never be reported. */
const SILENT_MAX_MS = 15_000;

/** The code with which the broker closes the connection when its login or token ends. */
const UNAUTHORIZED = 1008;

/** Maximum number of queues that the broker lets a client watch by name. */
const WATCHED_MAX = 200;

/** The columns of the overview that cover both messages and calls. A message that comes back is not "out". */
const SUMS = {
  in: ({ rates: { published, calls } }) => rate(published + calls),
  out: ({ rates: { acked, read, answered } }) => rate(acked + read + answered),
  workers: ({ consumers, responders = 0 }) => count(consumers + responders),
};

export function startLive() {
  if (document.getElementById("live")) new Live().connect();
}

class Live {
  #socket = null;
  #retry = RETRY_MIN_MS;
  #silence = 0;

  constructor() {
    document.addEventListener("qwerq:refreshed", () => this.#ask());
    document.addEventListener("qwerq:login-resumed", () => this.connect());
    document.addEventListener("toggle", ({ target }) => target.closest(".router") && this.#ask(), true);
    // Disconnect while the tab is hidden, so that it puts no load on the broker.
    document.addEventListener("visibilitychange", () => (document.hidden ? this.#socket?.close() : this.connect()));
  }

  connect() {
    if (this.#socket || document.hidden || hasNoLogin()) return;
    const scheme = location.protocol === "https:" ? "wss" : "ws";
    const socket = new WebSocket(`${scheme}://${location.host}/api/v1/ws`);
    this.#socket = socket;
    socket.addEventListener("open", () => {
      this.#retry = RETRY_MIN_MS;
      this.#ask();
    });
    socket.addEventListener("message", ({ data }) => {
      this.#expect(socket);
      this.#event(JSON.parse(data));
    });
    socket.addEventListener("close", ({ code }) => {
      if (code === UNAUTHORIZED) endLogin();
      this.#lost(socket);
    });
    this.#expect(socket);
  }

  #expect(socket) {
    clearTimeout(this.#silence);
    this.#silence = setTimeout(() => this.#lost(socket), SILENT_MAX_MS);
  }

  #lost(socket) {
    if (socket !== this.#socket) return;
    this.#socket = null;
    socket.close();
    if (document.hidden) return;
    // The first retry is soon enough to find out why, and spares a page that is being left.
    const isFirst = this.#retry === RETRY_MIN_MS;
    setTimeout(() => {
      if (isFirst && !hasNoLogin()) document.dispatchEvent(new Event("qwerq:doubt"));
      this.connect();
    }, this.#retry);
    this.#retry = Math.min(this.#retry * 2, RETRY_MAX_MS);
  }

  /** Subscribes to the queues that the page shows. */
  #ask() {
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    const named = (selector, name) => [...new Set([...document.querySelectorAll(selector)].map((element) => element.dataset[name]))];
    const queues = [...named("[data-queue]:not(.router *)", "queue"), ...named(".router:has([open]) [data-queue]", "queue")].slice(0, WATCHED_MAX);
    const watch = { top: 0, queues, routers: named("[data-router]", "router"), groups: named("[data-groups-of]", "groupsOf") };
    this.#socket.send(JSON.stringify({ watch }));
  }

  #event(event) {
    if (event.type === "snapshot" || event.type === "tick") this.#show(event);
    else if (event.type === "schema") this.#schema(event);
  }

  #show({ totals, queues, routers = [] }) {
    for (const note of document.querySelectorAll("[data-queues-known]")) note.hidden = totals.queues === Number(note.dataset.queuesKnown);
    const byName = new Map(queues.map((queue) => [queue.name, queue]));
    for (const element of document.querySelectorAll("[data-queue]")) {
      const queue = byName.get(element.dataset.queue);
      if (queue) this.#queue(element, queue);
    }
    for (const element of document.querySelectorAll("[data-router]")) {
      const router = routers.find(({ name }) => name === element.dataset.router);
      if (router) this.#queue(element, router);
    }
    for (const table of document.querySelectorAll("[data-groups-of]")) {
      for (const group of byName.get(table.dataset.groupsOf)?.groups ?? []) {
        const row = [...table.querySelectorAll("[data-group]")].find((one) => one.dataset.group === group.name);
        if (row) fill(row, (name) => count(group[name]));
      }
    }
    heard();
  }

  #queue(element, queue) {
    if (element.matches(".marked tr")) showTroubles(element, queue);
    if (element.hasAttribute("data-all-troubles")) return showAllTroubles(element, queue.troubles);
    fill(element, (name) => {
      if (name in SUMS) return SUMS[name](queue);
      if (name in queue.rates) return rate(queue.rates[name]);
      return name === "bytes" ? bytes(queue.bytes) : count(queue[name]);
    });
    element.toggleAttribute("data-grows", queue.rates.dead_lettered > 0);
  }

  #schema({ queue, version }) {
    for (const element of document.querySelectorAll("[data-version-of]")) {
      if (element.dataset.versionOf !== queue) continue;
      element.hidden = false;
      element.textContent = version === 0 ? "The contract was deleted meanwhile." : `Version ${version} became active meanwhile.`;
    }
  }
}

/** Updates the data-live elements in `root` whose text has changed. */
function fill(root, textOf) {
  const elements = root.hasAttribute("data-live") ? [root] : root.querySelectorAll("[data-live]");
  for (const element of elements) {
    const text = textOf(element.dataset.live);
    if (text !== undefined && element.textContent !== text) element.textContent = text;
  }
}

/** Shows a row's problems on one line, as queue_cells.html does, so that its height never changes. */
function showTroubles(row, { troubles: [worst, ...others], responders }) {
  if (worst) row.dataset.trouble = worst.severity;
  else delete row.dataset.trouble;
  const place = row.querySelector("[data-troubles]");
  if (!place) return;
  const rest = others.map(({ text }) => text).join(", ");
  const calm = responders > 0 ? `served by ${count(responders)}` : "none";
  const shown = `${worst?.text ?? calm} | ${rest}`;
  if (place.dataset.troubles === shown) return;
  place.dataset.troubles = shown;
  place.replaceChildren(worst ? span(`tag ${worst.severity}`, worst.text) : span("calm", calm));
  if (others.length === 0) return;
  const more = span("tag more", `+${others.length}`);
  more.title = rest;
  more.append(span("visually-hidden", ` more: ${rest}`));
  place.append(more);
}

/** Shows all problems beside the queue's name in the page header. */
function showAllTroubles(place, troubles) {
  const shown = troubles.map(({ text }) => text).join(" | ");
  if (place.dataset.allTroubles === shown) return;
  place.dataset.allTroubles = shown;
  place.replaceChildren(...troubles.map(({ severity, text }) => span(`tag ${severity}`, text)));
}

function span(className, text) {
  const element = document.createElement("span");
  element.className = className;
  element.textContent = text;
  return element;
}

// Keep these formats in sync with quantity.rs.

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });

function count(number) {
  return number === undefined ? undefined : whole.format(number);
}

function rate(number) {
  return number > 0 && number < 9.95 ? number.toFixed(1) : whole.format(number);
}

function bytes(number) {
  const units = ["KiB", "MiB", "GiB", "TiB", "PiB"];
  if (number < 1024) return `${number} B`;
  let [value, unit] = [number / 1024, 0];
  while (value >= 1024 && unit + 1 < units.length) [value, unit] = [value / 1024, unit + 1];
  return `${(Math.floor(value * 10) / 10).toFixed(1)} ${units[unit]}`;
}
