// editor.js expects a definition, references and a comment for each marked field. An editor shows
// no comment where a value may have one of several types, so those fields are marked with `def`.

import type { HandlersOf, InputOf, OutboxTransaction, Queues, ShopCalls } from "./queues/index.js";
import { type Worker, outbox } from "./queues/index.js";

declare const q: Queues;
declare const worker: Worker;
declare const db: OutboxTransaction;

const order = { id: "o-1", amountCents: 990 };
const dueAt = new Date();
const parts = { delayKey: "k", deadlineMs: 1 };

// Messages.
q.orders.publish({ /*?*/ id: "o-1", amountCents: 990 });
q.orders.publish({ ...order, /*?*/ coupon: "c" });
q.orders.publish({ ...order, lines: [{ /*?*/ article: "tea", quantity: 1 }] });
q.orders.publish({ ...order, gifts: { ada: { /*?*/ article: "tea", quantity: 1 } } });
q.orders.publish({ ...order, payment: { case: "card", value: { /*?*/ token: "t" } } });
q.orders.submit({ ...order, /*?*/ id: "o-2" });
q.orders.upsertSchedule("daily", { ...order, /*?*/ id: "o-2" }, { cron: "@daily" });
outbox.orders.publish(db, { ...order, /*?*/ id: "o-2" });

// Batches.
q.orders.publishAll([{ ...order, /*?*/ id: "o-2" }]);
q.orders.publishAll([order, { ...order, /*def*/ coupon: "c" }]);
q.orders.publishAll([[{ ...order, /*?*/ id: "o-2" }, { lane: "a" }]]);
q.orders.publishAtomic([{ ...order, lines: [{ /*?*/ article: "tea", quantity: 1 }] }]);
q.orders.publishParts([{ ...order, /*?*/ id: "o-2" }], { queue: q.picks, message: order }, parts);
q.orders.publishParts([order], { queue: q.picks, message: { ...order, /*?*/ id: "o-2" } }, parts);
outbox.orders.publishAll(db, [{ ...order, /*?*/ id: "o-2" }]);

// Requests.
q.reorder({ /*?*/ article: "tea", quantity: 1 });
q.reorder.call({ /*?*/ article: "tea", quantity: 1 });

// Replies and results.
q.reorder.serve(() => ({ ...order, /*?*/ id: "o-2" }));
q.reorder.serve(async (line) => ({ ...order, /*?*/ id: line.article }));
worker.serve(q.reorder, (line) => ({ ...order, /*?*/ id: line.article }));
worker.serve(q.reorder, async () => ({ ...order, /*?*/ coupon: "c" }));
q.orders.process(() => ({ /*?*/ taxCents: 1, dueAt }));
worker.process(q.orders, async ({ body }) => ({ /*?*/ taxCents: body.amountCents, dueAt }));

// Annotated values.
export const typed: InputOf<Queues["orders"]> = { /*?*/ id: "o-1", amountCents: 990 };
export const optional: InputOf<Queues["orders"]> = { ...order, /*?*/ coupon: "c" };
export const shop: HandlersOf<ShopCalls> = { reorder: () => ({ ...order, /*def*/ id: "o-2" }) };
