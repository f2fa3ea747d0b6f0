// The dashboard on `qwer-q demo`: what is wrong, since when, why, and the button that helps. tests/http/dashboard.rs starts the demo.
//
// The last test applies the remedies, so the tests depend on their order.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { axeViolations, broker, leads, newPage, screenshot, sidewaysScroll } from "./harness.js";

async function visit(t, path, options) {
  const opened = await newPage(t, options);
  await opened.page.goto(path);
  return opened.page;
}

const trouble = (page, queue) => page.locator(`.troubles > li[data-of="${queue}"]`);
const notice = (page, text) => page.locator("#notices").getByText(text).waitFor();
const get = async (path) => (await fetch(`${broker.origin}/api/v1${path}`)).json();

test("the first page gives each trouble a title, its beginning, its cause and one button, and shows queues too", async (t) => {
  const page = await visit(t, "/", { timezoneId: "Asia/Kolkata", width: 1440, height: 900 });
  assert.equal(await page.getByRole("heading", { level: 1 }).innerText(), "6 problems");
  for (const [queue, causes] of [
    ["payments", ["old-till", "amount_cents"]],
    ["stock", ["sku-9017", "warehouse HAM has no bin"]],
    ["invoices", ["pdf-0"]],
    ["newsletter", ["campaigns-0"]],
    ["mails", ["mailer-0", "one at a time"]],
    ["refunds", ["dead letters"]],
  ]) {
    const row = trouble(page, queue);
    const [title, cause] = [await row.locator(".title").innerText(), await row.locator(".cause").innerText()];
    for (const part of [queue, ...causes]) assert.ok(`${title} ${cause}`.includes(part), `${part} in ${title} ${cause}`);
    assert.ok(title.length < 100 && cause !== "" && !cause.includes("`"), `${title} | ${cause}`);
    const since = new Date(await row.locator(".since time").getAttribute("datetime"));
    assert.ok(Date.now() - since > 5 * 60_000, `${queue} is in trouble since ${since}`);
    const inKolkata = new Date(since.getTime() + 330 * 60_000).toISOString().slice(11, 16);
    assert.ok((await row.locator(".since time").innerText()).endsWith(inKolkata), `${queue} since ${inKolkata}`);
    assert.equal(await row.locator(".since time").getAttribute("title"), `${since.toISOString().slice(0, 19).replace("T", " ")} UTC`);
    assert.match(await row.locator(".command pre").textContent(), new RegExp(`^qwer-q .*${queue}`));
    assert.equal(await row.locator(".remedies > :is(a, button):not(.danger)").count(), 1, `${queue} has one button`);
  }
  const sixth = await page.locator("tbody tr").nth(5).boundingBox();
  assert.ok(sixth.y + sixth.height < 900, `the sixth queue ends at ${sixth.y + sixth.height} px`);
  assert.equal(await page.locator("thead th.num").first().innerText(), "Oldest wait");
  assert.match(await page.locator("[data-queue=mails] .wait").innerText(), /^\d+ min$/);
});

test("curves are there without scripts, with their marks", async (t) => {
  const page = await visit(t, "/", { javaScriptEnabled: false });
  const points = async (path) => (await path.getAttribute("d")).split("L").length;
  assert.ok((await points(page.locator(".chart path.accent"))) > 30);
  assert.ok((await points(page.locator("[data-queue=mails] .trend path").last())) > 10);
  assert.match(await page.locator(".marks").innerText(), /mailer-1/);
  await leads(page, () => page.getByRole("link", { name: "15 min" }).click());
  assert.doesNotMatch(await page.locator(".marks").innerText(), /mailer-1/);
  await page.goto("/queues/mails");
  assert.equal(await page.locator(".chart").count(), 4);
  assert.match(await page.locator(".chart").last().locator("figcaption").innerText(), /^Handler time/);
  const times = (await get("/queues/mails/history")).steps.map((step) => step.handler_ms).filter((ms) => ms !== null);
  assert.ok(Math.abs(times.toSorted((a, b) => a - b)[times.length >> 1] - 2_000) < 1_000, `the wait in the prefetch does not count: ${times}`);
  await page.goto("/queues/mails/consumers");
  assert.match(await page.locator("#consumers").innerText(), /mailer-0[^]*\d(\.\d)? s/);
});

test("the services show what they use, and which one is on an older contract", async (t) => {
  const page = await visit(t, "/connections");
  const cell = (service, label) => page.locator(".services tbody tr", { has: page.locator("b", { hasText: service }) }).locator(`[data-label=${label}]`);
  assert.equal(await cell("storefront", "Publishes").locator("li").count(), 12);
  for (const [service, label, text] of [
    ["storefront", "Calls", "pricing.get_quote"],
    ["storefront", "Contracts", "current"],
    ["pricing-0", "Serves", "pricing.get_quote"],
    ["billing-0", "Reads", "orders as billing"],
    ["billing-0", "Contracts", "current"],
    ["shipping-0", "Reads", "orders as shipping"],
    ["shipping-0", "Contracts", "orders: v1, active is v2"],
  ]) {
    assert.equal((await cell(service, label).innerText()).trim(), text, `${service}, ${label}`);
  }
  await page.goto("/queues/orders");
  assert.match(await page.locator("#publishers").innerText(), /^Published by storefront\./);
});

test("a call queue shows its traffic and its responder, and offers no Publish", async (t) => {
  const page = await visit(t, "/?q=pricing");
  await page.waitForFunction(() => {
    const number = (name) => Number(document.querySelector(`[data-queue="pricing.get_quote"] [data-live=${name}]`).textContent);
    return number("in") > 0 && number("out") > 0 && number("workers") === 1;
  });
  await page.goto("/queues/pricing.get_quote");
  assert.equal(await page.getByRole("link", { name: "Publish", exact: true }).count(), 0);
  assert.match(await page.locator("#publishers").innerText(), /^Called by \S+.* Served by \S+/);
  assert.match(await page.locator("#history").innerText(), /Calls per minute[^]*Mean duration/);
  assert.equal(await page.locator("#states").count(), 0);
});

test("on a phone, the overview shows dead letters, and tabs take one line", async (t) => {
  const page = await visit(t, "/");
  const lines = (row) => page.locator(`${row} > a`).evaluateAll((tabs) => new Set(tabs.map((tab) => tab.offsetTop)).size);
  for (const width of [320, 390, 600]) {
    await page.setViewportSize({ width, height: 800 });
    await page.goto("/");
    const dead = page.locator('tr[data-queue="refunds"] [data-live=dead_letters]');
    assert.ok((await dead.isVisible()) && Number(await dead.innerText()) > 0, `${width} px`);
    assert.equal(await lines(".nav"), 1, `${width} px`);
    await page.goto("/queues/refunds/options");
    assert.equal(await lines(".tabs"), 1, `${width} px`);
    await page.goto("/settings");
    const current = await page.locator(".nav > [aria-current]").boundingBox();
    assert.ok(current.x + current.width <= width && (await sidewaysScroll(page)) <= 0, `${width} px`);
  }
});

const PAGES = {
  queues: "/",
  consumers: "/queues/mails/consumers",
  queue: "/queues/stock?state=retrying",
  searched: "/queues/stock?q=sku-9017",
  refusing: "/queues/payments",
  "dead-letters": "/queues/refunds",
  found: "/search?q=sku-9017",
  order: "/search?q=4711",
  finished: "/queues/orders?state=finished",
  progress: "/queues/invoices?state=in-flight",
  publish: "/queues/orders/publish",
  calls: "/queues/pricing.get_quote",
  services: "/connections",
};

/** The message that blocks its key. It is in flight for a moment at each attempt. */
async function retrying() {
  for (let tries = 0; tries < 100; tries += 1) {
    const [message] = (await get("/queues/stock/groups/warehouse/messages?state=retrying")).messages;
    if (message) return message;
    await setTimeout(100);
  }
  assert.fail("no message of stock waits for its retry");
}

for (const [scheme, width] of [["light", 1440], ["dark", 390]]) {
  test(`pages with troubles are accessible and fit, ${scheme}, ${width} px`, async (t) => {
    const page = await visit(t, "/", { scheme, width, height: 844 });
    const first = await page.locator(".troubles > li").first().boundingBox();
    assert.ok(first.y + first.height < 600, `the first trouble ends at ${first.y + first.height} px`);
    const { seq } = await retrying();
    for (const [name, path] of Object.entries({ ...PAGES, message: `/queues/stock/message?seq=${seq}` })) {
      await page.goto(path);
      await screenshot(page, `demo-${name}-${scheme}-${width}`);
      await page.evaluate(() => document.querySelector("main .entry details")?.setAttribute("open", ""));
      assert.doesNotMatch(await page.locator("main").innerText(), /`/, name);
      assert.deepEqual(await axeViolations(page), [], name);
      assert.ok((await sidewaysScroll(page)) <= 0, `${name} scrolls sideways`);
    }
  });
}

test("the search box finds a queue, an ordering key, a message id and a finished order", async (t) => {
  const page = await visit(t, "/settings");
  const search = async (text) => {
    await page.keyboard.press("/");
    await page.keyboard.type(text);
    await leads(page, () => page.keyboard.press("Enter"));
  };
  await search("News");
  assert.deepEqual(await page.getByRole("region", { name: "Queues", exact: true }).locator("a").allInnerTexts(), ["newsletter"]);
  await search("sku-9017");
  await page.locator(".hit").getByText("key sku-9017 waits in group warehouse").waitFor();
  const [letter] = (await get("/queues/refunds/dlq")).letters;
  await search(letter.id);
  await leads(page, () => page.getByRole("link", { name: `the dead letter of message ${letter.source_seq}` }).click());
  await page.locator(`[data-state=dead] [data-id="${letter.id}"]`).waitFor();
  await search("4711");
  assert.deepEqual(await page.locator(".hit .queue").allInnerTexts(), ["orders", "orders", "payments"]);
  await leads(page, () => page.locator(".hit", { hasText: "billing" }).getByRole("link", { name: /^the record of message/ }).click());
  assert.match(await page.locator("details[open] .timeline").innerText(), /attempt 1 failed[^]*attempt 2 failed[^]*acknowledged[^]*inv-/);
});

test("a failed refund is found by its customer and redriven", async (t) => {
  const page = await visit(t, "/");
  const letters = async () => (await get("/queues/refunds/dlq?limit=1000")).letters.filter((letter) => letter.body.customer === "fatima");
  const [oldest, ...others] = await letters();
  await leads(page, () => page.locator("tbody").getByRole("link", { name: "refunds" }).click());
  await page.getByLabel("Search messages").fill("Fatima");
  await leads(page, () => page.keyboard.press("Enter"));
  const row = page.locator(`[data-state=dead] [data-id="${oldest.id}"]`);
  assert.ok((await row.locator("summary").innerText()).includes('"customer":"fatima"'));
  for (const text of await page.locator(".entry summary").allInnerTexts()) assert.match(text, /fatima/);
  await row.locator("summary").click();
  await row.getByRole("button", { name: "Redrive unchanged" }).click();
  await notice(page, "Redriven: 1.");
  assert.deepEqual(await letters(), others);
});

test("the remedies end the blocked key and the dead letters", async (t) => {
  const page = await visit(t, "/", { refusals: [400] });
  const dialog = page.getByRole("dialog");
  await trouble(page, "stock").locator("summary").click();
  await trouble(page, "stock").locator(".danger", { hasText: "Drop message" }).click();
  await dialog.getByText(/^qwer-q message drop stock -g warehouse --seq \d+$/).waitFor();
  assert.deepEqual(await axeViolations(page), []);
  await dialog.getByRole("button", { name: "Drop message" }).click();
  await notice(page, "is dropped.");
  await trouble(page, "stock").waitFor({ state: "detached" });
  await page.locator("[data-queue=stock] [data-live=backlog]").getByText("0", { exact: true }).waitFor();

  // First the smallest kind, at a rate.
  await page.goto("/queues/refunds/dead-letters");
  const kinds = page.locator(".kinds tbody tr");
  assert.equal(await kinds.count(), 3);
  assert.match(await kinds.first().innerText(), /partner answered 502/);
  const count = Number(await kinds.last().locator(".num").innerText());
  const rates = [];
  page.on("request", (request) => request.url().endsWith("/redrive") && rates.push(request.postDataJSON().rate));
  await kinds.last().getByRole("button", { name: /^Redrive/ }).click();
  await dialog.getByRole("textbox").fill("fast");
  await page.keyboard.press("Enter");
  await dialog.getByText("is not a rate").waitFor();
  await dialog.getByRole("textbox").fill("8/s");
  await dialog.getByText(/^qwer-q dlq redrive refunds --reason rejected --error 'no such payment .*' --until \S+ --count \d+ --rate 8\/s$/).waitFor();
  await page.keyboard.press("Enter");
  await notice(page, `Redriven: ${count}.`);
  assert.deepEqual([...new Set(rates)], ["8/s"]);
  // Then one at a rate that would take half an hour.
  const left = async () => Number(await kinds.last().locator(".num").innerText());
  const before = await left();
  await kinds.last().getByRole("button", { name: /^Redrive/ }).click();
  await dialog.getByRole("textbox").fill("1/m");
  await Promise.all([page.waitForResponse(/redrive$/), page.keyboard.press("Enter")]);
  await page.getByRole("button", { name: "Stop" }).click();
  await notice(page, "The redrive is stopped.");
  assert.equal(await left(), before - 1);
  await kinds.last().getByRole("button", { name: /^Purge/ }).click();
  await dialog.getByRole("textbox").fill("refunds");
  await page.keyboard.press("Enter");
  await notice(page, "Purged: ");
  assert.match((await kinds.allInnerTexts()).join("|"), /^[^|]*partner answered 502[^|]*$/);

  await page.goto("/");
  await trouble(page, "refunds").locator("summary").click();
  await trouble(page, "refunds").getByRole("button", { name: /^Redrive/ }).click();
  await dialog.getByRole("button", { name: "Redrive" }).click();
  await notice(page, "qwer-q dlq redrive refunds");
  await trouble(page, "refunds").waitFor({ state: "detached" });
  await page.locator("[data-queue=refunds] [data-live=backlog]").getByText("0", { exact: true }).waitFor();
  await page.reload();
  assert.equal(await page.getByRole("heading", { level: 1 }).innerText(), "4 problems");
});
