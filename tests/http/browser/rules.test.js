// Forms apply the broker's rules, and show commands that run.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

import { broker, leads, screenshot } from "./harness.js";
import { PROTO, api, confirm, deadLetters, notice, press, settle, typed, visit } from "./scene.js";

/**
 * Runs a command line in a shell, without the question that a terminal would get.
 * @param {string} line
 */
function run(line) {
  const env = { ...process.env, QWERQ_AUTH_TOKEN: broker.token };
  const attempt = (suffix = "") =>
    spawnSync("bash", ["-c", line + suffix], { env, encoding: "utf8" });
  const first = attempt();
  return first.stderr.includes("--yes") ? attempt(" --yes") : first;
}

test("the options refuse what their command refuses", async (t) => {
  await api("PUT", "/queues/limits", {});
  const before = (await api("GET", "/queues/limits")).options;
  const { page } = await visit(t, "/queues/limits/options", { refusals: [400] });
  for (const [name, text] of [
    ["max_unsettled", "none"],
    ["max_message_bytes", "none"],
    ["dedup_max_keys", "none"],
    ["max_deliveries", "1,5"],
    ["retry_backoff", "10s..1s"],
    ["max_bytes", ""],
  ]) {
    const field = page.locator(`[data-key=${name}]`);
    const initial = await field.inputValue();
    await field.fill(text);
    await press(page, "Save changes");
    await page.locator("output[data-kind=bad]").getByText(name).first().waitFor();
    assert.notEqual(run(await page.locator("form > .command pre").first().innerText()).status, 0);
    await field.fill(initial);
  }
  assert.deepEqual((await api("GET", "/queues/limits")).options, before);

  for (const options of [
    { max_unsettled: 0 },
    { max_message_bytes: 0 },
    { dedup_max_keys: 0 },
    { retry_backoff_first_ms: 10_000, retry_backoff_max_ms: 1_000 },
  ]) {
    await assert.rejects(api("PATCH", "/queues/limits", options), /invalid-argument/);
  }
});

test("a group's backoff is set and inherited by the form and by its command", async (t) => {
  await api("PUT", "/queues/own", {});
  await api("PUT", "/queues/own/groups/crm", {});
  const own = async () => (await api("GET", "/queues/own/groups/crm")).own_options.length;
  for (const [text, count] of [
    ["2s..1m", 2],
    ["inherit", 0],
  ]) {
    const { page } = await visit(t, "/queues/own/group-options?group=crm");
    await page.locator("[data-key=retry_backoff]").fill(` ${text} `);
    await press(page, "Save changes");
    await notice(page, "The options were saved.");
    assert.equal(await own(), count);
    const done = run(await page.locator("#notices pre").innerText());
    assert.equal(done.status, 0, done.stderr);
    assert.equal(await own(), count);
  }
  const descending = { retry_backoff_first_ms: 10_000, retry_backoff_max_ms: 1_000 };
  await assert.rejects(api("PATCH", "/queues/own/groups/crm", descending), /invalid-argument/);
});

test("the command of every button is one that the command line understands", async (t) => {
  await typed("all");
  await api("PUT", "/queues/all", {});
  await api("PATCH", "/queues/all", { keep_finished_ms: 60_000, retry_backoff_first_ms: 600_000 });
  await api("POST", "/schemas/all", {
    files: { "order.proto": PROTO.replace("int32", "bool b = 9; int32") },
  });
  await deadLetters("all", [{ body: {} }], "-it's");
  await api("POST", "/queues/all/messages", [
    { body: {}, lane: "a" },
    { body: {}, delay_ms: 600_000 },
  ]);
  await settle("nack", "all");
  await api("PUT", "/queues/all/schedules/daily", { every_ms: 86_400_000, body: {} });

  const { page } = await visit(t, "/");
  const pages = ["?state=dead", "?state=retrying", "?state=delayed", "/consumers", "/lanes"];
  /** @type {Set<string>} */
  const lines = new Set();
  for (const rest of [...pages, "/schedules", "/contract", "/options"]) {
    await page.goto(`/queues/all${rest}`);
    const titles = await page.locator("main button:not(form.stack *)").evaluateAll((buttons) =>
      buttons.map((button) => {
        button.dispatchEvent(new Event("pointerover", { bubbles: true }));
        return button.getAttribute("title") ?? "";
      }),
    );
    for (const title of titles.filter(Boolean)) lines.add(title);
  }
  assert.ok(lines.size > 20, [...lines].join("\n"));
  // Exit code 2 is a usage error. A command may still find that an earlier one has done its work.
  assert.deepEqual(
    [...lines].filter((line) => run(line).status === 2),
    [],
  );
});

test("a new queue gets only the options that were changed", async (t) => {
  const { page } = await visit(t, "/new");
  await page.getByLabel(/^Name/).fill("fresh");
  await page.getByText(/^Options \(/).click();
  await page.locator("[data-key=max_deliveries]").fill("3");
  const request = page.waitForRequest((it) => it.method() === "PUT");
  await leads(page, () => press(page, "Create"));
  assert.deepEqual((await request).postDataJSON(), { max_deliveries: 3 });
});

test("a new queue cannot have the name of an existing one", async (t) => {
  await api("PUT", "/queues/taken", { mode: "stream" });
  const { page } = await visit(t, "/new");
  await page.getByLabel(/^Name/).fill("taken");
  await press(page, "Create");
  await page.locator("output[data-kind=bad]").getByText("stream taken exists already").waitFor();
  await page.getByLabel(/^Name/).fill("take");
  await leads(page, () => press(page, "Create"));
  assert.equal((await api("GET", "/queues/take")).options.mode, "queue");
});

test("a check names the readers that break, and ends with an edit", async (t) => {
  const order = `syntax = "proto3"; import "base.proto"; import "buf/validate/validate.proto";
    message Order { Money total = 1; string id = 2; }`;
  const files = {
    "base.proto": 'syntax = "proto3"; message Money { int32 cents = 1; }',
    "order.proto": order,
  };
  await api("POST", "/schemas/checked", { files, root: "order.proto", message_type: "Order" });
  await api("POST", "/queues/checked/fetch", { group: "billing" });

  const { page } = await visit(t, "/queues/checked/contract");
  const source = page.getByLabel(/^Source of the .proto/);
  const output = page.locator("#candidate output");
  assert.equal(await page.getByLabel("File name").inputValue(), "order.proto");
  await source.fill(order.replace("string id", "int64 id"));
  await press(page, "Register");
  await confirm(page, "if it passes the compatibility check", "checked");
  await page.getByRole("dialog").getByText("Instead:").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  await output.getByText("Nothing was registered").waitFor();
  assert.match(
    await output.locator("li").first().innerText(),
    /\nIt breaks .* in the group billing/,
  );
  await screenshot(page, "contract-refused");

  await source.fill(order.replace("id = 2;", "id = 2; string more = 3;"));
  assert.equal(await output.innerText(), "");
  await press(page, "Register");
  await confirm(page, "if it passes the compatibility check", "checked");
  await notice(page, "Version 2 is active.");
  assert.match(await page.locator("[data-label=By]").first().innerText(), /^dashboard/);
});
