// A page says when it is not live, or may not know.

import assert from "node:assert/strict";
import { test } from "node:test";

import { axeViolations, broker, leads, screenshot } from "./harness.js";
import { PROTO, api, confirm, fill, notice, press, settle, typed, visit } from "./scene.js";

/**
 * Creates a token with one permission for all queues, and returns its secret.
 * @param {string} right
 * @returns {Promise<string>}
 */
async function tokenFor(right) {
  return (await api("POST", "/tokens", { name: right, rights: [{ right, queues: "*" }] })).secret;
}

test("a page says that its login has ended, keeps its input, and goes on after the next", async (t) => {
  await fill("watched", 1);
  const token = await tokenFor("manage");
  const { page, problems } = await visit(t, "/queues/watched/consumers", {
    token,
    refusals: [401],
  });
  await page.getByLabel("Which", { exact: true }).fill("a draft");
  await api("DELETE", "/tokens/manage");
  await page.locator("#stale").getByRole("link", { name: "Sign in again" }).waitFor();
  await page.locator("#live[data-state=lost]").waitFor();
  assert.deepEqual(await axeViolations(page, undefined), []);
  await screenshot(page, "login-ended");

  const opened = page.context().waitForEvent("page");
  await page.getByRole("link", { name: "Sign in again" }).click();
  const other = await opened;
  await other.waitForURL(/login/);
  await other.getByLabel("Token").fill(broker.token);
  await other.getByRole("button", { name: "Sign in" }).click();
  await page.locator("#live[data-state=live]").waitFor();
  assert.equal(await page.locator("#stale").isVisible(), false);
  assert.equal(await page.getByLabel("Which", { exact: true }).inputValue(), "a draft");
  assert.deepEqual(
    problems.splice(0).filter((it) => !it.includes("WebSocket")),
    [],
  );
});

test("a frozen broker is not live", async (t) => {
  await fill("frozen", 1);
  const { page, problems } = await visit(t, "/queues/frozen");
  await page.locator("#live[data-state=live]").waitFor();
  const pid = Number(process.env.QWERQ_PID);
  process.kill(pid, "SIGSTOP");
  try {
    await page.locator("#stale").getByText("The broker does not answer.").waitFor();
    await page.locator("#live[data-state=lost]").waitFor();
  } finally {
    process.kill(pid, "SIGCONT");
  }
  await page.locator("#live[data-state=live]").waitFor();
  assert.deepEqual(
    problems.splice(0).filter((it) => !it.includes("WebSocket")),
    [],
  );
});

test("the retrying messages are renewed after Retry all", async (t) => {
  await api("PUT", "/queues/retried", { retry_backoff_first_ms: 3_600_000 });
  await fill("retried", 600);
  await settle("nack", "retried", "before");
  const { page } = await visit(t, "/queues/retried?state=retrying");
  await page.locator("#list").getByRole("button", { name: "Retry all now" }).press("Enter");
  await confirm(page, "This ends the backoff");
  await notice(page, "Retried: 600.");
  await settle("nack", "retried", "afterwards");
  await page.locator("#kinds").getByText("afterwards").waitFor();
});

test("a token is told what it cannot see, and reads the contracts that it may", async (t) => {
  await typed("typed");
  const { page: monitor } = await visit(t, "/", { token: await tokenFor("monitor") });
  for (const path of ["/contracts", "/schedules", "/connections", "/search?q=a"]) {
    await monitor.goto(path);
    const text = await monitor.locator("main").innerText();
    assert.match(text, /Your token may not view this for every queue/, path);
    assert.doesNotMatch(text, /No queue has a contract|There are no schedules/, path);
  }

  const { page } = await visit(t, "/contracts", { token: await tokenFor("contract") });
  await leads(page, () => page.getByRole("link", { name: "typed" }).click());
  await page.getByLabel(/^Source of the .proto/).fill(PROTO);
  await press(page, /^Check$/);
  await page.getByText("which is already registered").waitFor();
  await screenshot(page, "contract-token");
});

test("a token gets the Publish button only if it can open that page", async (t) => {
  await typed("offered");
  for (const granted of [["publish"], ["publish", "monitor"]]) {
    const rights = granted.map((right) => ({ right, queues: "offered" }));
    const { secret } = await api("POST", "/tokens", { name: granted.join("-"), rights });
    const { page } = await visit(t, "/queues/offered/contract", { token: secret });
    const link = page.getByRole("link", { name: "Publish", exact: true });
    assert.equal(await link.count(), granted.length - 1);
    if (granted.length > 1) await leads(page, () => link.click());
  }
});

test("the overview's verdict says that a token sees only some queues", async (t) => {
  await api("PUT", "/queues/mine", {});
  const rights = [{ right: "manage", queues: "mine" }];
  const { secret } = await api("POST", "/tokens", { name: "mine", rights });
  const { page } = await visit(t, "/", { token: secret });
  assert.match(await page.locator("#status .head").innerText(), /visible to your token: /);
  const { page: admin } = await visit(t, "/");
  assert.doesNotMatch(await admin.locator("#status .head").innerText(), /your token/);
});

test("a queue for calls offers no pause", async (t) => {
  await api("POST", "/schemas/quote", { files: { "order.proto": PROTO }, reply_type: "Order" });
  const { page } = await visit(t, "/queues/quote/consumers");
  await page.getByText("have no effect on calls").waitFor();
  assert.equal(await page.getByRole("button", { name: /^Pause/ }).count(), 0);
  assert.match((await api("POST", "/queues/quote/pause", {})).notes[0], /calls go on/);
});

test("the global search points to the queues whose payloads it has not read", async (t) => {
  await typed("unindexed");
  await api("POST", "/queues/unindexed/messages", { body: { id: "A-4711" } });
  const { page } = await visit(t, "/search?q=A-4711");
  await screenshot(page, "search-unread");
  await leads(page, () => page.getByRole("link", { name: "Search in unindexed" }).click());
  assert.match(await page.locator(".entry").innerText(), /A-4711/);
  assert.match(
    (await api("GET", "/find?value=A-4711")).notes.at(-1),
    /only ids and keys.*unindexed/,
  );
});
