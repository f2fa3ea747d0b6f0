// What the tests of drafts, actions, rules, staleness and failovers share.

import assert from "node:assert/strict";

import { broker, newPage } from "./harness.js";

/** @typedef {import("playwright-core").Page} Page */

export const PROTO = `syntax = "proto3";
message Order {
  string id = 1;
  optional string note = 2;
  map<bool, string> flags = 3;
  oneof payment { string card = 4; bool cash = 5; }
  int32 total = 6;
}`;

/** The node that `api` sends to. A test of a cluster changes it. */
export const target = { origin: broker.origin };

/**
 * Sends a request to the API, and returns its JSON response.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 */
export async function api(method, path, body) {
  const response = await fetch(`${target.origin}/api/v1${path}`, {
    method,
    headers: {
      "content-type": "application/json",
      ...(broker.token === "" ? {} : { authorization: `Bearer ${broker.token}` }),
    },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text === "" ? null : JSON.parse(text);
}

/** @param {string} queue */
export function typed(queue) {
  return api("POST", `/schemas/${queue}`, { files: { "order.proto": PROTO } });
}

/**
 * @param {string} queue
 * @param {number} count
 */
export function fill(queue, count) {
  const messages = Array.from({ length: count }, () => ({ payload_text: "x" }));
  return api("POST", `/queues/${queue}/messages`, messages);
}

/**
 * Fetches all messages for the group `crm`, and rejects or nacks them.
 * @param {"reject" | "nack"} verb
 * @param {string} queue
 */
export async function settle(verb, queue, reason = "no") {
  /** @type {{ messages: Array<{ lease_id: string }> }} */
  const { messages } = await api("POST", `/queues/${queue}/fetch`, { group: "crm", max: 1000 });
  const leases = messages.map((message) => message.lease_id);
  await api("POST", `/queues/${queue}/${verb}`, { lease_ids: leases, reason });
}

/**
 * Publishes messages, and makes them dead letters.
 * @param {string} queue
 * @param {object[]} messages
 */
export async function deadLetters(queue, messages, reason = "no") {
  await api("POST", `/queues/${queue}/messages`, messages);
  await settle("reject", queue, reason);
}

/**
 * @param {string} queue
 * @returns {Promise<Array<Record<string, unknown>>>}
 */
export async function stored(queue) {
  return (await api("GET", `/queues/${queue}/messages`)).messages;
}

/**
 * Opens a page, and signs in if the broker has tokens.
 * @param {import("node:test").TestContext} t
 * @param {string} path
 * @param {{ token?: string, refusals?: number[], width?: number }} [options]
 */
export async function visit(t, path, { token = broker.token, ...options } = {}) {
  const opened = await newPage(t, { ...options, baseURL: target.origin });
  if (token !== "") await opened.context.request.post("/api/v1/login", { data: { token } });
  await opened.page.goto(path);
  return /** @type {{ page: Page, problems: string[] }} */ (opened);
}

/**
 * @param {Page} page
 * @param {string | RegExp} name
 */
export function press(page, name) {
  return page.locator("main").getByRole("button", { name }).first().click();
}

/**
 * @param {Page} page
 * @param {string | RegExp} text
 */
export function notice(page, text) {
  return page.locator("#notices").getByText(text).waitFor();
}

/**
 * Waits for a dialog with this text, types into its field if it has one, and confirms.
 * @param {Page} page
 * @param {string | RegExp} text
 */
export async function confirm(page, text, typed = "") {
  const dialog = page.getByRole("dialog");
  await dialog.getByText(text).waitFor();
  if (typed !== "") await dialog.getByRole("textbox").fill(typed);
  await dialog.locator("[data-go]").click();
}
