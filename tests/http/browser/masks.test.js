// Masked fields in the dashboard, and the ends of a login.

import assert from "node:assert/strict";
import { test } from "node:test";

import { axeViolations, broker, leads, newPage, screenshot } from "./harness.js";

// tests/http/masks/mod.rs has stored one dead letter with this value in a masked field.
const SECRET = /ZZZZZZZZZZZZ_code/;

/**
 * Opens a page as the admin.
 * @param {import("node:test").TestContext} t
 * @param {string} path
 * @returns {Promise<import("playwright-core").Page>}
 */
async function visit(t, path) {
  const { page } = await newPage(t, { refusals: [401, 503] });
  await page.goto(path);
  await page.getByLabel("Token").fill(broker.token);
  await leads(page, () => page.getByRole("button", { name: "Sign in" }).click());
  return page;
}

test("a dead letter is revealed before it is edited", async (t) => {
  const page = await visit(t, "/queues/orders?state=dead");
  /** @param {string | RegExp} name */
  const click = (name) =>
    leads(page, () => page.getByRole("button", { name, exact: true }).click());
  assert.doesNotMatch(await page.content(), SECRET);
  await click("Reveal");
  assert.match(await page.content(), SECRET);
  await click("Mask again");
  assert.doesNotMatch(await page.content(), SECRET);

  await page.locator("#dead-list summary").click();
  assert.deepEqual(await axeViolations(page), []);
  await screenshot(page, "masked");
  await click(/^Reveal to edit/);
  const editor = page.getByLabel("Payload, as JSON");
  await editor.fill((await editor.inputValue()).replace("ada", "ben"));
  await page.getByRole("button", { name: /^Redrive as edited/ }).click();
  await page.getByText("No dead letters").waitFor();
});

test("a login stays on this origin", async (t) => {
  const page = await visit(t, "/login?next=/%09/127.0.0.1:1/");
  assert.equal(page.url(), `${broker.origin}/`);
});

test("a failed sign-out shows an error", async (t) => {
  const page = await visit(t, "/settings");
  await page.route("**/api/v1/logout", (route) =>
    route.fulfill({ status: 503, body: "the proxy is down" }),
  );
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByText("You are still signed in: the proxy is down").waitFor();
  assert.equal(page.url(), `${broker.origin}/settings`);
});
