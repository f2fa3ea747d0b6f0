// Drafts, actions, rules and staleness on a cluster whose leader changes.
//
// tests/http/dashboard.rs starts three nodes, and lists them in QWERQ_NODES, the leader first.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { screenshot } from "./harness.js";
import { api, confirm, deadLetters, notice, press, stored, target, visit } from "./scene.js";

/** @type {Array<{ id: number, pid: number, address: string, origin: string }>} */
const [first, ...others] = JSON.parse(process.env.QWERQ_NODES ?? "");

/**
 * @param {{ address: string }} leader
 * @param {{ id: number }} successor
 */
function transfer(leader, successor) {
  execFileSync("qwer-q", ["cluster", "transfer", String(successor.id), "-b", leader.address]);
}

test("open pages say that another node leads, do nothing, and go on when it is back", async (t) => {
  await deadLetters(
    "orders",
    ["a", "b"].map((text) => ({ payload_text: text })),
  );
  const refusals = [400, 503];
  const { page: letters } = await visit(t, "/queues/orders?state=dead", { refusals });
  const { page: options } = await visit(t, "/queues/orders/options", { refusals });
  await letters.locator("#letter-0 summary").click();
  await letters.getByLabel("Payload, as text").first().fill("corrected");
  transfer(first, others[0]);

  const link = letters.locator("#stale").getByRole("link", { name: "on the leader" });
  assert.equal(await link.getAttribute("href"), `${others[0].origin}/queues/orders?state=dead`);
  await letters.locator("#live[data-state=lost]").waitFor();
  await press(letters, "Redrive as edited");
  await letters.locator("output[data-kind=bad]").waitFor();
  await screenshot(letters, "another-leader");

  for (const [text, error] of [
    ["none", "max_unsettled"],
    ["500", "lead"],
  ]) {
    await options.locator("[data-key=max_unsettled]").fill(text);
    await press(options, "Save changes");
    await options.locator("output[data-kind=bad]").getByText(error).waitFor();
  }
  await options.locator("#stale").waitFor();

  transfer(others[0], first);
  await letters.locator("#stale").waitFor({ state: "hidden" });
  await press(letters, "Redrive as edited");
  await notice(letters, "Redriven: 1.");
  assert.deepEqual(
    (await stored("orders")).map((it) => it.payload_text),
    ["corrected"],
  );
  await press(options, "Save changes");
  await notice(options, "The options were saved.");
  assert.equal((await api("GET", "/queues/orders")).options.max_unsettled, 500);
});

test("a leader that dies during an action leaves no false claim, and is shown as dead", async (t) => {
  const { page, problems } = await visit(t, "/queues/orders/options");
  await page.route("**/purge?*", async (route) => {
    await route.fetch();
    process.kill(first.pid, "SIGKILL");
    await route.abort();
  });
  await press(page, "Purge");
  await confirm(page, "1 now", "orders");
  await page.getByText("may or may not have taken effect").waitFor();
  await page.locator("#stale").getByText("The broker does not answer.").waitFor();
  await page.close();
  assert.match(problems.splice(0).join(), /ERR_/);

  target.origin = others[0].origin;
  const { page: phone } = await visit(t, "/cluster", { width: 360 });
  await phone.getByText(new RegExp(`leader: node [^${first.id}]`)).waitFor();
  const summary = await phone.locator(".head .aside").innerText();
  target.origin = others[summary.includes(`node ${others[0].id},`) ? 0 : 1].origin;
  await phone.goto(`${target.origin}/cluster`);
  const sign = phone.getByText("no answer");
  await sign.waitFor();
  const box = await sign.boundingBox();
  assert.ok(box && box.x + box.width <= 360, JSON.stringify(box));
  await screenshot(phone, "dead-node-phone");
  assert.deepEqual(await stored("orders"), []);
});
