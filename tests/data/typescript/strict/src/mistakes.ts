// Each call has one mistake. ../mistakes.txt has the compiler's messages.

import { type OutboxTransaction, type Queues, type Worker, outbox } from "./queues/index.js";

declare const q: Queues;
declare const worker: Worker;
declare const db: OutboxTransaction;

const order = { id: "o-1", amountCents: 990 };
const renamed = { id: "o-1", totalCents: 990 };
const wider = { to: "ada", cc: "bob" };
const line = { article: "tea", quantity: 1, price: 5 };
const invoice = { taxCents: 1, dueAt: new Date() };

// Unknown fields.
q.orders.publish(renamed);
q.mails.publish({ ...wider });
q.mails.submit(wider);
q.mails.publishAll([wider]);
q.mails.publishAll([[wider, { lane: "a" }]]);
q.mails.publishAtomic([{ to: "ada" }, { to: "bob", cc: "eve" }]);
q.mails.upsertSchedule("daily", wider, { cron: "@daily" });
q.orders.publish({ ...order, lines: [line] });
q.orders.publish({ ...order, gifts: { ada: line } });
q.orders.publish({ ...order, payment: { case: "card", value: { token: "t", pin: 1 } } });
q.picks.publishParts([], { queue: q.mails, message: wider }, { delayKey: "k", deadlineMs: 1 });
q.reorder(line);
outbox.mails.publish(db, wider);
outbox.mails.publishAll(db, [wider]);

// Results and replies.
q.orders.process(() => ({ ...invoice, tax: 1 }));
worker.process(q.orders, async ({ body }) => ({ ...invoice, id: body.id }));
worker.process(q.orders, async ({ body }) => {
  return { tax_cents: body.amountCents, dueAt: new Date() };
});
q.reorder.serve(() => renamed);
worker.serve(q.reorder, async () => renamed);

// Missing fields.
q.mails.publish({});
q.mails.publish({ to: process.env["TO"] });
q.orders.publish({ ...order, lines: [{ article: "tea" }] });
worker.process(q.orders, () => ({ taxCents: 1 }));
worker.serve(q.reorder, async () => ({ ...order, payment: { case: "card", value: {} } }));
q.orders.publishAll([order].map((one) => [{ id: one.id }, { lane: "a" }]));

// Wrong types.
q.mails.publish({ to: 5 });
q.mails.publish("ada");
worker.process(q.orders, async () => "done");
q.mails.publish(new Date());
q.mails.publish(Promise.resolve({ to: "ada" }));

// Subsets.
worker.handle(q.picks, ({ body }) => body.id);
worker.handle(q.picks, ({ body }) => body.lines[0]?.quantity);
worker.handle(q.picks, ({ body }) => q.orders.publish(body));

// Groups and records.
worker.handle(q.orders, () => {}, { group: "biling" });
worker.handleBatch(q.orders, () => {}, { group: "biling" });
q.orders.consume({ group: "biling" });
q.mails.wait("id", 1_000);

// Whole services and routers.
worker.implement(q.shop, { reorder: () => ({ ...order, total: 1 }) });
worker.implement(q.shop, {});
worker.implement(q.office, { bill: () => ({ ...invoice, taxCents: "1" }) });
