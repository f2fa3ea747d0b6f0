// What a page states or counts is what the broker has done, or would do.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { broker, leads, screenshot, sidewaysScroll } from "./harness.js";
import { PROTO, api, confirm, deadLetters, fill, notice, press, typed, visit } from "./scene.js";

/** @param {string[]} words */
function qwerq(...words) {
  const env = { ...process.env, QWERQ_AUTH_TOKEN: broker.token };
  return execFileSync("qwer-q", words, { env, encoding: "utf8" });
}

test("a filtered group is told how many messages it gets again", async (t) => {
  await api("PUT", "/queues/moved", { mode: "stream" });
  await typed("moved");
  qwerq("group", "create", "big", "-q", "moved", "--where", "total >= 2498");
  const messages = Array.from({ length: 2_500 }, (_, total) => ({ body: { total } }));
  await api("POST", "/queues/moved/messages", messages);
  const handleBoth = () => qwerq("consume", "moved", "-g", "big", "-n", "2");
  const preview = () =>
    qwerq("group", "seek", "big", "-q", "moved", "--from", "beginning", "--dry-run");

  const { page } = await visit(t, "/queues/moved/consumers");
  assert.doesNotMatch(preview(), /again/);
  handleBoth();
  assert.match(preview(), /would get 2 messages again/);
  await page.getByLabel(/^to: beginning/).fill("beginning");
  await press(page, /^Move$/);
  await notice(page, "Messages that will be redelivered: 2.");
  handleBoth();
  await page.reload();
  assert.match(await page.locator("main").innerText(), /2,498 filtered out/);
  const { records } = await api("GET", "/audit?queue=moved");
  assert.match(JSON.stringify(records[0]), /"repeated"[^}]*"2"/);
});

test("with a named dead letter queue, counts and warnings are true", async (t) => {
  await api("PUT", "/queues/failed", {});
  await api("PUT", "/queues/shared", {});
  await deadLetters("shared", [{ payload_text: "older" }]);
  await api("PATCH", "/queues/shared", { dead_letter_queue: "failed" });
  await deadLetters("shared", [{ payload_text: "a" }, { payload_text: "b" }]);

  const { page } = await visit(t, "/queues/failed/options");
  await press(page, "Delete");
  const warning = await page.getByRole("dialog").locator("[data-text]").innerText();
  assert.match(warning, /include the dead letters of shared\./);
  assert.doesNotMatch(warning, /stay/);
  await page.goto("/queues/shared/options");
  await page.locator("main").getByText("dead letters stay in failed and shared.dlq.").waitFor();

  await page.goto("/queues/shared?state=dead");
  assert.equal(await page.locator("#states .dead b").innerText(), "3");
  await press(page, "Purge all");
  await confirm(page, "removes 2 dead letters permanently. Kept in shared.dlq: 1.", "shared");
  await notice(page, /^Purged: 2\. Kept in shared.dlq: 1\. Select them to purge them\.$/);
  await press(page, "Purge all");
  await notice(page, "Nothing was purged.");
});

test("Check only names the rules that the queue does not enforce", async (t) => {
  const text = `syntax = "proto3";
    import "buf/validate/validate.proto";
    message Order { int32 total = 1 [(buf.validate.field).int32.gt = 0]; }`;
  await api("PUT", "/queues/lenient", { rules: "warn" });
  await api("POST", "/schemas/lenient", { files: { "order.proto": text } });
  const { page } = await visit(t, "/queues/lenient/publish");
  await press(page, "Check only");
  await page.locator("output[data-kind=warn]").getByText("must be greater than 0").waitFor();
  await screenshot(page, "check-warns");
});

test("a refused version names what it breaks, and whom it does not", async (t) => {
  await api("PUT", "/queues/unruled", { compatibility: "none" });
  await typed("unruled");
  await api("POST", "/queues/unruled/messages", { body: { id: "o-1" } });
  const { page } = await visit(t, "/queues/unruled/contract", { refusals: [409], width: 360 });
  await page.getByLabel(/^Source of the .proto/).fill(PROTO.replace("string id", "int64 id"));
  await press(page, /^Check$/);
  await page.getByText("it breaks clients that the broker knows.").waitFor();

  // `billing` still has the first version, and reads the field that the rollback changes back.
  const { fingerprint } = await typed("undone");
  await api("POST", "/queues/undone/fetch", { client: "billing", contract: fingerprint });
  const wider = PROTO.replace("total = 6;", "total = 6; string coupon = 7;");
  for (const text of [wider, wider.replace("int32 total", "string total")]) {
    await api("POST", "/schemas/undone", { files: { "order.proto": text }, force: true });
  }
  await page.goto("/queues/undone/contract");
  await press(page, "Roll back to v2");
  await confirm(page, "Version 2 becomes the active version", "undone");
  await notice(page, "clients: billing is not affected");
  assert.doesNotMatch(await page.locator("#notices").innerText(), /would hit/);
  await screenshot(page, "rollback-refused");
  const box = await page.locator("#notices p").boundingBox();
  assert.ok(box && box.width > 200, JSON.stringify(box));
  assert.equal(await sidewaysScroll(page), 0);
});

test("a percentile is not clipped on a phone", async (t) => {
  await api("POST", "/schemas/quoted", { files: { "order.proto": PROTO }, reply_type: "Order" });
  const { page } = await visit(t, "/queues/quoted", { width: 360 });
  const isClipped = await page
    .locator("#calls dd")
    .last()
    .evaluate((figure) => {
      // A real one of this width would take ten seconds.
      figure.textContent = "≤ 10,000 ms";
      return figure.scrollWidth > figure.clientWidth;
    });
  await screenshot(page, "percentile");
  assert.equal(isClipped, false);
});

test("a queue whose group was deleted has no group, and a check token sees clients", async (t) => {
  await typed("ungrouped");
  await api("POST", "/queues/ungrouped/fetch", { group: "crm", client: "billing" });
  await api("POST", "/queues/ungrouped/messages", { body: {} });
  await api("DELETE", "/queues/ungrouped/groups/crm");
  const rights = [{ right: "check", queues: "*" }];
  const { secret } = await api("POST", "/tokens", { name: "ci", rights });
  const { page } = await visit(t, "/queues/ungrouped", { token: secret });
  await page.getByText("ungrouped: no group, 1 waiting").waitFor();
  assert.match(qwerq("status", "ungrouped"), /ungrouped has no consumer group/);
  for (const path of ["/queues/ungrouped/contract", "/connections"]) {
    await page.goto(path);
    const text = await page.locator("main").innerText();
    assert.match(text, /billing/, path);
    assert.doesNotMatch(text, /permission/, path);
  }
});

test("a long stack keeps its last cause, and leaves Retry all in view", async (t) => {
  await api("PUT", "/queues/traced", { retry_backoff_first_ms: 3_600_000 });
  await fill("traced", 3);
  const frames = "\n\tat shop.billing.TaxClient.fetch(TaxClient.java:42)".repeat(100);
  const stack = `TaxException: no rate${frames}\nCaused by: SocketException: reset\n\t... 9 more`;
  /** @type {{ messages: Array<{ lease_id: string }> }} */
  const { messages } = await api("POST", "/queues/traced/fetch", { group: "crm", max: 3 });
  const leases = messages.map((message) => message.lease_id);
  await api("POST", "/queues/traced/nack", {
    lease_ids: leases.slice(1),
    reason: "no rate",
    stack,
  });
  await api("POST", "/queues/traced/reject", { lease_ids: [leases[0]], reason: "no rate", stack });

  const shortened = /^TaxException: no rate\n[^]*omitted[^]*Caused by: SocketException[^]*9 more$/;
  const { page } = await visit(t, "/queues/traced?state=dead");
  assert.match((await page.locator(".trace").textContent()) ?? "", shortened);
  await page.goto("/queues/traced?state=retrying");
  assert.match(await page.locator(".trace").innerText(), shortened);
  await screenshot(page, "long-stack");
  const button = await page.locator("#list").getByText("Retry all now").boundingBox();
  assert.ok(button && button.y + button.height <= 800, JSON.stringify(button));
});

test("an error with its own status code is redriven alone", async (t) => {
  await deadLetters("taxed", [{ payload_text: "a" }, { payload_text: "b" }], "HTTP 500 from tax");
  await deadLetters("taxed", [{ payload_text: "c" }], "HTTP 400 from tax");
  const { page } = await visit(t, "/queues/taxed?state=dead");
  await press(page, "Redrive these 2: HTTP 500 from tax");
  await confirm(page, "This redelivers 2 dead letters.");
  await notice(page, "Redriven: 2.");
  assert.match(await page.locator(".kinds tbody").innerText(), /^1\s+HTTP 400 from tax/);
});

test("the global search passes an expression to the queues that it fits", async (t) => {
  await api("PUT", "/queues/sought", { keep_finished_ms: 3_600_000, find_by: "note" });
  await typed("sought");
  await fill("untyped", 1);
  await api("POST", "/queues/sought/messages", [{ body: { id: "4711" } }, { body: { id: "1" } }]);
  const { page } = await visit(t, `/search?q=${encodeURIComponent('id=="4711"')}`);
  await screenshot(page, "search-expression");
  assert.doesNotMatch(await page.locator("main").innerText(), /0 found/);
  assert.equal(await page.getByRole("link", { name: "Search in untyped" }).count(), 0);
  await leads(page, () => page.getByRole("link", { name: "Search in sought" }).click());
  assert.match(await page.locator(".entry").innerText(), /4711/);
});

test("a gRPC worker is among the clients, and the settings have its port", async (t) => {
  await typed("remote");
  const address = process.env.QWERQ_GRPC ?? "";
  const taken = await fetch(`http://${address}/qwerq.q_remote.c_active.Queue/Take`, {
    method: "POST",
    headers: { "content-type": "application/json", authorization: `Bearer ${broker.token}` },
    body: JSON.stringify({ client: "invoicer/1.4", waitMs: 0 }),
  });
  assert.ok(taken.ok, await taken.text());
  const { page } = await visit(t, "/connections");
  assert.match(await page.locator(".services").innerText(), /invoicer\s+token admin\s+remote/);
  await page.goto("/settings");
  // This broker was started with `--grpc-port 0`, and without the SQS port.
  const ports = page.locator("dt:text-matches('^(grpc|sqs)-port$') + dd");
  assert.deepEqual(await ports.allInnerTexts(), ["off", "0"]);
});
