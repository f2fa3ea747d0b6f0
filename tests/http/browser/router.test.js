// The dashboard with a router of 60 job types. tests/http/routers.rs starts the broker and creates the queues.

import assert from "node:assert/strict";
import { test } from "node:test";

import { axeViolations, broker, leads, newPage, screenshot, sidewaysScroll } from "./harness.js";

async function post(path, body) {
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const response = await fetch(`${broker.origin}/api/v1/queues/${path}`, init);
  assert.ok(response.ok, await response.clone().text());
  return response.status === 204 ? null : response.json();
}

const routerRow = (page) => page.locator("tr[data-router=photos]");
const jobRows = (page) => page.locator(".router [data-queue]:visible");

for (const [scheme, width] of [["light", 1440], ["dark", 390]]) {
  test(`a router is one row that expands, ${width} px`, async (t) => {
    const { page } = await newPage(t, { scheme, width });
    await page.goto("/");
    assert.equal(await page.locator(".troubles > li").count(), 1);
    assert.match(await page.locator(".troubles .title").innerText(), /60 job types of photos have no consumer group/);
    assert.equal(await routerRow(page).locator("[data-live=backlog]").innerText(), "60");
    assert.equal(await jobRows(page).count(), 0);

    await routerRow(page).locator("summary").press("Enter");
    assert.equal(await jobRows(page).count(), 60);
    await screenshot(page, `router-${width}`);
    assert.deepEqual(await axeViolations(page), []);
    assert.ok((await sidewaysScroll(page)) <= 0);
  });
}

test("a whole router is paused and resumed, and stays expanded", async (t) => {
  const { page } = await newPage(t);
  await page.goto("/");
  await routerRow(page).locator("summary").click();
  for (const place of [".router", ".troubles"]) {
    await page.getByRole("button", { name: "Pause all" }).click();
    await page.locator("#notices").getByText("qwer-q queue pause photos --router").waitFor();
    assert.match(await routerRow(page).innerText(), /60 job types paused/);
    assert.match(await page.locator("[data-kind=paused] .title").innerText(), /60 job types of photos are paused/);

    await page.locator(place).getByRole("button", { name: "Resume all" }).click();
    await page.locator("#notices").getByText("Resumed 60 job types.").waitFor();
    // A live update that was sampled while the queues were resuming stays until the next one.
    await page.locator("main").getByText(/paused/).locator("visible=true").first().waitFor({ state: "hidden" });
    assert.equal(await jobRows(page).count(), 60);
  }
});

test("a job shows its progress while it runs, and its duration afterwards", async (t) => {
  const { page } = await newPage(t);
  await page.goto("/?router=photos");
  const [{ lease_id }] = (await post("photos.job7/fetch", {})).messages;
  await post("photos.job7/progress", { lease_id, percent: 40, text: "<b>scaling</b>" });
  await post("photos.job7/messages", { body: {} });
  await page.locator(".router-tools").getByText("1 in flight").waitFor();
  await routerRow(page).getByText("61", { exact: true }).waitFor();
  await jobRows(page).getByText("40%: <b>scaling</b>").waitFor();

  await leads(page, () => page.getByRole("link", { name: "photos.job7", exact: true }).click());
  assert.match(await page.locator("#running").innerText(), /running for .*40%/);
  await page.goto("/queues/photos.job7?state=in-flight");
  await page.locator(".entry summary").click();
  await post("photos.job7/progress", { lease_id, percent: 80 });
  await page.locator(".entry [open] .note").getByText("80%").waitFor();

  await post("photos.job7/ack", { lease_ids: [lease_id] });
  await page.goto("/queues/photos.job7?state=finished");
  assert.match(await page.locator(".entry summary").innerText(), /took [\d.]+ (s|min)/);
});

test("the dead jobs of all job types are redriven with one button", async (t) => {
  for (const queue of ["photos.job1", "photos.job2", "photos.job3"]) {
    const [{ lease_id }] = (await post(`${queue}/fetch`, {})).messages;
    await post(`${queue}/reject`, { lease_ids: [lease_id], reason: "storage is down" });
  }
  const { page } = await newPage(t);
  await page.goto("/");
  await leads(page, () => page.getByRole("link", { name: "Show dead jobs" }).click());
  await screenshot(page, "router-dead-jobs");

  const redriveAt = async (rate) => {
    await page.getByRole("button", { name: "Redrive all" }).click();
    await page.getByRole("dialog").getByRole("textbox").fill(rate);
    await Promise.all([page.waitForResponse(/redrive$/), page.keyboard.press("Enter")]);
  };
  // The job types share the rate, so only the first job is sent.
  await redriveAt("1/m");
  await page.getByRole("button", { name: "Stop" }).click();
  await page.locator("#notices").getByText("The redrive is stopped.").waitFor();

  await redriveAt("");
  await page.locator("#notices").getByText("Redriven: 2.").waitFor();
  await page.getByText("No dead letters.").waitFor();
});

test("Retry all of a router also retries the job types with only a few failures", async (t) => {
  const hour = 3_600_000;
  for (const [queue, count] of [["photos.job11", 10], ["photos.job12", 10], ["photos.job13", 2]]) {
    const init = { method: "PATCH", headers: { "content-type": "application/json" }, body: JSON.stringify({ retry_backoff_first_ms: hour }) };
    assert.ok((await fetch(`${broker.origin}/api/v1/queues/${queue}`, init)).ok);
    await post(`${queue}/messages`, Array.from({ length: count }, () => ({ body: {} })));
    const { messages } = await post(`${queue}/fetch`, { max: count });
    await post(`${queue}/nack`, { lease_ids: messages.map((message) => message.lease_id) });
  }
  const { page } = await newPage(t, { refusals: [404] });
  await page.goto("/");
  await page.locator("[data-kind=long-backoff]").getByRole("button", { name: "Retry all now" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Retry all now" }).click();
  await page.locator("#notices").getByText("Retried: 22.").waitFor();
});
