// A token stays out of the URL, and revealed values last exactly as long as the login.

import assert from "node:assert/strict";
import { test } from "node:test";

import { axeViolations, broker, leads, newPage, screenshot } from "./harness.js";
import { api, deadLetters, visit } from "./scene.js";

/** @typedef {import("playwright-core").Page} Page */

const MARKED = `syntax = "proto3";
message Login { string id = 1; string code = 2 [debug_redact = true]; }`;

const SECRET = "heron-503377";

/** The interval at which a page renews itself. */
const RENEW_MS = 5_000;

/**
 * Creates a queue with a secret in a message of each state.
 * @param {string} queue
 */
async function withSecrets(queue) {
  await api("POST", `/schemas/${queue}`, { files: { "login.proto": MARKED } });
  const message = { body: { id: "ada", code: SECRET } };
  await deadLetters(queue, [message]);
  await api("POST", `/queues/${queue}/messages`, Array(30).fill(message));
  await api("POST", `/queues/${queue}/messages`, { ...message, delay_ms: 3_600_000 });
  await api("POST", `/queues/${queue}/fetch`, { group: "crm", max: 3 });
}

/**
 * Opens a page, and presses Reveal.
 * @param {Page} page
 * @param {string} path
 */
async function reveal(page, path) {
  await page.goto(path);
  await leads(page, () => page.getByRole("button", { name: "Reveal", exact: true }).click());
  assert.ok((await page.content()).includes(SECRET), path);
}

/** @param {string} queue */
async function reveals(queue) {
  /** @type {{ records: Array<{ action: string }> }} */
  const { records } = await api("GET", `/audit?queue=${queue}`);
  return records.filter(({ action }) => action.includes("reveal")).length;
}

/**
 * Returns the addresses that a page asks for in the next minute.
 * @param {Page} page
 */
async function requestsOfAMinute(page) {
  await page.evaluate(() => {
    /** @type {unknown[]} */
    const asked = [];
    /** @type {ProxyHandler<typeof fetch & typeof WebSocket>} */
    const spy = {
      apply: (_target, _this, [address]) => new Promise(() => asked.push(String(address))),
      construct: (_target, [address]) => (asked.push(address), new EventTarget()),
    };
    const [fetcher, socket] = [fetch, WebSocket].map((it) => new Proxy(it, spy));
    Object.assign(window, { asked, fetch: fetcher, WebSocket: socket });
  });
  await page.clock.runFor(60_000);
  return page.evaluate("asked");
}

test("a form that is submitted before its script has loaded sends nothing", async (t) => {
  /** @type {{ page: Page }} */
  const { page } = await newPage(t, { refusals: [401] });
  const scripts = Promise.withResolvers();
  await page.route("**/assets/dashboard.js", (route) =>
    scripts.promise.then(() => route.continue()),
  );
  /** @type {string[]} */
  const addresses = [];
  page.on("request", (request) => addresses.push(request.url()));
  await page.goto("/settings", { waitUntil: "commit" });
  await page.getByLabel("Token").fill(` ${broker.token} `);
  await page.getByLabel("Token").press("Enter");

  await leads(page, async () => scripts.resolve(null));
  await leads(page, () => page.getByRole("button", { name: "Sign in" }).click());
  await page.getByRole("heading", { name: "Effective settings" }).waitFor();
  assert.equal(page.url(), `${broker.origin}/settings`);
  assert.ok(!addresses.join().includes(broker.token), addresses.join());
});

test("revealed values stay, and one press is one audit record", async (t) => {
  await withSecrets("kept");
  const { page } = await visit(t, "/settings");
  await page.clock.install();
  const views = ["?state=waiting", "?state=in-flight", "?state=delayed", "/message?seq=1"];
  for (const [presses, view] of views.entries()) {
    await reveal(page, `/queues/kept${view}`);
    await Promise.all([page.waitForEvent("requestfinished"), page.clock.runFor(RENEW_MS)]);
    await page.locator("#live[data-state=loaded]").waitFor();
    assert.ok((await page.content()).includes(SECRET), view);
    assert.equal(await reveals("kept"), presses + 1, view);
  }
});

test("a sign-out in another tab removes revealed values, and the tab stops asking", async (t) => {
  await withSecrets("left");
  const { page, problems } = await visit(t, "/settings", { refusals: [401] });
  await page.clock.install();
  await reveal(page, "/queues/left?state=dead");
  const other = await page.context().newPage();
  await other.goto("/settings");
  await leads(other, () => other.getByRole("button", { name: "Sign out" }).click());

  await page.getByRole("link", { name: "Sign in again" }).waitFor();
  assert.ok(!(await page.content()).includes(SECRET));
  assert.deepEqual(await axeViolations(page, undefined), []);
  await screenshot(page, "concealed");
  assert.deepEqual(await requestsOfAMinute(page), []);
  assert.deepEqual(
    problems.splice(0).filter((it) => !it.includes("WebSocket")),
    [],
  );
});

test("an expired login removes revealed values, and the next one shows masks", async (t) => {
  await withSecrets("expired");
  const { page } = await visit(t, "/settings", { refusals: [401] });
  await page.clock.install();
  await reveal(page, "/queues/expired?state=waiting");
  // The browser deletes the cookie when the login expires.
  await page.context().clearCookies();
  await page.clock.runFor(RENEW_MS);
  await page.getByRole("link", { name: "Sign in again" }).waitFor();
  assert.ok(!(await page.content()).includes(SECRET));

  const other = await page.context().newPage();
  await other.goto("/login");
  await other.getByLabel("Token").fill(broker.token);
  await other.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("button", { name: "Reveal", exact: true }).waitFor();
  assert.match(await page.locator("#list").innerText(), /\[masked\]/);
  assert.equal(await reveals("expired"), 1);
});
