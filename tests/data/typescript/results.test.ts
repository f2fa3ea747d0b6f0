// Status, progress, results, unique keys and parts with generated code and a real broker. Run by tests/clients/results.rs.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { type Queues, connect } from "./queues/index.js";
import { RejectError, Worker } from "./queues/qwerq/worker.js";

const PATIENCE_MS = 60_000;
const NOBODY = "01M8RVQ2PX0000000000000000";

async function connected(t: TestContext, lines: string[] = []): Promise<Queues> {
  const queues = await connect(process.env["QWERQ_BROKER"] ?? "", { logger: { warn: (line) => lines.push(line) } });
  t.after(() => queues.close());
  return queues;
}

async function until(what: string, happened: () => boolean | Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + PATIENCE_MS; !(await happened()); await sleep(10)) {
    assert(Date.now() < deadline, `it never happened: ${what}`);
  }
}

test("another_client_sees_the_progress_and_then_the_typed_result", async (t) => {
  const [web, q] = [await connected(t), await connected(t)];
  const { id } = await web.reports.publish({ month: "2026-03" });
  assert.equal((await web.reports.status(id)).state, "waiting");
  await assert.rejects(web.reports.wait(id, 20), { code: "timeout" });

  const worker = new Worker(q).process(q.reports, async (message) => {
    for (let day = 1; day <= 1_000; day += 1) {
      message.progress(day / 20, `day ${day}`);
    }
    await until("the last report arrives", async () => (await web.reports.status(id)).progress?.text === "day 1000");
    const { state, attempt, progress } = await web.reports.status(id);
    assert.deepEqual([state, attempt, progress?.percent], ["in-flight", 1, 50]);
    return { orders: 7, totalCents: 2n ** 62n };
  });
  const running = worker.run();
  const report = await web.reports.wait(id, PATIENCE_MS);
  assert.deepEqual([report?.orders, report?.totalCents], [7, 2n ** 62n]);
  await worker.stop();
  await running;
  const { state, outcome, attempt, result } = await (await connected(t)).reports.status(id);
  assert.deepEqual([state, outcome, attempt, result?.orders], ["finished", "acknowledged", 1, 7]);
});

test("a_worker_does_not_start_on_a_strict_queue_without_its_result_type", async (t) => {
  const q = await connected(t);
  await q.client.admin.createQueue("strict", { schemaMode: "strict" });
  await assert.rejects(new Worker(q).process("strict", ({ body }) => body).run(), /has no result type/);
});

test("a_wait_tells_an_empty_result_from_none_and_fails_with_the_error_of_the_dead_letter", async (t) => {
  const q = await connected(t);
  const stop = new AbortController();
  const working = q.reports.process(({ body }) => {
    if (body.month === "bad") {
      throw new RejectError("no such month");
    }
    return body.month === "empty" ? {} : undefined;
  }, { signal: stop.signal });
  const ask = async (month: string): Promise<{ orders: number } | undefined> => q.reports.wait((await q.reports.publish({ month })).id, PATIENCE_MS);
  assert.equal((await ask("empty"))?.orders, 0);
  assert.equal(await ask("none"), undefined);
  await assert.rejects(ask("bad"), { code: "message-failed", message: /no such month/ });
  stop.abort();
  await working;
});

test("a_result_that_breaks_the_contract_is_a_dead_letter_and_the_log_says_so", async (t) => {
  const lines: string[] = [];
  const q = await connected(t, lines);
  const stop = new AbortController();
  // Field 1, `orders`, as a text.
  const working = q.client.process("reports", () => Uint8Array.of(0x0a, 1, 0x41), { signal: stop.signal });
  const { id } = await q.reports.publish({});
  await assert.rejects(q.reports.wait(id, PATIENCE_MS), { code: "message-failed", message: /orders/ });
  assert.equal((await q.reports.status(id)).attempt, 1);
  await until("the log tells", () => lines.some((line) => /a result is not confirmed.*orders/.test(line)));
  stop.abort();
  await working;
});

test("a_result_that_is_too_large_is_a_dead_letter_whatever_on_failure_says", async (t) => {
  const { client } = await connected(t);
  await client.admin.createQueue("stubborn", { keepFinishedMs: 60_000n, onFailure: "retry-forever" });
  const stop = new AbortController();
  const working = client.process("stubborn", () => new Uint8Array(20 << 20), { signal: stop.signal });
  const { id } = await client.publish("stubborn", Uint8Array.of(1));
  await assert.rejects(client.wait("stubborn", id, PATIENCE_MS), { code: "message-failed", message: /return at most 65536/ });
  stop.abort();
  await working;
});

test("a_wait_never_hangs_on_a_message_that_cannot_finish", async (t) => {
  const q = await connected(t);
  assert.equal((await q.reports.status(NOBODY)).state, "unknown");
  await assert.rejects(q.reports.wait(NOBODY, Infinity), { code: "message-not-found" });

  const { id } = await q.reports.publish({}, { delayMs: 3_600_000, delayKey: "removed" });
  const waiting = assert.rejects(q.reports.wait(id, Infinity), { code: "message-not-found" });
  assert.equal((await q.reports.status(id)).state, "delayed");
  await q.reports.cancel("removed");
  await waiting;

  await q.client.admin.createQueue("forgetful");
  await assert.rejects(q.client.wait("forgetful", (await q.client.publish("forgetful", Uint8Array.of(1))).id, Infinity), { code: "records-off" });
});

test("a_status_is_about_one_group", async (t) => {
  const { client } = await connected(t);
  const { options } = await client.admin.createQueue("grouped", { keepFinishedMs: 60_000n, keepFinishedBytes: 1n << 26n });
  assert.deepEqual([options?.keepFinishedMs, options?.keepFinishedBytes], [60_000n, 1n << 26n]);
  await client.admin.createGroup("grouped", "a");
  await client.admin.createGroup("grouped", "b");
  const { id } = await client.publish("grouped", Uint8Array.of(1));
  await (await client.fetch("grouped", { group: "a" }))[0]?.ackConfirmed();
  assert.equal(await client.wait("grouped", id, PATIENCE_MS, { group: "a" }), undefined);
  assert.equal((await client.status("grouped", id, { group: "b" })).state, "waiting");
  assert.equal((await client.status("grouped", id)).group, "a");
});

test("a_unique_key_is_queued_once_and_the_longest_delay_holds", async (t) => {
  const { client } = await connected(t);
  const publish = (): ReturnType<typeof client.publish> => client.publish("unique", Uint8Array.of(1), { uniqueKey: "product-7" });
  const [first, second] = [await publish(), await publish()];
  assert.deepEqual([first.duplicate, second.duplicate, second.id], [false, true, first.id]);
  await (await client.fetch("unique"))[0]?.ackConfirmed();
  assert.equal((await publish()).duplicate, false);

  await client.publish("debounced", Uint8Array.of(1), { delayMs: 3_600_000, delayKey: "k", maxDelayMs: 10 });
  assert.equal((await client.fetch("debounced", { waitMs: PATIENCE_MS })).map((message) => message.ack()).length, 1);
});

test("a_message_follows_its_parts_and_counts_them_also_after_a_repeated_call", async (t) => {
  const q = await connected(t);
  const options = { delayKey: "march", deadlineMs: 3_600_000, idempotencyKey: "march", acceptFailures: true };
  const publish = (): ReturnType<typeof q.orders.publishParts> =>
    q.orders.publishParts([{ id: "a" }, [{ id: "b" }, { priority: 9 }], { id: "c" }], { queue: q.reports, message: { month: "march" } }, options);
  const [first, again] = [await publish(), await publish()];
  assert.deepEqual([again.waiting.id, again.parts.map(({ duplicate }) => duplicate)], [first.waiting.id, [true, true, true]]);
  for (const part of await q.orders.fetch({ max: 10 })) {
    assert.equal(part.parts, undefined);
    assert.equal((await q.reports.status(first.waiting.id)).state, "delayed");
    await (part.body.id === "b" ? part.rejectConfirmed("no") : part.ackConfirmed());
  }
  const [report] = await q.reports.fetch({ waitMs: PATIENCE_MS });
  assert.deepEqual([report?.body.month, report?.parts], ["march", { count: 3, acknowledged: 2, failed: 1, missing: 0 }]);
  await report?.ackConfirmed();

  await q.orders.publishParts([{ id: "slow" }], { queue: q.reports, message: {} }, { delayKey: "april", deadlineMs: 1, acceptFailures: true });
  const [late] = await q.reports.fetch({ waitMs: PATIENCE_MS });
  assert.deepEqual(late?.parts, { count: 1, acknowledged: 0, failed: 0, missing: 1 });
  await late?.ackConfirmed();
  assert.equal((await q.orders.publish({}, { part: { queue: "reports", delayKey: "march", index: 0, id: first.waiting.id } })).late, true);
});

test("a_repeat_needs_no_key_and_a_set_requires_success", async (t) => {
  const { client } = await connected(t);
  const options = { delayKey: "strict", deadlineMs: 3_600_000 };
  const publish = (...rows: number[]): ReturnType<typeof client.publishParts> =>
    client.publishParts("strict-pages", rows.map((row) => ({ payload: Uint8Array.of(row) })), { queue: "reports", payload: new Uint8Array() }, options);
  const { waiting } = await publish(1, 2);
  await (await client.fetch("strict-pages", { max: 1 }))[0]?.ackConfirmed();
  await assert.rejects(publish(2, 1), /different content/);
  assert.deepEqual((await publish(1, 2)).parts.map(({ duplicate }) => duplicate), [true, true]);
  await (await client.fetch("strict-pages", { max: 1 }))[0]?.rejectConfirmed("no");
  await assert.rejects(client.wait("reports", waiting.id, PATIENCE_MS), /only 1 of 2 parts succeeded/);
});

/** Never called: the compiler must refuse each of these. */
export function wrongTypes(q: Queues): void {
  // @ts-expect-error A report has no month.
  void q.reports.process(() => ({ month: "" }));
  // @ts-expect-error The contract of orders has no result.
  new Worker(q).process(q.orders, () => ({}));
  // @ts-expect-error The message that follows is of its own queue's type.
  void q.orders.publishParts([], { queue: q.reports, message: { customer: "" } }, { delayKey: "k", deadlineMs: 1 });
}
