// The dashboard against a real broker with a token: every page, every action, hostile content, live numbers.
//
// tests/http/dashboard.rs starts the broker and a consumer of the queue `attended`. What the pages show is made here, over REST.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { before, test } from "node:test";

import { axeViolations, broker, leads, newPage, screenshot, sidewaysScroll } from "./harness.js";

const PROTO = `syntax = "proto3";
package shop.v1;
import "google/protobuf/timestamp.proto";

// <script>document.title = "hacked"</script>
message Order {
  // "><img src=x onerror="document.title='hacked'">
  string id = 1;
  int64 total_cents = 2;
  Status status = 3;
  repeated Line lines = 4;
  map<string, string> labels = 5;
  oneof payment {
    Card card = 6;
    bool cash = 7;
  }
  google.protobuf.Timestamp placed_at = 8;
  optional uint32 priority = 9;
}
message Line { string sku = 1; Price price = 2; }
message Price { int32 units = 1; string currency = 2; }
message Card { string token = 1; }
enum Status { STATUS_UNSPECIFIED = 0; STATUS_NEW = 1; STATUS_PAID = 2; }
`;

const SCRIPT = `<script>document.title = "hacked"</script>`;
const IMAGE = `"><img src=x onerror="document.title='hacked'">`;

/** A request of the API with the token; its JSON answer. */
async function api(method, path, body) {
  const response = await fetch(`${broker.origin}/api/v1${path}`, {
    method,
    headers: { authorization: `Bearer ${broker.token}`, ...(body === undefined ? {} : { "content-type": "application/json" }) },
    body: body === undefined ? undefined : JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`);
  return text === "" ? null : JSON.parse(text);
}

const publish = (queue, message) => api("POST", `/queues/${queue}/messages`, message);

/** Leases `count` messages for a group and rejects them. */
async function reject(queue, group, count, reason) {
  const { messages } = await api("POST", `/queues/${queue}/fetch`, { group, max: count });
  assert.equal(messages.length, count);
  await api("POST", `/queues/${queue}/reject`, { lease_ids: messages.map((message) => message.lease_id), reason });
}

/** A queue with a contract. */
async function typed(queue) {
  await api("POST", `/schemas/${queue}`, { files: { "order.proto": PROTO }, message_type: "shop.v1.Order" });
}

/** A page of a visitor who has signed in. */
async function visit(t, path, options = {}) {
  const opened = await newPage(t, options);
  const response = await fetch(`${broker.origin}/api/v1/login`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ token: broker.token }),
  });
  const [name, value] = response.headers.getSetCookie()[0].split(";")[0].split("=");
  await opened.context.addCookies([{ name, value, url: broker.origin }]);
  // A message box would be the work of somebody's message.
  opened.page.on("dialog", (dialog) => opened.problems.push(`dialog: ${dialog.message()}`));
  await opened.page.goto(path);
  return opened;
}

/** Types the name into the question whether one is sure. */
async function confirm(page, name) {
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Confirm" }).click();
  await dialog.getByText(`Type ${name} first.`).waitFor();
  await dialog.getByRole("textbox").fill(name);
  await dialog.getByRole("button", { name: "Confirm" }).click();
}

const notice = (page, text) => page.locator("#notices").getByText(text).waitFor();

/** Types into the search box of a queue. */
async function search(page, text) {
  await page.getByLabel("Search messages").fill(text);
  await leads(page, () => page.keyboard.press("Enter"));
}

before(async () => {
  await typed("orders");
  const order = (number) => ({
    body: { id: `A-${number}`, totalCents: String(number), lines: [{ sku: "s", price: { units: 12, currency: "EUR" } }], cash: true },
    ordering_key: `customer-${number % 7}`,
    headers: { source: "shop" },
  });
  await publish("orders", Array.from({ length: 60 }, (_, number) => order(number)));
  await publish("orders", {
    body: { id: SCRIPT, labels: { [IMAGE]: `</pre></textarea>${SCRIPT}` } },
    headers: { [`x-${SCRIPT}`]: IMAGE, source: SCRIPT },
    ordering_key: IMAGE,
  });
  await api("PUT", "/queues/orders/groups/billing", {});
  await api("PUT", "/queues/orders/groups/shipping", {});
  await reject("orders", "billing", 5, `no such customer ${SCRIPT}${IMAGE}`);
  await api("PUT", "/queues/orders/schedules/leap-day-report", { cron: "0 3 29 2 *", tz: "America/Argentina/Buenos_Aires", body: {} });
  await api("PUT", "/queues/events", { mode: "stream" });
  await publish("events", Array.from({ length: 120 }, (_, number) => ({ payload_text: `event ${number} ${SCRIPT}` })));
  await api("PUT", "/queues/events/groups/indexer", {});
  await publish("tenants", ["acme", "acme", IMAGE, "x".repeat(128), ""].map((lane) => ({ payload_text: "x", lane })));
  await api("PUT", "/queues/tenants/groups/audit", {});
  await api("PUT", "/queues/tenants/groups/sender", { options: { rate: "100/s", lane_max_in_flight: 5 } });
  await api("POST", "/queues/tenants/groups/audit/pause", { for_ms: 86_400_000 });
  await api("POST", "/queues/tenants/lanes/pause", { lane: IMAGE });
  await api("PUT", "/queues/bytes", {});
  await publish("bytes", [{ payload_base64: "AP8QoLDA" }, { payload_text: IMAGE }]);
  await publish("bytes", { payload_text: SCRIPT, delay_key: IMAGE, delay_ms: 86_400_000 });
});

const PAGES = {
  queues: "/",
  search: "/?q=ord&sort=name",
  "nothing-found": "/?q=%3Cscript%3Ealert(1)%3C/script%3E",
  found: `/search?q=${encodeURIComponent(IMAGE)}`,
  message: "/queues/orders/message?seq=60",
  streams: "/streams",
  "all-schedules": "/schedules",
  contracts: "/contracts",
  connections: "/connections",
  settings: "/settings",
  new: "/new",
  queue: "/queues/orders",
  explained: `/queues/orders?about=key&which=${encodeURIComponent(IMAGE)}`,
  messages: "/queues/orders/messages?from=58",
  bytes: "/queues/bytes/messages",
  delayed: "/queues/bytes/delayed",
  publish: "/queues/orders/publish",
  "publish-bytes": "/queues/bytes/publish",
  "dead-letters": "/queues/orders/dead-letters",
  "no-dead-letters": "/queues/bytes/dead-letters",
  schedules: "/queues/orders/schedules",
  schedule: "/queues/orders/schedules?name=leap-day-report",
  contract: "/queues/orders/contract",
  "no-contract": "/queues/bytes/contract",
  diff: "/queues/orders/contract/diff?from=1&to=1",
  options: "/queues/orders/options",
  limited: "/queues/tenants/consumers",
  lanes: "/queues/tenants/lanes?group=sender",
  "group-options": "/queues/tenants/group-options?group=sender",
  stream: "/queues/events/consumers",
  "stream-messages": "/queues/events",
  "dlq-messages": "/queues/orders.dlq/messages",
  "not-here": "/queues/nothing",
  login: "/login",
};

/** The rules of axe that depend on the colours or on the width. */
const RULES_OF_LOOKS = ["color-contrast", "link-in-text-block", "scrollable-region-focusable"];

/** Lets an open page look as it does at this width and in these colours. That is much cheaper than to load it again. */
async function restyle(page, width, colorScheme) {
  await page.setViewportSize({ width, height: 800 });
  await page.emulateMedia({ colorScheme });
  // Charts follow their width in the next frame.
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
}

test("every page is accessible and fits, wide and light, and narrow and dark", async (t) => {
  // The page that is not there is a 404 to the browser as well.
  const { page } = await visit(t, "/", { refusals: [404] });
  for (const [name, path] of Object.entries(PAGES)) {
    await page.goto(path);
    // A few of a kind are enough.
    await page.evaluate(() => [...document.querySelectorAll("main details:not(.menu)")].slice(0, 3).forEach((details) => (details.open = true)));
    for (const [width, scheme, rules] of [[1280, "light"], [360, "dark", RULES_OF_LOOKS]]) {
      await restyle(page, width, scheme);
      assert.deepEqual(await axeViolations(page, rules), [], `${name}, ${scheme}`);
      assert.ok((await sidewaysScroll(page)) <= 0, `${name} scrolls sideways at ${width} px`);
      await screenshot(page, `${name}-${scheme}-${width}`);
    }
    assert.ok(!(await page.title()).startsWith("hacked"), name);
  }
});

test("pages fit whatever the width is", async (t) => {
  const { page } = await visit(t, "/");
  for (const name of ["queues", "streams", "contracts", "connections", "queue", "messages", "dead-letters", "contract", "stream"]) {
    await page.goto(PAGES[name]);
    // On both sides of every width at which the style sheet changes, and in between.
    for (const width of [800, 801, 1000, 1180, 1181]) {
      await restyle(page, width, "light");
      assert.ok((await sidewaysScroll(page)) <= 0, `${name} scrolls sideways at ${width} px`);
    }
  }
});

test("who has no login gets the login page, and goes on from there", async (t) => {
  const { page } = await newPage(t, { refusals: [401] });
  const refused = await page.goto("/queues/orders/messages?from=3");
  assert.equal(refused.status(), 401);
  assert.equal(await page.getByRole("heading").innerText(), "Sign in");
  assert.deepEqual(await axeViolations(page), []);
  await page.getByLabel("Token").fill("wrong");
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByText("the broker does not know this token").waitFor();
  await page.getByLabel("Token").fill(broker.token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.waitForURL("**/queues/orders/messages?from=3");
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.waitForURL("**/login");
  assert.equal((await page.goto("/")).status(), 401);
});

test("pages can be read without scripts", async (t) => {
  const { page } = await visit(t, "/", { javaScriptEnabled: false });
  await leads(page, () => page.getByRole("link", { name: "orders", exact: true }).click());
  assert.match(await page.locator("main").innerText(), /billing/);
  await leads(page, () => page.getByRole("link", { name: /^Waiting/ }).click());
  assert.match(await page.locator("main").innerText(), /A-5/);
});

test("queues in trouble come first, and a search finds by a part of the name", async (t) => {
  await Promise.all(Array.from({ length: 110 }, (_, number) => api("PUT", `/queues/idle.${number}`, {})));
  // As it was sent: what is in trouble may change while the page is looked at, and the order stays.
  const { page } = await visit(t, "/", { javaScriptEnabled: false });
  const rows = await page.locator("tbody tr").evaluateAll((rows) => rows.map((row) => [row.dataset.queue, row.dataset.trouble ?? "none"]));
  const severities = rows.map(([, severity]) => ["bad", "warn", "none"].indexOf(severity));
  assert.deepEqual(severities, severities.toSorted(), "no calm queue stands above one in trouble");
  assert.ok(rows.slice(0, 5).some(([name, severity]) => name === "orders" && severity === "bad"), `${rows.slice(0, 5)}`);
  await leads(page, () => page.getByRole("link", { name: "Next" }).click());
  assert.match(page.url(), /page=2/);
  await page.getByLabel("Find a queue").fill("idle.10");
  await leads(page, () => page.getByRole("button", { name: "Show" }).click());
  const names = await page.locator("tbody .name a").allInnerTexts();
  assert.deepEqual(names, ["idle.10", "idle.100", "idle.101", "idle.102", "idle.103", "idle.104", "idle.105", "idle.106", "idle.107", "idle.108", "idle.109"]);
});

/** Notes from now on what moves on the page without the visitor's doing. */
async function watchShifts(page) {
  await page.evaluate(() => {
    globalThis.shifted = [];
    new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) {
        globalThis.shifted.push(`${entry.value}: ${entry.sources.map((source) => source.node?.outerHTML ?? source.node?.textContent).join(" ")}`);
      }
    }).observe({ type: "layout-shift", buffered: false });
  });
}

const shifted = (page) => page.evaluate(() => globalThis.shifted);

test("numbers are live, and nothing moves with them", async (t) => {
  const { page } = await visit(t, "/?q=attended");
  await watchShifts(page);
  let stop = false;
  const traffic = (async () => {
    while (!stop) await publish("attended", Array.from({ length: 20 }, () => ({ payload_text: "x" })));
  })();
  try {
    await page.waitForFunction(() => document.getElementById("live").dataset.state === "live");
    await page.waitForFunction(() => {
      const number = (name) => Number(document.querySelector(`[data-queue="attended"] [data-live=${name}]`).textContent.replaceAll(",", ""));
      return number("in") > 1 && number("out") > 1 && number("workers") === 1;
    });
    await page.locator('[data-queue="attended"] .trend').waitFor();
    assert.deepEqual(await shifted(page), []);
    await page.goto("/queues/attended/consumers");
    await watchShifts(page);
    const floor = () => document.querySelector("[data-group=workers] [data-live=ack_floor]").textContent;
    const before = await page.evaluate(floor);
    await page.waitForFunction((text) => document.querySelector("[data-group=workers] [data-live=ack_floor]").textContent !== text, before);
    await page.waitForFunction(() => Number(document.querySelector("[data-live=acked]").textContent.replaceAll(",", "")) > 1);
    assert.deepEqual(await shifted(page), []);
    assert.match(await page.locator("main").innerText(), /consume/);
  } finally {
    stop = true;
    await traffic;
  }
});

test("trouble that comes and goes while one looks on is said, and nothing moves with it", async (t) => {
  await api("PUT", "/queues/unlucky", { max_messages: 10 });
  await api("PUT", "/queues/unlucky/groups/late", {});
  const { page } = await visit(t, "/?q=unlucky");
  await watchShifts(page);
  const row = page.locator("[data-queue=unlucky]");
  const said = (text) => row.locator("[data-troubles]").getByText(text).waitFor();
  assert.equal(await row.locator("[data-troubles]").innerText(), "none");
  await publish("unlucky", Array.from({ length: 8 }, () => ({ payload_text: "x" })));
  await said("no consumer, 8 waiting");
  assert.equal(await row.getAttribute("data-trouble"), "bad");
  assert.match(await row.locator(".more").getAttribute("title"), /80% full/);
  await reject("unlucky", "late", 3, "no");
  await said("3 dead letters, 3 in 10 s");
  await api("POST", "/queues/unlucky/purge", {});
  await api("POST", "/queues/unlucky/dlq/purge", {});
  await said("none");
  assert.equal(await row.getAttribute("data-trouble"), null);
  assert.deepEqual(await shifted(page), []);
});

test("a message is written in typed inputs, and what cannot be sent is said at its field", async (t) => {
  await typed("form");
  const { page } = await visit(t, "/queues/form/publish", { refusals: [422] });
  await page.getByLabel(/^id/).fill("A-1");
  await page.getByLabel(/^total_cents/).fill("12.5");
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.getByText('"12.5" is not a whole number').waitFor();
  assert.equal(await page.getByLabel(/^total_cents/).getAttribute("aria-invalid"), "true");
  await page.getByLabel(/^total_cents/).fill("9007199254740993");
  await page.getByLabel(/^status/).selectOption("STATUS_PAID");
  await page.getByRole("button", { name: "Add to lines" }).click();
  await page.getByLabel(/^sku/).fill("sku-1");
  await page.getByRole("button", { name: "Set price" }).click();
  await page.getByLabel(/^units/).fill("3000000000");
  await page.getByRole("button", { name: "Check only" }).click();
  await page.getByText("3000000000 is not between").waitFor();
  await page.getByLabel(/^units/).fill("3");
  await page.getByRole("button", { name: "Add to labels" }).click();
  await page.getByLabel("Key in labels").fill("colour");
  await page.getByLabel("Value in labels").fill(SCRIPT);
  await page.getByLabel("Which field of payment").selectOption("cash");
  await page.getByLabel(/^cash/).selectOption("true");
  // Only the broker knows what a timestamp is: its answer is shown at the field.
  await page.getByLabel(/^placed_at/).fill("yesterday");
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.locator("[data-name=placed_at] .field-error").waitFor();
  assert.equal((await api("GET", "/queues/form")).depth, 0, "what was refused was not sent");
  await page.getByLabel(/^placed_at/).fill("2026-01-31T12:00:00Z");
  await page.getByLabel("Ordering key").fill("customer-1");
  await page.getByLabel("Lane", { exact: true }).fill("acme");
  await page.getByLabel("Priority", { exact: true }).fill("0");
  await page.getByRole("button", { name: "Add a header" }).click();
  await page.getByLabel("Header name").fill("source");
  await page.getByLabel("Header value").fill("dashboard");
  assert.deepEqual(await axeViolations(page), []);
  await page.getByRole("button", { name: "Check only" }).click();
  await page.getByText("The contract accepts it. Nothing was sent.").waitFor();
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.getByText(/Published as 0, id \w{26}, durable by fsync/).waitFor();
  const [message] = (await api("GET", "/queues/form/messages")).messages;
  assert.deepEqual(message.body, {
    id: "A-1",
    totalCents: "9007199254740993",
    status: "STATUS_PAID",
    lines: [{ sku: "sku-1", price: { units: 3 } }],
    labels: { colour: SCRIPT },
    cash: true,
    placedAt: "2026-01-31T12:00:00Z",
  });
  assert.deepEqual([message.ordering_key, message.headers], ["customer-1", { source: "dashboard" }]);
  assert.deepEqual([message.lane, message.priority], ["acme", 0]);
});

test("the form and the JSON are two views of one message", async (t) => {
  const { page } = await visit(t, "/queues/orders/publish", { refusals: [422] });
  await page.getByLabel(/^id/).fill("A-2");
  await page.getByText("JSON", { exact: true }).click();
  const json = page.getByLabel("Message as JSON");
  assert.deepEqual(JSON.parse(await json.inputValue()), { id: "A-2" });
  const written = { id: "A-3", lines: [{ sku: "a" }, { price: { units: 5 } }], card: { token: "t" }, priority: 0, labels: { k: "v" } };
  await json.fill(JSON.stringify(written));
  await page.getByText("Form", { exact: true }).click();
  assert.equal(await page.getByLabel(/^token/).inputValue(), "t");
  await page.getByText("JSON", { exact: true }).click();
  assert.deepEqual(JSON.parse(await json.inputValue()), written);
  await json.fill('{"id": 1, "nothing": 2}');
  await page.getByText("Form", { exact: true }).click();
  await page.getByText("the contract has no field nothing").waitFor();
  await page.getByRole("button", { name: "Check only" }).click();
  await page.locator("output[data-kind=bad]").waitFor();
});

test("a queue without a contract takes text", async (t) => {
  await api("PUT", "/queues/text", {});
  const { page } = await visit(t, "/queues/text/publish", { refusals: [400] });
  await page.getByLabel("Payload as text").fill("hellö");
  await page.getByLabel("Delay", { exact: true }).fill("1h");
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.getByText(/Published \w{26}, delayed/).waitFor();
  await page.getByLabel("Delay", { exact: true }).fill("soon");
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.locator("output[data-kind=bad]").getByText("soon").waitFor();
});

test("messages are found by position, key and text, and shown by their contract", async (t) => {
  const { page } = await visit(t, "/queues/orders/messages");
  assert.equal(await page.locator(".entry").count(), 25);
  await leads(page, () => page.getByRole("link", { name: "Later" }).click());
  assert.equal(await page.locator(".entry .seq").first().innerText(), "25");
  await search(page, "from:57");
  const hostile = page.locator("#message-60");
  await hostile.locator("summary").click();
  const text = await hostile.innerText();
  for (const part of [SCRIPT, IMAGE, "</pre></textarea>", "shop.v1.Order, version 1"]) assert.ok(text.includes(part), `${part} in ${text}`);
  assert.ok((await page.locator(".entry").first().innerText()).includes("A-57"));
  await search(page, "key:customer-3");
  await page.getByText(/^9 found, (\d+) of \1 messages scanned$/).waitFor();
  const found = await page.locator(".entry .seq").allInnerTexts();
  assert.deepEqual(found, ["59", "52", "45", "38", "31", "24", "17", "10", "3"], "the newest come first");
  // As the page shows it; the payload itself is protobuf.
  await search(page, '"id": "a-57"');
  await page.getByText(/^1 found, /).waitFor();
  assert.ok((await page.locator(".entry").innerText()).includes("A-57"));
  await page.goto("/queues/bytes/messages");
  await page.locator(".entry").first().locator("summary").click();
  assert.match(await page.locator(".entry pre").first().innerText(), /00 ff 10 a0 b0 c0/);
});

test("a search goes back to the oldest message, and can be stopped and continued", async (t) => {
  await api("PUT", "/queues/long", { mode: "stream" });
  const batch = (start) => Array.from({ length: 4_000 }, (_, number) => ({ body: { n: start + number, kind: start + number < 3 ? "first" : "later" } }));
  for (let start = 0; start < 16_000; start += 4_000) await publish("long", batch(start));
  const { page } = await visit(t, "/queues/long/messages");
  await search(page, "first");
  await page.getByText("3 found, 16,000 of 16,000 messages scanned").waitFor();
  assert.deepEqual(await page.locator(".entry .seq").allInnerTexts(), ["2", "1", "0"]);
  assert.equal(await page.getByRole("link", { name: "Search further" }).isVisible(), false);
  // What it asks for next does not come until the test lets it.
  let pass;
  const passed = new Promise((resolve) => (pass = resolve));
  await page.route(/before=/, async (route) => {
    await passed;
    await route.continue().catch(() => {});
  });
  await page.reload();
  await page.getByRole("button", { name: "Stop" }).click();
  const further = page.getByRole("link", { name: "Search further" });
  await further.waitFor();
  assert.match(await page.locator("[data-words]").innerText(), /^0 found, 5,000 of 16,000 /);
  pass();
  await further.click();
  await page.getByText("3 found, 16,000 of 16,000 messages scanned").waitFor();
});

test("Live stands only over current data, and otherwise how old it is", async (t) => {
  const { page } = await visit(t, "/queues/attended/consumers", { refusals: [503] });
  const state = (wanted) => page.waitForFunction((wanted) => document.getElementById("live").dataset.state === wanted, wanted);
  await state("live");
  // A group that is new is there without a reload.
  await api("PUT", "/queues/attended/groups/newcomer", {});
  await page.locator("#groups").getByText("newcomer").waitFor();
  await state("live");
  // The network goes: events stop, and nothing says so.
  await page.context().setOffline(true);
  await page.route("**/*", (route) => route.abort("aborted"));
  await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  await state("lost");
  assert.match(await page.locator("#live").innerText(), /^\d+ (s|min) old$/);
  await page.unrouteAll();
  await page.context().setOffline(false);
  await page.goto("/queues/orders/messages");
  await state("loaded");
  assert.match(await page.locator("#live").innerText(), /^\d+ (s|min) old$/);
  await api("DELETE", "/queues/attended/groups/newcomer");
});

test("Enter confirms when the name is right, and says what is missing when it is not", async (t) => {
  await api("PUT", "/queues/enter", {});
  await publish("enter", { payload_text: "x" });
  const { page } = await visit(t, "/queues/enter/options");
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Purge" }).click();
  await dialog.waitFor();
  await page.keyboard.press("Enter");
  await dialog.getByText("Type enter first.").waitFor();
  await page.keyboard.type("entre");
  await page.keyboard.press("Enter");
  await dialog.getByText("That is not enter.").waitFor();
  assert.deepEqual(await axeViolations(page), []);
  await dialog.getByRole("textbox").fill("enter");
  await page.keyboard.press("Enter");
  await notice(page, "Purged: 1.");
});

test("a queue that can be called says whether somebody answers, and one that refuses says so", async (t) => {
  await api("POST", "/schemas/pricing.quote", { files: { "order.proto": PROTO }, message_type: "shop.v1.Order", reply_type: "shop.v1.Price" });
  await typed("refusing");
  for (let times = 0; times < 2; times++) {
    const response = await fetch(`${broker.origin}/api/v1/queues/refusing/messages`, {
      method: "POST",
      headers: { authorization: `Bearer ${broker.token}`, "content-type": "application/json" },
      body: JSON.stringify({ body: { totalCents: "many" } }),
    });
    assert.equal(response.status, 422);
  }
  await publish("unheard", { payload_text: "x" });
  const { page } = await visit(t, "/?q=n");
  const troubles = (queue) => page.locator(`tr[data-queue="${queue}"] [data-troubles]`).innerText();
  assert.equal(await troubles("pricing.quote"), "no responder");
  assert.equal(await troubles("refusing"), "2 refused in 10 min");
  assert.equal(await troubles("unheard"), "no group, 1 waiting");
  await page.goto("/queues/pricing.quote/consumers");
  assert.match(await page.locator("#explained").innerText(), /No responder is connected/);
});

test("a payload that breaks its contract is shown with the field", async (t) => {
  await api("PUT", "/queues/broken", { on_invalid: "dlq" });
  await typed("broken");
  // Field 4, lines, holds a price whose units are cut.
  const answer = await publish("broken", { payload_base64: "IgYSBAj/////" });
  assert.ok(answer.dead_lettered);
  const { page } = await visit(t, "/queues/broken/dead-letters");
  await page.locator("#letters summary .seq").click();
  const shown = await page.locator(".entry .error").innerText();
  assert.match(shown, /^lines\[0\]/);
  assert.ok(shown.includes("version 1"), shown);
  await page.getByLabel("Written as").selectOption("json");
  await page.getByLabel("Payload, in base64").fill('{"id": "repaired"}');
  await page.getByRole("button", { name: "Redrive as edited" }).click();
  await notice(page, "Redriven: 1.");
  assert.equal((await api("GET", "/queues/broken/messages")).messages[0].body.id, "repaired");
});

test("a delayed message is cancelled, and the page says if it was gone already", async (t) => {
  await publish("reminders", ["a", "b"].map((key) => ({ payload_text: key, delay_key: key, delay_ms: 86_400_000 })));
  const { page } = await visit(t, "/queues/reminders/delayed");
  const cancelFirst = async () => {
    await page.locator(".entry summary").first().click();
    await page.getByRole("button", { name: /^Cancel message/ }).first().click();
    await page.locator("#confirm input").fill("reminders");
    await page.locator("#confirm [data-go]").click();
  };
  await cancelFirst();
  await notice(page, "The message was cancelled and will not be delivered.");
  assert.deepEqual(await api("POST", "/queues/reminders/delayed/cancel", { delay_key: "b" }), { removed: true });
  await cancelFirst();
  await notice(page, "The message was not cancelled: it is already due, or no longer exists.");
  assert.equal(await page.locator(".entry").count(), 0);
});

test("dead letters are redriven edited, one, some and all, and purged by name", async (t) => {
  await typed("letters");
  await api("PUT", "/queues/letters/groups/one", {});
  await api("PUT", "/queues/letters/groups/other", {});
  await publish("letters", Array.from({ length: 8 }, (_, number) => ({ body: { id: `L-${number}` } })));
  await reject("letters", "one", 8, `bad ${SCRIPT}`);
  const { page } = await visit(t, "/queues/letters/dead-letters", { refusals: [403, 422] });
  assert.equal(await page.locator(".entry").count(), 8);
  const first = page.locator(".entry").first();
  await first.locator("summary").click();
  assert.ok((await first.innerText()).includes(`bad ${SCRIPT}`));
  await first.getByLabel("Payload, as JSON").fill('{"id": "L-0", "totalCents": "many"}');
  await first.getByRole("button", { name: "Redrive as edited" }).click();
  await first.locator("output[data-kind=bad]").waitFor();
  assert.match(await first.locator("output").innerText(), /^total_?[cC]ents/);
  await first.getByLabel("Payload, as JSON").fill('{"id": "edited", "totalCents": "5"}');
  await first.getByRole("button", { name: "Redrive as edited" }).click();
  await notice(page, "Redriven: 1.");
  const { messages } = await api("POST", "/queues/letters/fetch", { group: "one", max: 10 });
  assert.deepEqual(messages.map((message) => message.body), [{ id: "edited", totalCents: "5" }], "it went to its group");
  const groups = (await api("GET", "/queues/letters/groups")).groups;
  assert.equal(groups.find((group) => group.name === "other").lag, 8, "and to no other");

  const boxes = page.getByRole("checkbox", { name: /Select dead letter/ });
  await boxes.nth(0).check();
  await boxes.nth(1).check();
  await page.getByRole("button", { name: "Redrive 2 selected" }).click();
  await notice(page, "Redriven: 2.");
  await page.locator(".entry").first().locator("summary").click();
  await page.locator(".entry").first().getByRole("button", { name: "Redrive unchanged" }).click();
  await notice(page, "Redriven: 1.");
  await boxes.nth(0).check();
  await page.getByRole("button", { name: "Purge 1 selected" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  assert.equal(await page.locator(".entry").count(), 4, "a purge that was not meant did nothing");
  await page.getByRole("button", { name: "Purge 1 selected" }).click();
  await confirm(page, "letters");
  await notice(page, "Purged: 1.");
  await page.getByText("Destination").click();
  await page.getByLabel("To another queue").fill("orders.dlq");
  await page.getByRole("button", { name: "Redrive all of them" }).click();
  await page.getByRole("dialog").getByText("This redelivers 3 dead letters. They go to orders.dlq.").waitFor();
  await page.getByRole("button", { name: "Cancel" }).click();
  assert.equal(await page.locator(".entry").count(), 3, "all of them are redriven only when that is meant");
  await page.getByRole("button", { name: "Redrive all of them" }).click();
  await page.getByRole("button", { name: "Redrive 3" }).click();
  await page.locator("#notices [data-kind=bad]").waitFor();
  await page.getByLabel("To another queue").fill("");
  await page.getByRole("button", { name: "Redrive all of them" }).click();
  await page.getByRole("button", { name: "Redrive 3" }).click();
  await notice(page, "Redriven: 3.");
  await page.getByText("No dead letters.").waitFor();
  await reject("letters", "one", 2, "again");
  await page.reload();
  await page.getByRole("button", { name: "Purge all of them" }).click();
  await confirm(page, "letters");
  await notice(page, "Purged: 2.");
});

test("a contract is checked by pasting it, registered, compared, rolled back and retired", async (t) => {
  await typed("contract");
  const { page } = await visit(t, "/queues/contract/contract", { refusals: [409] });
  assert.ok((await page.locator("pre").first().innerText()).includes(SCRIPT));
  const text = page.getByLabel(/^Source of the .proto/);
  await text.fill(PROTO.replace("int64 total_cents = 2;", ""));
  await page.getByRole("button", { name: "Check", exact: true }).click();
  await page.getByText("A registration would be refused").waitFor();
  assert.match(await page.locator("#candidate output").innerText(), /field-number-not-reserved/);
  await text.fill(PROTO.replace("string id = 1;", "string id = 1; string note = 20;"));
  await page.getByRole("button", { name: "Check", exact: true }).click();
  await page.getByText("It would be version 2, a new version.").waitFor();
  await page.getByRole("button", { name: "Register" }).click();
  await confirm(page, "contract");
  await notice(page, "Version 2 is active.");
  await page.getByRole("button", { name: "Show differences" }).click();
  await page.waitForURL("**/contract/diff?from=1&to=2");
  assert.match(await page.locator(".diff .added").innerText(), /note = 20/);
  await page.getByRole("link", { name: "All versions" }).click();
  // The button does nothing until the page's script has run.
  await page.waitForURL((url) => url.pathname.endsWith("/contract"));
  await page.getByRole("button", { name: "Roll back to v1" }).click();
  await confirm(page, "contract");
  // Version 1 lacks a field that version 2 has, and the rule wants it reserved.
  await page.locator("#notices [data-kind=bad]").getByText("breaks the rule").waitFor();
  await page.getByRole("button", { name: "Copy" }).first().click();
  await page.getByRole("button", { name: /Copied|Selected/ }).waitFor();
  await page.goto("/queues/contract/contract");
  await page.getByRole("button", { name: /^Retire/ }).click();
  await confirm(page, "contract");
  await notice(page, "is retired.");
  await page.getByRole("button", { name: "Delete the contract" }).click();
  await confirm(page, "contract");
  await notice(page, "The contract was deleted.");
});

test("a queue is made, changed, emptied and deleted", async (t) => {
  const { page } = await visit(t, "/new", { refusals: [400, 404] });
  await page.getByLabel("Name").fill("made.here");
  await page.getByText(/^Options \(/).click();
  await page.locator("[name=visibility_timeout_ms]").fill("a while");
  await page.getByRole("button", { name: "Create" }).click();
  await page.getByText(/visibility_timeout: .*a while/).waitFor();
  await page.locator("[name=visibility_timeout_ms]").fill("90s");
  await page.getByRole("button", { name: "Create" }).click();
  await page.waitForURL("**/queues/made.here");
  assert.equal((await api("GET", "/queues/made.here")).options.visibility_timeout_ms, 90_000);
  await leads(page, () => page.getByRole("link", { name: "Options" }).click());
  await page.locator("[name=max_deliveries]").fill("0");
  await page.getByRole("button", { name: "Save changes" }).click();
  await page.getByText("max_deliveries: '0' is not a positive whole number").waitFor();
  await page.locator("[name=max_deliveries]").fill("9");
  await page.locator("[name=max_bytes]").fill("64MiB");
  await page.getByRole("button", { name: "Save changes" }).click();
  await notice(page, "The options were saved.");
  const { options } = await api("GET", "/queues/made.here");
  assert.deepEqual([options.max_deliveries, options.max_bytes, options.visibility_timeout_ms], [9, 64 * 1024 * 1024, 90_000]);
  await publish("made.here", [{ payload_text: "1" }, { payload_text: "2" }]);
  await page.getByRole("button", { name: "Purge" }).click();
  await confirm(page, "made.here");
  await notice(page, "Purged: 2.");
  await page.getByRole("button", { name: "Delete" }).click();
  await confirm(page, "made.here");
  await page.waitForURL(`${broker.origin}/`);
  const gone = await page.goto("/queues/made.here");
  assert.equal(gone.status(), 404);
});

test("a schedule is created, paused, resumed, run, changed and deleted", async (t) => {
  await typed("reports");
  const { page } = await visit(t, "/queues/reports/schedules", { refusals: [400] });
  await page.getByLabel("Name", { exact: true }).fill("leap");
  await page.getByLabel(/^Cron expression/).fill("0 3 29 2 *");
  await page.getByLabel(/^Time zone/).fill("Europe/Berln");
  await page.getByLabel(/^Message/).fill('{"totalCents": 9007199254740993}');
  await page.getByRole("button", { name: "Create schedule" }).click();
  await page.getByText("did you mean Europe/Berlin?").waitFor();
  await page.getByLabel(/^Time zone/).fill("Europe/Berlin");
  await page.getByRole("button", { name: "Create schedule" }).click();
  await notice(page, "The schedule leap is ready.");
  await page.getByText("-02-29 03:00:00+01:00").waitFor();
  for (const [button, said] of [["Pause", "leap is paused."], ["Resume", "leap was resumed."], ["Run now", "leap published its message."]]) {
    await page.getByRole("button", { name: button }).click();
    await notice(page, said);
  }
  const { messages } = await api("GET", "/queues/reports/messages");
  assert.deepEqual(messages.map((message) => message.body), [{ totalCents: "9007199254740993" }]);
  await leads(page, () => page.getByRole("link", { name: "leap" }).click());
  await page.getByText("Empty fields keep their current values").waitFor();
  await page.getByLabel(/^Cron expression/).fill("0 4 29 2 *");
  await page.getByRole("button", { name: "Save changes" }).click();
  await notice(page, "The schedule leap is updated.");
  const { cron, tz, message } = await api("GET", "/queues/reports/schedules/leap");
  assert.deepEqual([cron, tz, message.body], ["0 4 29 2 *", "Europe/Berlin", messages[0].body]);
  await page.goto("/queues/reports/schedules");
  await page.getByRole("button", { name: "Delete" }).click();
  await confirm(page, "leap");
  await notice(page, "leap is deleted.");
  await page.getByText("has no schedule").waitFor();
});

test("a group of a stream is moved and removed", async (t) => {
  await api("PUT", "/queues/log", { mode: "stream" });
  await publish("log", Array.from({ length: 9 }, () => ({ payload_text: "x" })));
  await api("PUT", "/queues/log/groups/readers", {});
  const { page } = await visit(t, "/queues/log/consumers");
  await page.getByLabel(/^to: beginning/).fill("offset=7");
  await page.getByRole("button", { name: "Move", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Move" }).click();
  await notice(page, "The group was moved. Unsettled messages that it skips: 7.");
  // A tick from before the move may still be on its way; the next one is from after it.
  await page.waitForFunction(() => document.querySelector("[data-group=readers] [data-live=ack_floor]").textContent === "7");
  await page.getByRole("button", { name: "Delete the group readers" }).click();
  await page.getByText("Messages that it has not settled: 2.").waitFor();
  await confirm(page, "readers");
  await notice(page, "The group was deleted.");
  await page.goto("/queues/log/messages?from=7");
  assert.equal(await page.locator(".entry").count(), 2);
});

test("a queue, a group and a lane are paused and resumed, and a group is limited", async (t) => {
  const lane = `a\r\n${IMAGE}`;
  await publish("held", { payload_text: "x", lane });
  await api("PUT", "/queues/held/groups/crm", {});
  const { page } = await visit(t, "/queues/held/consumers");
  const press = (name) => page.getByRole("button", { name }).click();
  const offers = (name) => page.getByRole("button", { name }).waitFor();
  await page.getByLabel("Pause duration for the group crm").fill("1h");
  await press("Pause the group crm");
  await page.locator("#controls").getByText(/^paused until/).waitFor();
  await press("Pause the queue");
  await offers("Resume the queue");
  await press("Resume the group crm");
  await notice(page, "queue held is still paused");
  await page.goto("/?q=held");
  await page.locator("[data-queue=held]").getByText("paused", { exact: true }).waitFor();

  await page.goto("/queues/held/lanes");
  await press(/^Pause the lane/);
  await offers(/^Resume the lane/);
  assert.deepEqual((await api("GET", "/queues/held/lanes")).lanes.map(({ name, paused }) => [name, paused]), [[lane, true]]);
  await press(/^Resume the lane/);
  await offers(/^Pause the lane/);

  for (const [value, own] of [["5", ["max_in_flight"]], ["inherit", []]]) {
    await page.goto("/queues/held/consumers");
    await leads(page, () => page.getByRole("link", { name: "Edit the limits of the group crm" }).click());
    await page.locator("[name=max_in_flight]").fill(value);
    await press("Save changes");
    await notice(page, "The options were saved.");
    assert.deepEqual((await api("GET", "/queues/held/groups/crm")).own_options, own);
  }
});

test("a message that fails is retried, rejected and dropped, and its error and key stay text", async (t) => {
  await api("PUT", "/queues/failing", { retry_backoff_first_ms: 3_600_000, retry_backoff_max_ms: 3_600_000 });
  await publish("failing", [IMAGE, IMAGE, "b", "c"].map((key) => ({ payload_text: "x", ordering_key: key })));
  const { messages } = await api("POST", "/queues/failing/fetch", { group: "crm", max: 3 });
  await api("POST", "/queues/failing/nack", { lease_ids: messages.map((message) => message.lease_id), reason: SCRIPT });
  const { page } = await visit(t, "/queues/failing");
  const row = (seq) => page.locator(`[data-state=retrying] [data-seq="${seq}"]`);
  for (const part of [IMAGE.slice(0, 24), SCRIPT, "attempt 2"]) assert.ok((await row(0).innerText()).includes(part), part);
  const press = async (seq, name, verb) => {
    await row(seq).locator("summary").click();
    await row(seq).getByRole("button", { name }).click();
    await page.getByRole("dialog").getByRole("button", { name }).click();
    await notice(page, `qwer-q message ${verb} failing -g crm --seq ${seq}`);
  };
  await press(2, "Retry now", "retry");
  await press(3, "Reject", "reject");
  await row(0).locator("summary").click();
  await leads(page, () => row(0).getByRole("link").click());
  assert.ok((await page.locator(".timeline").innerText()).includes(`nack: ${SCRIPT}`));
  await page.getByRole("button", { name: "Drop" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Drop" }).click();
  await page.getByText("has no message at position 0").waitFor();
  const fetched = await api("POST", "/queues/failing/fetch", { group: "crm", max: 9 });
  assert.deepEqual(fetched.messages.map((message) => message.seq).sort(), [1, 2]);
  assert.deepEqual((await api("GET", "/queues/failing/dlq")).letters.map((letter) => letter.source_seq), [3]);
});

test("the name of a refused client stays text in its trouble and among the refusals", async (t) => {
  await typed("picky");
  const headers = { authorization: `Bearer ${broker.token}`, "content-type": "application/json", "user-agent": "<i>till" };
  const body = JSON.stringify({ body: { [IMAGE]: 1 } });
  assert.equal((await fetch(`${broker.origin}/api/v1/queues/picky/messages`, { method: "POST", headers, body })).status, 422);
  const { page } = await visit(t, "/queues/picky");
  for (const part of [".troubles", "#refusals"]) assert.ok((await page.locator(part).innerText()).includes("<i>till"), part);
  assert.equal(await page.locator("main i, main img").count(), 0);
});

test("the command lines that pages show do the same in a shell, whatever a client has written", async (t) => {
  const [lane, error] = ["-a\r\n'$(exit 1)", "it's `broken` $HOME \"\\"];
  await publish("shell", [{ payload_text: "x", lane }, { payload_text: "y" }, { payload_text: "z" }]);
  await reject("shell", "crm", 1, error);
  await reject("shell", "crm", 1, "another");
  await publish("shell", { payload_text: "x", lane });
  const { page } = await visit(t, "/queues/shell/lanes");
  const env = { ...process.env, QWERQ_AUTH_TOKEN: broker.token };
  const run = async (name) => {
    const button = page.getByRole("button", { name }).first();
    await button.hover();
    execFileSync("bash", ["-c", await button.getAttribute("title")], { env, stdio: "pipe" });
  };
  await run(/^Pause the lane/);
  assert.ok((await api("GET", "/queues/shell/lanes")).lanes.find(({ name }) => name === lane).paused);
  await page.goto("/queues/shell/dead-letters");
  await run(/^Redrive these .*broken/);
  assert.deepEqual((await api("GET", "/queues/shell/dlq")).letters.map((letter) => letter.error), ["another"]);
  await page.goto("/queues/shell/options");
  await page.locator("[data-key=retry_backoff]").fill("1s..5m");
  await page.locator("[name=max_bytes]").fill("64MiB");
  await run("Save changes");
  const { options } = await api("GET", "/queues/shell");
  assert.deepEqual([options.retry_backoff_first_ms, options.retry_backoff_max_ms, options.max_bytes], [1_000, 300_000, 64 << 20]);
});

test("the search box goes on through large queues and delayed messages", async (t) => {
  await api("PUT", "/queues/haystack", { mode: "stream" });
  await publish("haystack", { payload_text: "x", ordering_key: "needle" });
  for (let times = 0; times < 2; times++) await publish("haystack", Array.from({ length: 3_000 }, () => ({ payload_text: "x" })));
  await publish("zzz.later", { payload_text: "x", ordering_key: "needle", delay_ms: 86_400_000 });
  const { page } = await visit(t, "/search?q=needle");
  await page.getByText(/^2 found, (\S+) of \1 messages scanned$/).waitFor();
  assert.deepEqual(await page.locator(".hit .queue").allInnerTexts(), ["haystack", "zzz.later"]);
});

test("messages and dead letters are filtered in the words of their contract", async (t) => {
  await typed("asked");
  await publish("asked", Array.from({ length: 6 }, (_, number) => ({ body: { id: `W-${number}`, totalCents: String(number) } })));
  await api("PUT", "/queues/asked/groups/keeps", {});
  await reject("asked", "fails", 6, "no");
  const { page } = await visit(t, "/queues/asked/messages");
  const ask = (expression) => search(page, expression);
  await ask("id != '<b>' && total_cent > 3");
  assert.equal(await page.locator("#mistake mark").innerText(), "total_cent");
  assert.match(await page.locator("#mistake p").innerText(), /total_cents/);
  assert.deepEqual(await axeViolations(page), []);
  await ask("6 / total_cents < 2");
  await page.getByText("2 found, 6 of 6 messages scanned").waitFor();
  await page.getByText("Not evaluated, so not shown: 1.").waitFor();
  await page.goto("/queues/asked/dead-letters");
  await ask("total_cents >= 4");
  assert.equal(await page.locator(".entry").count(), 2);
  await page.getByRole("button", { name: "Purge all that match" }).click();
  await page.getByRole("dialog").getByText("qwer-q dlq purge asked --where 'total_cents >= 4'").waitFor();
  await confirm(page, "asked");
  await notice(page, "Purged: 2.");
  await ask("total_cents == 0");
  await page.getByRole("button", { name: /^Redrive these 1/ }).click();
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Enter");
  await notice(page, "Redriven: 1.");
  assert.deepEqual((await api("GET", "/queues/asked/dlq")).letters.map((letter) => letter.body.id), ["W-1", "W-2", "W-3"]);
  await api("PUT", "/queues/asked/groups/large", { where: "total_cents > 3" });
  await api("POST", "/queues/asked/fetch", { group: "large", max: 9, wait_ms: 60_000 });
  await page.goto("/queues/asked/consumers");
  await page.locator("[data-group=large]").getByText("where total_cents > 3").waitFor();
  await page.locator("[data-group=large]").getByText(/^[1-9] filtered out, 0 not evaluated/).waitFor();
});

test("what does not move is explained", async (t) => {
  const { page } = await visit(t, "/queues/orders/consumers");
  await page.getByLabel("Ask about a").selectOption("key");
  await page.getByLabel("Which", { exact: true }).fill("customer-6");
  await leads(page, () => page.getByRole("button", { name: "Explain" }).click());
  assert.match(await page.locator("main").innerText(), /key customer-6/);
  await page.getByLabel("Ask about a").selectOption("id");
  await page.getByLabel("Which", { exact: true }).fill(SCRIPT);
  await leads(page, () => page.getByRole("button", { name: "Explain" }).click());
  assert.ok((await page.locator(".violation").innerText()).includes(SCRIPT));
});

test("the theme is the visitor's, before and after a reload", async (t) => {
  const { page } = await visit(t, "/settings");
  const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await ground();
  await page.getByRole("button", { name: "Theme: auto" }).click();
  await page.getByRole("button", { name: "Theme: light" }).click();
  const dark = await ground();
  assert.notEqual(dark, light);
  await page.reload();
  assert.equal(await ground(), dark);
  assert.equal(await page.getByRole("button", { name: "Theme: dark" }).count(), 1);
});

test("everything can be reached by keyboard, and where one is can be seen", async (t) => {
  const { page } = await visit(t, "/queues/orders/dead-letters");
  await page.keyboard.press("Tab");
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Skip to content");
  const reached = new Set();
  for (let presses = 0; presses < 50; presses++) {
    await page.keyboard.press("Tab");
    const { name, outline } = await page.evaluate(() => {
      const element = document.activeElement;
      return { name: `${element.tagName} ${element.textContent.trim().slice(0, 20)}`, outline: getComputedStyle(element).outlineStyle };
    });
    if (name.startsWith("BODY")) break;
    assert.notEqual(outline, "none", `${name} shows that it has the focus`);
    reached.add(name);
  }
  for (const name of ["A Queues", "BUTTON Redrive all of them", "BUTTON Purge all of them"]) assert.ok(reached.has(name), `${name} in ${[...reached]}`);
  await page.locator(".entry summary").first().focus();
  await page.keyboard.press("Enter");
  await page.locator(".entry textarea").first().waitFor();
  await page.getByRole("button", { name: "Purge all of them" }).focus();
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").waitFor();
  assert.equal(await page.evaluate(() => document.activeElement.closest("dialog")?.id), "confirm");
  await page.keyboard.press("Escape");
  assert.equal(await page.evaluate(() => document.activeElement.textContent.trim()), "Purge all of them", "focus goes back");
});
