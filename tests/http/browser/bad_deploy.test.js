// A bad deploy of the project from `qwer-q init`, from the first failure until the last order is
// billed. tests/http/bad_deploy.rs creates the project and starts the broker.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { axeViolations, broker, leads, newPage, screenshot, sidewaysScroll } from "./harness.js";

const project = process.env.QWERQ_PROJECT ?? "";
const source = `${project}/src/billing.ts`;
const ORDERS = 40;

const BUG = `
function taxRate(customer: string): number {
  const rates: Record<string, { percent: number }> = {};
  return rates[customer].percent;
}
`;

/**
 * Builds the project with this handler, and starts its worker.
 *
 * @param {import("node:test").TestContext} t
 * @param {string} billing the text of billing.ts
 */
function deploy(t, billing) {
  writeFileSync(source, billing);
  execFileSync("node", ["node_modules/typescript/bin/tsc", "--noCheck"], { cwd: project });
  const child = spawn("node", ["build/worker.js"], {
    cwd: project,
    stdio: ["ignore", "pipe", "ignore"],
  });
  t.after(() => child.kill("SIGKILL"));

  const worker = { child, log: "" };
  child.stdout.on("data", (text) => {
    worker.log += text;
  });
  return worker;
}

/**
 * @param {string} method
 * @param {string} path the route below the queue
 * @param {object} body
 */
async function send(method, path, body) {
  const response = await fetch(`${broker.origin}/api/v1/queues/orders${path}`, {
    method,
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  assert.ok(response.ok, await response.text());
}

test("a bad deploy is seen, understood and undone", async (t) => {
  const good = readFileSync(source, "utf8");
  const bad = good.replace("console.log(", "taxRate(order.customer);\nconsole.log(") + BUG;
  // The backoff grows to an hour during a real incident, which the test cannot wait for.
  await send("PATCH", "", { retry_backoff_first_ms: 3_600_000, retry_backoff_max_ms: 3_600_000 });
  const broken = deploy(t, bad);
  for (let order = 1; order <= ORDERS; order += 1) {
    const body = { id: `o-${order}`, customer: "ada", total_cents: 990 };
    await send("POST", "/messages", { body });
  }

  const { page } = await newPage(t);
  await page.goto("/");
  const problem = page.locator(".troubles > [data-kind=all-failing][data-severity=bad]");
  await problem.waitFor({ timeout: 180_000 });
  assert.match(await problem.innerText(), /orders has been failing most of its messages.*since/);
  assert.match(await problem.innerText(), /40 are being retried.*TypeError: Cannot read prop/);
  assert.equal(await page.locator(".troubles > li").count(), 1);
  await screenshot(page, "bad-deploy-1-seen");

  await leads(page, () => problem.getByRole("link", { name: "Show the errors" }).click());
  assert.match(await page.locator("#kinds").innerText(), /40\s+TypeError[^]*at taxRate .*billing/);
  assert.deepEqual(await axeViolations(page), []);
  await screenshot(page, "bad-deploy-2-understood");

  const { page: phone } = await newPage(t, { width: 390, scheme: "dark" });
  await phone.goto(page.url());
  assert.ok((await sidewaysScroll(phone)) <= 0);
  await screenshot(phone, "bad-deploy-3-phone");

  await leads(page, () => page.locator("#kinds a").click());
  assert.match(await page.getByLabel("Stack trace in the group").innerText(), /at taxRate/);
  assert.deepEqual(await axeViolations(page), []);
  await screenshot(page, "bad-deploy-4-message");

  broken.child.kill("SIGTERM");
  await once(broken.child, "exit");
  const fixed = deploy(t, good);
  await page.goto("/queues/orders?state=retrying");
  await page.locator("#list").getByRole("button", { name: "Retry all now" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Retry all now" }).click();
  await page.locator("#notices").getByText(`Retried: ${ORDERS}.`).waitFor();

  while (!fixed.log.includes(`billed o-${ORDERS}:`)) await once(fixed.child.stdout, "data");
  await page.goto("/");
  await page.getByText("No problems").waitFor();
  await screenshot(page, "bad-deploy-5-undone");
  while (fixed.log.split("billed").length <= ORDERS) await once(fixed.child.stdout, "data");
  assert.equal(new Set(fixed.log.trim().split("\n")).size, ORDERS);
});
