// An action does what its dialog counted, once.

import assert from "node:assert/strict";
import { test } from "node:test";

import { screenshot } from "./harness.js";
import {
  api,
  confirm,
  deadLetters,
  fill,
  notice,
  press,
  settle,
  stored,
  typed,
  visit,
} from "./scene.js";

/** @param {string} queue */
const letters = async (queue) => (await api("GET", `/queues/${queue}/dlq`)).letters;

test("a double click publishes once, and so does a repeat after a lost response", async (t) => {
  await api("PUT", "/queues/once", {});
  await api("PUT", "/queues/once/schedules/daily", { every_ms: 86_400_000, payload_text: "run" });
  const { page, problems } = await visit(t, "/queues/once/schedules");
  /**
   * The second click of a slow double click comes after the response.
   * @param {RegExp} name
   * @param {string} text
   */
  const doubleClick = async (name, text) => {
    await press(page, name);
    await page.getByText(text).waitFor();
    await page.getByRole("button", { name }).hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
  };
  await doubleClick(/^Run now/, "published its message");
  await page.goto("/queues/once/publish");
  await page.getByLabel("Payload as text").fill("clicked");
  await doubleClick(/^Publish$/, "Published as 1");

  await page.route("**/messages", (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await page.getByLabel("Payload as text").fill("lost");
  await press(page, /^Publish$/);
  await page.getByText("may or may not have taken effect").waitFor();
  await press(page, /^Publish$/);
  await page.getByText("Your earlier attempt was published").waitFor();
  assert.deepEqual(
    (await stored("once")).map((it) => it.payload_text),
    ["run", "clicked", "lost"],
  );
  assert.match(problems.splice(0).join(), /ERR_FAILED/);
});

test("a purge counts when it asks, and keeps the messages that arrive later", async (t) => {
  await api("PUT", "/queues/purged", {});
  const { page } = await visit(t, "/queues/purged/options");
  await fill("purged", 500);
  await press(page, "Purge");
  await page.getByRole("dialog").getByText("500 now").waitFor();
  await fill("purged", 7);
  await api("POST", "/queues/purged/messages", { payload_text: "later", delay_ms: 3_600_000 });
  await screenshot(page, "purge-asks");
  await confirm(page, "500 now", "purged");
  await notice(page, "Purged: 500.");
  assert.equal((await api("GET", "/queues/purged")).depth, 8);
});

test("a button acts on its own dead letter, also if another has the same id", async (t) => {
  await api("PUT", "/queues/twins", { mode: "stream" });
  await deadLetters("twins", [{ payload_text: "x" }], "first");
  for (const reason of ["second", "third"]) {
    await api("POST", "/queues/twins/groups/crm/seek", { from: "beginning" });
    await settle("reject", "twins", reason);
  }
  const { page } = await visit(t, "/queues/twins?state=dead");
  await page.locator("#letter-1 summary").click();
  await press(page, "Purge dead letter 1");
  await confirm(page, "This removes one dead letter", "twins");
  await notice(page, "Purged: 1.");
  assert.deepEqual(
    (await letters("twins")).map((/** @type {{ error: string }} */ it) => it.error),
    ["first", "third"],
  );

  await api("POST", "/queues/twins/dlq/purge", { error: "first" });
  await page.locator("#letter-0 summary").click();
  await press(page, "Redrive as edited");
  await page.locator("output[data-kind=bad]").getByText("no longer there").waitFor();
  assert.equal((await letters("twins")).length, 1);
});

test("the banner's redrive follows the search, and leaves later dead letters", async (t) => {
  await typed("searched");
  await deadLetters(
    "searched",
    Array.from({ length: 30 }, (_, total) => ({ body: { total } })),
  );
  const { page } = await visit(t, "/queues/searched?state=dead&q=text:total");
  const banner = page.locator(".troubles");
  const redrive = async () => {
    await banner.getByText("More").click();
    await banner.getByRole("button", { name: /^Redrive/ }).click();
  };
  await redrive();
  await notice(page, "A search for text cannot limit this button.");

  await page.goto("/queues/searched?state=dead&q=total<19");
  await redrive();
  await page.getByRole("dialog").waitFor();
  await deadLetters("searched", [{ body: { total: 1 } }]);
  await confirm(page, "This redelivers 19 dead letters.");
  await notice(page, "Redriven: 19.");
  assert.equal((await letters("searched")).length, 12);
});

test("a running redrive keeps its Stop through another action", async (t) => {
  await deadLetters(
    "paced",
    ["a", "b", "c"].map((text) => ({ payload_text: text })),
  );
  const { page } = await visit(t, "/queues/paced?state=dead");
  await press(page, "Redrive all of them");
  await confirm(page, "This redelivers 3", "1/h");
  await notice(page, "The redrive runs at 1/h.");
  await page.locator("#letter-2 summary").click();
  await press(page, "Redrive unchanged");
  await notice(page, "Redriven: 1.");
  await screenshot(page, "running-redrive");
  await page.getByRole("button", { name: "Stop" }).click();
  await notice(page, "The redrive is stopped.");
  assert.equal(await page.getByRole("button", { name: "Stop" }).count(), 0);
});

test("a page does not bring its deleted queue back", async (t) => {
  await api("PUT", "/queues/gone", { mode: "stream" });
  const { page } = await visit(t, "/queues/gone/publish", { refusals: [404] });
  await api("DELETE", "/queues/gone");
  await press(page, /^Publish$/);
  await page.locator("output[data-kind=bad]").getByText("gone", { exact: true }).waitFor();
  assert.deepEqual((await api("GET", "/queues?search=gone")).queues, []);
});

test("options that delete messages, a backlog or records ask with the count", async (t) => {
  await api("PUT", "/queues/aged", { mode: "stream", on_full: "drop-oldest" });
  await api("PUT", "/queues/aged/groups/crm", {});
  await fill("aged", 100);
  await api("PUT", "/queues/recorded", { keep_finished_ms: 60_000 });
  await deadLetters("recorded", [{ payload_text: "x" }]);
  const { page } = await visit(t, "/", { refusals: [409] });
  const dialog = page.getByRole("dialog");
  /**
   * @param {string} queue
   * @param {string} option
   * @param {string} text
   */
  const save = async (queue, option, text) => {
    await page.goto(`/queues/${queue}/options`);
    await page.locator(`[data-key=${option}]`).fill(text);
    await press(page, "Save changes");
  };

  for (const [queue, option, text, question] of [
    ["aged", "max_age", "1ms", "group crm loses 100 waiting messages"],
    ["aged", "group_expiry", "1ms", "group_expiry deletes group crm with 100 waiting messages"],
    ["recorded", "keep_finished", "none", "erases the queue's 1 record"],
  ]) {
    const before = (await api("GET", `/queues/${queue}`)).options;
    await save(queue, option, text);
    await dialog.getByText(question).waitFor();
    await dialog.getByRole("button", { name: "Cancel" }).click();
    assert.deepEqual((await api("GET", `/queues/${queue}`)).options, before);
  }

  await save("aged", "max_messages", "500");
  await notice(page, "The options were saved.");

  await save("aged", "max_messages", "10");
  await dialog.getByText("remove 90 stored messages").waitFor();
  await screenshot(page, "options-ask");
  await fill("aged", 5);
  await confirm(page, "remove 90 stored messages");
  await confirm(page, "remove 95 stored messages");
  await notice(page, "The options were saved.");
  assert.equal((await api("GET", "/queues/aged")).options.max_messages, 10);
});

test("a contract that strands a message is registered and activated only after a question", async (t) => {
  const head = 'syntax = "proto3"; message Payment { oneof kind { int64 sale = 1;';
  const sales = `${head} } reserved 2; reserved "refund"; }`;
  await api("POST", "/schemas/paid", { files: { "p.proto": `${head} int64 refund = 2; } }` } });
  await api("POST", "/queues/paid/messages", { body: { refund: 7 } });
  const active = async () => (await api("GET", "/schemas/paid/versions/active")).version;
  const { page } = await visit(t, "/queues/paid/contract", { refusals: [409] });

  await page.getByLabel(/^Source of the .proto/).fill(sales);
  await press(page, "Register");
  await confirm(page, "if it passes the compatibility check", "paid");
  await page.getByRole("dialog").getByText("Messages: 1 waiting").waitFor();
  await screenshot(page, "contract-harm");
  assert.equal(await active(), 1);
  await confirm(page, "Messages: 1 waiting");
  await notice(page, "Version 2 is active.");

  await api("POST", "/schemas/paid/versions/1/activate", { force: true });
  await page.reload();
  await press(page, /v2$/);
  await confirm(page, "if it passes the compatibility check", "paid");
  await confirm(page, "Payment.refund");
  await notice(page, "Version 2 is active.");
  assert.equal(await active(), 2);
});

test("Run now asks before it repeats a run whose response was lost", async (t) => {
  await api("PUT", "/queues/lost", {});
  await api("PUT", "/queues/lost/schedules/daily", { every_ms: 86_400_000, payload_text: "run" });
  const { page, problems } = await visit(t, "/queues/lost/schedules");
  /** @param {(route: import("playwright-core").Route) => Promise<void>} lose */
  const runAndLose = async (lose) => {
    await page.reload();
    await page.route("**/run", lose, { times: 1 });
    await press(page, /^Run now/);
    await page.getByText("may or may not have taken effect").waitFor();
    await press(page, /^Run now/);
  };

  await runAndLose((route) => route.abort());
  await notice(page, "published its message");
  assert.equal((await stored("lost")).length, 1);

  await runAndLose((route) => route.fetch().then(() => route.abort()));
  await page.getByRole("dialog").getByText("has published since").waitFor();
  assert.equal((await stored("lost")).length, 2);
  await confirm(page, "has published since");
  await notice(page, "published its message");
  assert.equal((await stored("lost")).length, 3);
  assert.match(problems.splice(0).join(), /ERR_FAILED/);
});

test("Stop ends a rate-limited redrive, and the page says how many have moved", async (t) => {
  await fill("stopped", 200);
  await settle("reject", "stopped");
  const { page } = await visit(t, "/queues/stopped?state=dead");
  let sent = 0;
  // Stop is pressed while the second request is on its way.
  await page.route("**/redrive", async (route) => {
    if (++sent === 2) await page.getByRole("button", { name: "Stop" }).click();
    await route.continue();
  });
  await press(page, "Redrive all of them");
  await confirm(page, "This redelivers 200", "10/s");
  await notice(page, "The redrive is stopped.");
  await screenshot(page, "stopped-redrive");

  const { depth } = await api("GET", "/queues/stopped");
  assert.equal(sent, 2);
  assert.ok(depth >= 2 && depth <= 12, `${depth} dead letters have moved in two requests`);
  await notice(page, `Redriven: ${depth}.`);
  assert.equal((await api("GET", "/queues/stopped.dlq")).depth, 200 - depth);
});

test("the destination also applies to a redrive from another page", async (t) => {
  await deadLetters("diverted", [{ payload_text: "x" }]);
  await api("PUT", "/queues/elsewhere", {});
  const { page } = await visit(t, "/queues/diverted?state=dead");
  await page.getByText("Destination").click();
  await page.getByLabel("To another queue").fill("elsewhere");
  await page.goto("/queues/diverted?state=waiting");
  await page.locator(".troubles").getByText("More", { exact: false }).first().click();
  await press(page, /^Redrive/);
  await confirm(page, "They go to elsewhere.");
  await notice(page, "Redriven: 1.");
  assert.equal((await stored("elsewhere")).length, 1);
});

test("null in an editor is refused, and redrives nothing", async (t) => {
  await typed("nulled");
  await deadLetters("nulled", [{ body: { id: "wrong" } }]);
  const { page } = await visit(t, "/queues/nulled?state=dead");
  await page.locator("#letter-0 summary").click();
  await page.getByLabel("Payload, as JSON").fill(" null ");
  await press(page, "Redrive as edited");
  await page.locator("output[data-kind=bad]").getByText("is not a message").waitFor();
  assert.equal((await letters("nulled")).length, 1);
});

test("a page from before the first contract sends its JSON as a message", async (t) => {
  await api("PUT", "/queues/early", {});
  const { page } = await visit(t, "/queues/early/publish");
  const { page: schedules } = await visit(t, "/queues/early/schedules");
  await typed("early");

  await page.getByLabel("Payload as text").fill("plain text");
  await press(page, /^Publish$/);
  await page.getByText("The queue has a contract now").waitFor();
  await page.getByLabel("Payload as text").fill('{"id": "o-1"}');
  await press(page, /^Publish$/);
  await page.getByText("Published as 0").waitFor();

  await schedules.getByLabel("Name").fill("daily");
  await schedules.getByLabel(/^Or an interval/).fill("1d");
  await schedules.getByLabel("Message, as text").fill('{"id": "o-2"}');
  await press(schedules, "Create schedule");
  await notice(schedules, "The schedule daily is ready.");
  await api("POST", "/queues/early/schedules/daily/run", {});
  assert.deepEqual(
    (await stored("early")).map((it) => it.body),
    [{ id: "o-1" }, { id: "o-2" }],
  );
});
