// A page never discards or changes what was typed.

import assert from "node:assert/strict";
import { test } from "node:test";

import { leads } from "./harness.js";
import {
  PROTO,
  api,
  confirm,
  deadLetters,
  fill,
  notice,
  press,
  stored,
  typed,
  visit,
} from "./scene.js";

test("a second editor and the destination survive a redrive", async (t) => {
  await deadLetters(
    "edited",
    ["a", "b"].map((text) => ({ payload_text: text })),
  );
  await deadLetters("edited", [{ payload_text: "c" }], "other");
  await api("PUT", "/queues/staging", {});
  const { page } = await visit(t, "/queues/edited?state=dead");
  for (const [at, text] of ["first", "second"].entries()) {
    await page.locator(".entry summary").nth(at).click();
    await page.locator(".entry textarea").nth(at).fill(text);
  }
  await page.getByText("Destination").click();
  await page.getByLabel("To another queue").fill("staging");

  for (const position of [0, 1]) {
    await page
      .locator(`#letter-${position}`)
      .getByRole("button", { name: "Redrive as edited" })
      .press("Enter");
    await page.locator(`#letter-${position}`).waitFor({ state: "detached" });
  }
  await page.getByRole("button", { name: /^Redrive these 1/ }).press("Enter");
  await confirm(page, "They go to staging.");
  await page.getByText("No dead letters.").waitFor();
  assert.deepEqual(
    (await stored("staging")).map((it) => it.payload_text),
    ["first", "second", "c"],
  );
  assert.deepEqual(await stored("edited"), []);
});

test("a redrive of several letters or a page load does not discard an edit", async (t) => {
  await deadLetters(
    "several",
    ["a", "b"].map((text) => ({ payload_text: text })),
  );
  const { page } = await visit(t, "/queues/several?state=dead");
  await page.locator(".entry summary").first().click();
  await page.locator(".entry textarea").first().fill("fixed");
  const refusal = page.getByText("this would discard your edit");
  await press(page, "Redrive all of them");
  await refusal.first().waitFor();
  await page.getByLabel("Select all on this page").check();
  await press(page, "Redrive 2 selected");
  await page.getByText("Destination").click();
  await page.getByLabel("To another queue").fill("elsewhere");

  /** @type {string[]} */
  const asked = [];
  page.on("dialog", (dialog) => asked.push(dialog.type()) && dialog.accept());
  await page.reload();
  await page.getByText("Destination: elsewhere").waitFor();
  assert.deepEqual(asked, ["beforeunload"]);
  assert.deepEqual(await stored("several"), []);
});

test("a publish keeps inserted line endings, and needs no room for a key", async (t) => {
  await api("PUT", "/queues/pasted", { dedup_max_keys: 1 });
  const { page } = await visit(t, "/queues/pasted/publish", { refusals: [409, 429, 503, 507] });
  for (const [seq, text] of ["a\r\nb", "c"].entries()) {
    await page.getByLabel("Payload as text").selectText();
    await page.keyboard.insertText(text);
    await page.getByRole("button", { name: "Publish", exact: true }).press("Enter");
    await page.getByText(`Published as ${seq},`).waitFor();
  }
  assert.deepEqual(
    (await stored("pasted")).map((it) => it.payload_text),
    ["a\r\nb", "c"],
  );
});

test("an edit keeps the line endings of a text", async (t) => {
  await deadLetters(
    "lines",
    ["\r\na\r\nb", "a\r\nb\nc"].map((text) => ({ payload_text: text })),
  );
  const { page } = await visit(t, "/queues/lines?state=dead");
  await page.locator(".entry summary").first().click();
  await page.getByLabel("Payload, as text").press("Control+End");
  await page.keyboard.type("\nc");
  await press(page, "Redrive as edited");
  await notice(page, "Redriven: 1.");
  assert.equal((await stored("lines"))[0].payload_text, "\r\na\r\nb\r\nc");
  assert.equal(await page.getByLabel("Payload, in base64").inputValue(), btoa("a\r\nb\nc"));
});

test("the group to move and a pause's duration survive actions and refreshes", async (t) => {
  await api("PUT", "/queues/log", { mode: "stream" });
  await fill("log", 50);
  for (const group of ["audit", "search"]) await api("PUT", `/queues/log/groups/${group}`, {});
  const { page } = await visit(t, "/queues/log/consumers");
  const duration = page.getByLabel("Pause duration for the group audit");
  await duration.fill("2h");
  await page.getByLabel("Move group").selectOption("search");
  await page.getByLabel(/^to: beginning/).fill("offset=5");
  await press(page, /^Move$/);
  await confirm(page, "The group search will never handle the messages that this move skips: 5.");
  await notice(page, "The group was moved.");
  assert.equal(await page.getByLabel("Move group").inputValue(), "search");

  await api("PUT", "/queues/log/groups/late", {});
  await page.getByLabel("Pause duration for the group late").waitFor();
  assert.equal(await duration.inputValue(), "2h");
});

test("a pasted .proto survives a retirement", async (t) => {
  await typed("drafted");
  const second = PROTO.replace("int32 total", "string more = 9; int32 total");
  await api("POST", "/schemas/drafted", { files: { "order.proto": second } });
  const { page } = await visit(t, "/queues/drafted/contract");
  await page.getByLabel(/^Source of the .proto/).fill("// a draft");
  await press(page, "Retire v1");
  await confirm(page, "are refused from then on", "drafted");
  await notice(page, "is retired.");
  assert.equal(await page.getByLabel(/^Source of the .proto/).inputValue(), "// a draft");
});

test("the form takes a message exactly, or not at all", async (t) => {
  await typed("exact");
  const { page } = await visit(t, "/queues/exact/publish", { refusals: [400, 422] });
  const json = page.getByLabel("Message as JSON");
  await page.getByText("JSON", { exact: true }).click();
  for (const text of [
    '{"card": "a", "cash": true}',
    '{"flags": {"maybe": "a"}}',
    '{"id": "a\\r\\nb"}',
    '{"id": "a", "id": "b"}',
    '{"id": 7}',
    '{"total": ""}',
  ]) {
    await json.fill(text);
    await page.getByText("Form", { exact: true }).click();
    await page.getByText("The form cannot show this").waitFor();
    assert.equal(await json.inputValue(), text);
  }

  await json.fill('{"note": ""}');
  await page.getByText("Form", { exact: true }).click();
  for (const at of [0, 1]) {
    await press(page, "Add a header");
    await page.getByLabel("Header name").nth(at).fill("tag");
  }
  await press(page, /^Publish$/);
  await page.locator("output[data-kind=bad]").getByText("tag").waitFor();
  await press(page, "Remove the header");
  await press(page, /^Publish$/);
  await page.getByText("Published as 0").waitFor();
  assert.deepEqual((await stored("exact"))[0].body, { note: "" });
});

test("an edit in a row that a search has appended outlasts an action", async (t) => {
  const messages = Array.from({ length: 60 }, (_, at) => ({ payload_text: `needle ${at}` }));
  await deadLetters("appended", messages);
  const { page } = await visit(t, "/queues/appended?state=dead&q=needle");
  await page.getByRole("link", { name: "Search further" }).click();
  await page.locator("#letter-40 summary").click();
  await page.locator("#payload-40").fill("corrected");
  await page.locator("#letter-0 summary").click();
  await press(page, "Redrive unchanged");
  await notice(page, "Redriven: 1.");
  assert.equal(await page.locator("#payload-40").inputValue(), "corrected");

  // The search puts the other rows around it.
  await page.getByRole("link", { name: "Search further" }).click();
  await page.locator("#letter-50").waitFor();
  assert.deepEqual(
    await page.locator("#dead-list .seq").allInnerTexts(),
    Array.from({ length: 50 }, (_, at) => String(at + 1)),
  );
  await page.locator("#letter-40").getByText("Redrive as edited").click();
  await page.locator("#letter-40").waitFor({ state: "detached" });
  assert.equal((await stored("appended")).at(-1)?.payload_text, "corrected");
});

test("a message outlasts a visit to another page, until it is published", async (t) => {
  await typed("unsent");
  const { page } = await visit(t, "/queues/unsent/publish");
  const id = page.locator("[data-name=id]").getByRole("textbox");
  const awayAndBack = async () => {
    await leads(page, () => page.getByRole("link", { name: "Contract", exact: true }).click());
    await page.goBack();
  };
  await id.fill("o-1");
  await page.getByLabel("Ordering key").fill("ada");
  await press(page, "Add a header");
  await page.getByLabel("Header name").fill("tenant");
  await page.getByLabel("Header value").fill("acme");
  await awayAndBack();

  // A row that was left empty is no header.
  await press(page, "Add a header");
  await press(page, /^Publish$/);
  await page.getByText("Published as 0").waitFor();
  const [{ body, ordering_key: key, headers }] = await stored("unsent");
  assert.deepEqual([body, key, headers], [{ id: "o-1" }, "ada", { tenant: "acme" }]);
  await awayAndBack();
  assert.equal(await id.inputValue(), "");

  await id.fill("a secret");
  await page.goto("/");
  await leads(page, () => page.getByRole("button", { name: "Sign out" }).click());
  assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage)), /a secret/);
});
