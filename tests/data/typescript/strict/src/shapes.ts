// Unusual but correct uses of a strict output, which must keep compiling.

import type { JsonValue } from "@bufbuild/protobuf";
import type { Timestamp } from "@bufbuild/protobuf/wkt";

import type { HandlersOf, InputOf, Line, Order, Queues, ShopCalls } from "./queues/index.js";
import type { MailsTypes, StrictQueue, Worker } from "./queues/index.js";

declare const q: Queues;
declare const worker: Worker;
declare const whole: Order;
declare const stamp: Timestamp;
declare const isOdd: boolean;
const untyped = JSON.parse("{}");

const order = { id: "o-1", amountCents: 990 };
const line = { article: "tea", quantity: 1 };
const invoice = { taxCents: 1, dueAt: stamp };

class Row {
  to = "ada";
  #secret = 1;
  reveal(): number {
    return this.#secret;
  }
}

interface Gifts {
  [name: string]: Line;
}
declare const gifts: Gifts;

// Values.
q.mails.publish(new Row());
q.mails.publish(untyped);
q.mails.publish(untyped as never);
q.mails.publish({ to: "ada", cc: undefined, toJSON: () => "" });
q.mails.publish<{ to: string }>({ to: "ada" });
q.orders.publish(isOdd ? whole : order);
q.orders.publish(isOdd ? { ...order, lines: [] } : { ...order, gifts });
q.orders.publish({ ...order, lines: [line] as const, replaces: isOdd ? whole : undefined });
q.orders.publish({ ...order, lines: [line, ...whole.lines, { ...line, note: undefined }] });
q.orders.publish({ ...order, lines: untyped, payment: whole.payment, gifts: whole.gifts });
q.orders.publish({ ...order, lines: [untyped], gifts: { ada: untyped, 7: line } });
q.orders.publish({ ...order, payment: { case: undefined } });
q.orders.publish({
  ...order,
  payment: isOdd ? { case: "card", value: { token: "t" } } : { case: "voucher", value: "v" },
});
q.orders.publish({ ...order, details: { at: new Date(), case: "a", value: [{ b: [1, null] }] } });
q.orders.publish({ ...order, details: whole.details, replaces: { ...order, replaces: order } });
q.orders.publish({ ...order, gifts: Object.fromEntries([["ada", line]]) });

// Batches.
q.mails.publishAll([]);
q.mails.publishAll(untyped);
q.mails.publishAll(new Set([new Row()]));
q.mails.publishAll(new Map([[{ to: "ada" }, { lane: "a" }]]));
q.mails.publishAll([[{ to: "ada" }, { lane: "a" }], { to: "bob" }] as const);
q.orders.publishAll([1].map(() => ({ ...order, payment: { case: "voucher", value: "v" } })));
q.orders.publishAll([1].flatMap(() => [[order, { lane: "a" }]]));
q.orders.publishAll(
  (function* () {
    yield order;
    yield whole;
  })(),
);

// Handlers.
q.orders.process(() => {});
q.orders.process(async () => {});
q.orders.process(() => untyped);
q.orders.process(async () => untyped);
q.orders.process(() => (isOdd ? invoice : undefined));
q.orders.process(() => (isOdd ? invoice : Promise.resolve(invoice)));
q.orders.process(() => new Promise<void>((resolve) => resolve()));
q.orders.process(() => Promise.reject(new Error("no")));
q.reorder.serve(() => Promise.resolve({ ...order, payment: { case: "voucher", value: "v" } }));
q.reorder.serve(() => q.reorder(line).then((reply) => ({ ...reply, id: "o-2" })));
worker.serve(q.reorder, (request) => q.reorder(request));
worker.serve(q.reorder, async () => {
  throw new Error("no");
});

class Shop implements HandlersOf<ShopCalls> {
  private readonly prefix = "o-";
  async reorder(request: Line) {
    return { ...order, id: this.prefix + request.article };
  }
}

declare const annotated: HandlersOf<ShopCalls>;
worker.implement(q.shop, new Shop());
worker.implement(q.shop, annotated);
worker.implement(q.shop, untyped);
worker.implement(q.shop, {
  reorder: () => ({ ...order, payment: { case: "voucher", value: "" } }),
});
worker.implement(q.shop, {
  helper: <T>(value: T): T => value,
  reorder(request, call) {
    void this.reorder(request, call);
    return { ...order, id: request.article, amountCents: call.remainingMs };
  },
});
worker.implement(q.office, { bill: ({ body }) => (body.id === "" ? undefined : invoice) });
worker.implement(q.office, { async bill() {} }, { concurrency: 2 });

// Values whose type is a type parameter.
export class SelfMounting implements HandlersOf<ShopCalls> {
  reorder({ article }: Line) {
    return { ...order, id: article };
  }
  start(): void {
    worker.implement(q.shop, this);
  }
}
export function mount<H extends HandlersOf<ShopCalls>>(handlers: H): void {
  worker.implement(q.shop, handlers);
}
export function audit<K extends string, V extends JsonValue>(kind: K, value: V): void {
  void q.orders.publish({ ...order, details: { kind, value } });
  q.reorder.serve(async () => ({ ...order, details: { kind } }));
}

// Fakes, and types that are derived from a method.
const sent: (string | undefined)[] = [];
const all: Parameters<Queues["mails"]["publish"]>[0][] = [{ to: "ada" }];
export const fake: Pick<StrictQueue<MailsTypes>, "publish" | "publishAll"> = {
  async publish(mail) {
    sent.push(mail.to);
    all.push(mail, { ...mail });
    return untyped;
  },
  async publishAll(mails) {
    for (const mail of mails) {
      sent.push("to" in mail ? mail.to : "");
    }
    return [];
  },
};
export const plain: Pick<Queues["mails"], "publish"> = {
  publish: async (mail: { to?: string | undefined }) => untyped(mail),
};
export const method: Queues["reorder"]["call"] = async ({ article }) => untyped(article);
export const send: (mail: InputOf<Queues["mails"]>) => Promise<unknown> = q.mails.publish;
export const bound = [{ to: "ada" }].map((mail) => q.mails.publish(mail));
