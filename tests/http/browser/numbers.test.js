// No form changes a number on its way to the broker, and a number that the payload cannot hold is refused.

import assert from "node:assert/strict";
import { test } from "node:test";

import { broker, newPage } from "./harness.js";

const PROTO = `syntax = "proto3";
import "google/protobuf/struct.proto";
message Ban { int64 user_id = 1; repeated uint64 others = 2; google.protobuf.Struct meta = 3; double ratio = 4; int32 days = 5; }`;

const ID = "1712238412889623553";
const REFUSAL = /meta\.id: the number \d+ would lose digits/;

/**
 * Sends a request to the API, and returns the text of its response.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 */
async function api(method, path, body) {
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${broker.origin}/api/v1${path}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, text);
  return text;
}

/**
 * Creates a queue of bans, and returns a function that reads its newest body.
 * @param {string} queue
 */
async function bans(queue) {
  await api("POST", `/schemas/${queue}`, { files: { "ban.proto": PROTO }, message_type: "Ban" });
  return async () => JSON.parse(await api("GET", `/queues/${queue}/messages`)).messages.at(-1).body;
}

test("Publish keeps every digit in the JSON view and in the form", async (t) => {
  const newest = await bans("published");
  const { page } = await newPage(t, { refusals: [422] });
  await page.goto("/queues/published/publish");
  /** @param {string | RegExp} said */
  const publish = async (said) => {
    await page.getByRole("button", { name: "Publish", exact: true }).click();
    await page.locator("output").getByText(said).waitFor();
  };
  const expected = {
    userId: ID,
    others: ["18446744073709551615"],
    meta: { n: 1.5 },
    ratio: -0,
    days: 1000,
  };

  await page.getByText("JSON", { exact: true }).click();
  await page
    .getByLabel("Message as JSON")
    .fill(
      `{"userId": ${ID}, "others": [18446744073709551615], "meta": {"n": 1.5}, "ratio": -0.0, "days": 1e3}`,
    );
  await publish(/^Published as 0, [^:]*$/);
  assert.deepEqual(await newest(), expected);
  assert.ok((await page.locator("#publish > .command").innerText()).includes(ID));

  await page.getByText("Form", { exact: true }).click();
  await publish(/^Published as 1, [^:]*$/);
  assert.deepEqual(await newest(), expected);

  await page.getByLabel(/^meta/).fill(`{"id": ${ID}}`);
  await page.getByRole("button", { name: "Check only" }).click();
  await page.locator(".field-error").getByText(REFUSAL).waitFor();
  const refused = page.waitForResponse("**/messages");
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  assert.equal((await refused).status(), 422);
  assert.deepEqual(await newest(), expected);

  await page.getByLabel(/^ratio/).fill("1e999");
  await publish("A field has an invalid value.");
});

test("Redrive as edited keeps every digit, and refuses a Struct that would not", async (t) => {
  const newest = await bans("redriven");
  await api("POST", "/queues/redriven/messages", { body: { userId: 1 } });
  const [{ lease_id }] = JSON.parse(await api("POST", "/queues/redriven/fetch", {})).messages;
  await api("POST", "/queues/redriven/reject", { lease_ids: [lease_id], reason: "no such user" });

  const { page } = await newPage(t, { refusals: [422] });
  await page.goto("/queues/redriven?state=dead");
  await page.locator("#dead-list summary").click();
  await page.getByLabel("Payload, as JSON").fill(`{"userId": ${ID}, "meta": {"id": ${ID}}}`);
  await page.getByRole("button", { name: "Redrive as edited" }).click();
  await page.getByText(REFUSAL).first().waitFor();

  await page.getByLabel("Payload, as JSON").fill(`{"userId": ${ID}}`);
  await page.getByRole("button", { name: "Redrive as edited" }).click();
  await page.locator("#notices .notice").waitFor();
  assert.equal((await newest()).userId, ID);
});

test("a schedule refuses a Struct that would lose digits", async (t) => {
  await bans("scheduled");
  const { page } = await newPage(t, { refusals: [422] });
  await page.goto("/queues/scheduled/schedules");
  await page.getByLabel("Name", { exact: true }).fill("daily");
  await page.getByLabel(/^Or an interval/).fill("1d");
  await page.getByLabel(/^Message/).fill(`{"meta": {"id": ${ID}}}`);
  await page.getByRole("button", { name: "Create schedule" }).click();
  await page.getByText(REFUSAL).first().waitFor();
});

test("a limit beyond 2^53 is stored as it was typed", async (t) => {
  await api("PUT", "/queues/limited", {});
  const { page } = await newPage(t);
  await page.goto("/queues/limited/options");
  await page.locator("[name=max_messages]").fill(ID);
  await page.locator("[name=max_messages]").press("Enter");
  await page.locator("#notices .notice").waitFor();
  assert.ok((await api("GET", "/queues/limited")).includes(`"max_messages":${ID}`));
});
