// The dashboard in daily use: logins, searches, options, the keyboard, and restricted tokens.
//
// tests/http/dashboard.rs starts two brokers on one host, with the same admin token.

import assert from "node:assert/strict";
import { before, test } from "node:test";

import { axeViolations, broker, leads, newPage, screenshot } from "./harness.js";

/** @typedef {import("playwright-core").Page} Page */

const OTHER = `http://${process.env.QWERQ_OTHER_HTTP}`;
const PROTO = 'syntax = "proto3"; message Order { string customer = 1; int32 total = 2; }';

/** @type {Record<string, string>} */
const secrets = {};

/**
 * Sends a request to the API, and returns its JSON response.
 * @param {string} method
 * @param {string} path
 * @param {unknown} body
 */
async function api(method, path, body, token = broker.token) {
  const response = await fetch(`${broker.origin}/api/v1${path}`, {
    method,
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text === "" ? null : JSON.parse(text);
}

/**
 * @param {Page} page
 * @param {string} url
 */
async function signIn(page, url, token = broker.token) {
  await page.goto(url);
  await page.getByLabel("Token").fill(token);
  await leads(page, () => page.getByRole("button", { name: "Sign in" }).click());
}

/**
 * Opens a page as a visitor who has signed in.
 * @param {import("node:test").TestContext} t
 * @param {string} path
 * @returns {Promise<Page>}
 */
async function visit(t, path, token = broker.token) {
  const { page } = await newPage(t, { refusals: [400, 401] });
  await signIn(page, path, token);
  return page;
}

/** @param {Page} page */
const heading = (page) => page.getByRole("heading", { level: 1 }).innerText();

/** @param {Page} page */
const focused = (page) => page.evaluate(() => document.activeElement?.textContent ?? "");

/**
 * Focuses a button and presses Enter.
 * @param {Page} page
 * @param {string | RegExp} name
 */
async function press(page, name) {
  await page.getByRole("button", { name }).first().focus();
  await page.keyboard.press("Enter");
}

before(async () => {
  for (const [name, right, queues] of [
    ["checkout", "publish", "*"],
    ["backoffice", "publish", "*"],
    ["viewer", "look", "orders"],
    ["prometheus", "monitor", "*"],
  ]) {
    secrets[name] = (await api("POST", "/tokens", { name, rights: [{ right, queues }] })).secret;
  }
  await api("POST", "/schemas/orders", { files: { "order.proto": PROTO } });
  const orders = ["ada", "ben", "chen"].map((customer, total) => ({ body: { customer, total } }));
  await api("POST", "/queues/orders/messages", orders.slice(0, 2), secrets.checkout);
  await api("POST", "/queues/orders/messages", orders[2], secrets.backoffice);
  await api("POST", "/queues/refunds/messages", { payload_text: "x" }, secrets.backoffice);
});

test("a link from another site opens a page, but nothing of the API", async (t) => {
  const page = await visit(t, "/");
  // To the browser, localhost is another site than 127.0.0.1.
  const alert = `${broker.origin.replace("127.0.0.1", "localhost")}/alert`;
  const body = `<link rel="icon" href="data:,">
    <a href="${broker.origin}/queues/orders">queue</a>
    <a href="${broker.origin}/api/v1/tokens">tokens</a>`;
  await page.route(alert, (route) => route.fulfill({ contentType: "text/html", body }));

  await page.goto(alert);
  await leads(page, () => page.getByRole("link", { name: "queue" }).click());
  assert.equal(await heading(page), "orders");
  assert.equal(await page.evaluate(async () => (await fetch("/api/v1/tokens")).status), 200);

  await page.goto(alert);
  const response = page.waitForResponse("**/api/v1/tokens");
  await page.getByRole("link", { name: "tokens" }).click();
  assert.equal((await response).status(), 401);
});

test("two brokers on one host keep separate logins", async (t) => {
  const page = await visit(t, "/audit");
  await signIn(page, `${OTHER}/audit`);
  await page.goto("/audit");
  assert.equal(await heading(page), "Audit");

  await leads(page, () => page.getByRole("button", { name: "Sign out" }).click());
  await page.goto(`${OTHER}/audit`);
  assert.equal(await heading(page), "Audit");
  await page.goto("/audit");
  assert.equal(await heading(page), "Sign in");
});

test("an expression needs no spaces, and a wrong field is explained", async (t) => {
  const page = await visit(t, "/queues/orders");
  /** @param {string} text */
  const search = async (text) => {
    await page.getByLabel("Search messages").fill(text);
    await leads(page, () => page.keyboard.press("Enter"));
    return page.locator(".entry").count();
  };

  assert.equal(await search('customer=="ada"'), 1);
  assert.equal(await search("total*2>1"), 2);
  assert.equal(await search('customer.endsWith("en")'), 2);
  assert.equal(await search('"customer":"ben"'), 1);
  assert.equal(await search('custmer=="ada"'), 0);
  assert.equal(await page.locator("#mistake mark").innerText(), "custmer");
  assert.match(await page.locator("#mistake p").innerText(), /did you mean customer/);
  assert.match(await page.locator("#mistake").innerText(), /begin with text:/);
});

test("options are grouped, named as in qwerq.toml, and marked when changed", async (t) => {
  const page = await visit(t, "/queues/orders/options");
  const retries = page.getByRole("group", { name: "Retries and dead letters" });
  const timeout = retries.getByLabel(/^visibility_timeout(?!_ms)/);
  const changed = page.locator("label:has(.tag)");
  assert.equal(await changed.count(), 0);
  assert.equal(await page.getByLabel(/^max_age/).count(), 0);

  await timeout.fill("60000");
  await page.keyboard.press("Enter");
  const error = page.getByText("visibility_timeout: '60000' is not a duration; write it as 500ms");
  assert.ok(((await error.boundingBox())?.y ?? Infinity) < 800, "the error is in view");
  await timeout.fill("60000ms");
  await page.keyboard.press("Enter");
  await page.getByText("The options were saved.").waitFor();
  assert.match(await changed.innerText(), /^visibility_timeout changed[^]*The default is 30s/);
  assert.equal(await timeout.evaluate((input) => input === document.activeElement), true);
  await screenshot(page, "options-changed");

  await page.goto("/new");
  await leads(page, () => page.getByRole("link", { name: "Create a stream instead" }).click());
  await page.getByLabel(/^Name/).fill("events");
  await leads(page, () => page.getByRole("button", { name: "Create" }).click());
  await page.goto("/queues/events/options");
  assert.equal(await changed.count(), 0);
  assert.equal(await page.getByLabel(/^max_age/).count(), 1);
  assert.equal(await page.getByLabel(/^(lane_|keep_finished)/).count(), 0);
});

test("the keyboard focus stays in place after a pause and a redrive", async (t) => {
  await api(
    "POST",
    "/queues/failing/messages",
    ["a", "b"].map((text) => ({ payload_text: text })),
  );
  /** @type {{ messages: Array<{ lease_id: string }> }} */
  const { messages } = await api("POST", "/queues/failing/fetch", { group: "crm", max: 2 });
  await api("POST", "/queues/failing/reject", { lease_ids: messages.map((it) => it.lease_id) });

  const page = await visit(t, "/queues/failing/consumers");
  await press(page, "Pause the group crm");
  await page.locator("#notices").getByText("Paused.").waitFor();
  assert.equal(await focused(page), "Resume the group crm");
  await page.keyboard.press("Enter");
  await page.locator("#notices").getByText("Resumed.").waitFor();
  assert.equal(await focused(page), "Pause the group crm");

  await page.goto("/queues/failing/dead-letters");
  await page.locator(".entry summary").first().click();
  await press(page, "Redrive unchanged");
  await page.locator("#notices").getByText("Redriven: 1.").waitFor();
  assert.equal(await page.locator(".entry summary:focus").count(), 1);

  await press(page, /^Redrive all/);
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Enter");
  await page.locator(".entry").waitFor({ state: "detached" });
  assert.equal(await page.locator("main :focus").count(), 1);
});

test("the audit trail gives most room to what happened", async (t) => {
  const page = await visit(t, "/audit");
  for (const width of [1181, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    const what = await page.getByRole("columnheader", { name: "What" }).boundingBox();
    assert.ok((what?.width ?? 0) > 350, `${what?.width} px at ${width} px`);
  }
  assert.deepEqual(await axeViolations(page, undefined), []);
  await screenshot(page, "audit");
});

test("only admins see token names, and others see only the services of their queues", async (t) => {
  const admin = await visit(t, "/connections");
  const row = admin.locator(".services tbody tr", { hasText: "token backoffice" });
  assert.deepEqual(await row.locator("li").allInnerTexts(), ["orders", "refunds"]);
  await screenshot(admin, "services-with-tokens");
  await admin.goto("/queues/orders");
  assert.match(await admin.locator("#publishers").innerText(), /\(backoffice\), .*\(checkout\)/);

  const viewer = await visit(t, "/connections", secrets.viewer);
  assert.deepEqual(await viewer.locator(".services li").allInnerTexts(), ["orders"]);
  assert.doesNotMatch(await viewer.locator("main").innerText(), /backoffice|checkout/);
});

test("a monitoring token sees a queue's counts and charts, but no messages", async (t) => {
  const page = await visit(t, "/queues/orders", secrets.prometheus);
  assert.equal(await page.locator("#states .waiting b").innerText(), "3");
  await page.getByText("Your token may only monitor this queue.").waitFor();
  assert.equal(await page.locator(".entry").count(), 0);
  await screenshot(page, "queue-monitored");
  await page.goto("/");
  await screenshot(page, "queues-monitored");
});
