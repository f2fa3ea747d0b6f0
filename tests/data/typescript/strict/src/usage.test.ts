// Correct uses of a strict output. They must compile, and run against the broker in QWERQ_BROKER.

import assert from "node:assert/strict";
import { test } from "node:test";

import { create } from "@bufbuild/protobuf";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { build } from "esbuild";

import {
  type InputOf,
  type Order,
  OrderSchema,
  type OrdersTypes,
  Queue,
  type Queues,
  type StrictQueue,
  ShopV1Status,
  Worker,
  connect,
  groups,
  outbox,
} from "./queues/index.js";
import { connect as connectMails } from "./queues/only/mails.js";

const ADDRESS = process.env["QWERQ_BROKER"] ?? "";
const DUE = new Date("2026-03-04T09:30:00.123Z");
const order = { id: "o-1", amountCents: 990 };

test("native values arrive in messages, results and replies", async () => {
  await using q = await connect(ADDRESS);
  const worker = new Worker(q, { concurrency: 1 })
    .process(
      q.orders,
      async ({ body, progress }) => {
        progress(40);
        if (body.status !== ShopV1Status.PAID) {
          return;
        }
        assert.deepEqual(body.details, { at: DUE.toISOString(), tags: ["a", null] });
        return { taxCents: body.amountCents / 10n, dueAt: DUE };
      },
      { group: groups.orders.billing },
    )
    .serve(q.reorder, async (line) => ({
      ...order,
      lines: [line],
      payment: { case: "voucher", value: "v" },
    }));
  const running = worker.run();
  await worker.ready;

  const { id } = await q.orders.publish({
    ...order,
    status: ShopV1Status.PAID,
    payment: { case: "card", value: { token: "t" } },
    details: { at: DUE, tags: ["a", null] },
  });
  const orders: StrictQueue<OrdersTypes> = q.orders;
  const invoice = await orders.wait(id, 30_000, { group: "billing" });
  assert.ok(invoice?.dueAt);
  assert.deepEqual([invoice.taxCents, timestampDate(invoice.dueAt)], [99n, DUE]);
  assert.equal((await q.reorder({ article: "tea", quantity: 2 })).lines[0]?.quantity, 2);

  await worker.stop();
  await running;
});

test("whole messages, typed variables and batches are accepted", async () => {
  await using q = await connect(ADDRESS);
  const whole: Order = create(OrderSchema, { id: "o-2" });
  const typed: InputOf<Queues["orders"]> = { ...order, replaces: whole, lines: [] };

  await q.picks.publish({ ...whole, amountCents: 5, lines: [{ article: "tea", quantity: 1 }] });
  await q.picks.publish(typed);
  await q.picks.publishAll([whole, typed, [order, { lane: "a" }]]);
  await q.picks.publishAll([order].map((one) => [one, { orderingKey: one.id }]));
  await q.picks.publishAll([
    { ...order, payment: { case: "voucher", value: "v" } },
    { ...order, gifts: {} },
  ]);

  const [pick] = await q.picks.fetch({ group: "any-name" });
  assert.ok(pick);
  assert.deepEqual(
    [pick.body.amountCents, pick.body.lines[0]?.article, pick.body.payment.case],
    [5n, "tea", undefined],
  );
  await assert.rejects(q.orders.publish(pick.body as never), /consumed as a subset/);
  pick.ack();
});

test("an unknown key in an untyped value is refused", async () => {
  await using q = await connect(ADDRESS);
  const row = JSON.parse('{ "cc": "bob" }');

  await assert.rejects(q.mails.publish(row), { path: "cc" });
  await assert.rejects(q.mails.publish({ to: row }), { path: "to" });
  await assert.rejects(q.mails.publishAtomic([row]), { path: "cc" });
  await assert.rejects(q.reorder(row), { path: "cc" });
  await assert.rejects(
    outbox.mails.publish(async () => ({ rowCount: 1 }), row),
    { path: "cc" },
  );
});

test("a queue is paused, counted and scheduled from code", async () => {
  await using q = await connectMails(ADDRESS);
  await q.mails.publish({ to: "nobody" });
  const [mail] = await q.mails.fetch({ waitMs: 30_000 });
  await mail?.rejectConfirmed("no such recipient");
  await q.mails.pause();
  await q.mails.publish({ to: "ada" }, { delayMs: 3_600_000 });
  assert.deepEqual(await q.mails.counts(), {
    ready: 0,
    delayed: 1,
    inFlight: 0,
    backingOff: 0,
    dead: 1,
    paused: true,
  });
  await q.mails.resume();
  assert.equal((await q.mails.counts()).paused, false);

  await q.mails.upsertSchedule("digest", { to: "ada" }, { everyMs: 3_600_000 });
  await q.mails.upsertSchedule("digest", { to: "bob" }, { cron: "0 3 * * *" });
  const listed = (await q.mails.schedules()).map(({ name, body, cron }) => [name, body.to, cron]);
  assert.deepEqual(listed, [["digest", "bob", "0 3 * * *"]]);
  assert.equal(await q.mails.deleteSchedule("digest"), true);
  assert.equal(await q.mails.deleteSchedule("digest"), false);
});

test("a named queue keeps its type, and adds no method to fakes or subclasses", async () => {
  await using q = await connect(ADDRESS);
  const fake: Omit<Queues["orders"], "named" | "createNamed"> = q.orders;
  fake satisfies StrictQueue<OrdersTypes>;
  assert.ok(!("named" in Queue.prototype));

  await Queue.createNamed(q.orders, "orders.acme");
  const acme: Queues["orders"] = Queue.named(q.orders, "orders.acme");
  assert.equal(acme.constructor, q.orders.constructor);
  await acme.publish(order);
  assert.equal((await q.client.admin.queueInfo("orders.acme")).depth, 1n);
});

test("a bundle of one queue includes no other contract and no worker", async () => {
  const { outputFiles } = await build({
    entryPoints: ["src/queues/only/mails.ts"],
    bundle: true,
    format: "esm",
    write: false,
  });
  const included = ["MailSchema", "OrderSchema", "handleBatch"].filter((name) =>
    outputFiles[0]?.text.includes(name),
  );
  assert.deepEqual(included, ["MailSchema"]);
});
