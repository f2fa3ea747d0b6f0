// The types and checks behind `Worker.implement`, which needs a handler for every job of a router
// or every method of a service.

import type { DescMessage, Message, MessageShape } from "@bufbuild/protobuf";

import type { OnDeadLetter } from "./dead_letter_handler.js";
import type { DeadLetter } from "./dead_letters.js";
import type { Delivery } from "./delivery.js";
import { invalid } from "./errors.js";
import type { Returned } from "./handlers.js";
import type { MessageInput, Replying } from "./message_input.js";
import type { Queue, ResultQueue } from "./queue.js";
import type { CallContext } from "./responder.js";
import type { Processed } from "./results.js";
import type { Service } from "./service.js";
import { type SharedLimit, limitFor } from "./shared_limit.js";
import type { CheckResult, InGroup, StrictTypes, Typed } from "./strict.js";
import type { Complete } from "./strict_fields.js";
import type { HandleOptions, HandlerContext } from "./worker.js";

/**
 * A handler for each job type of a router, or for each method of a service, as in
 * `class Prices implements HandlersOf<PricingCalls>`. It returns the result or the reply.
 */
export type HandlersOf<Jobs> = { readonly [Name in keyof Jobs]: HandlerOf<Jobs[Name]> };

type Handler<Body, Result> = (message: Delivery<Body>, context: HandlerContext) => Result;

/** A service's methods are functions, and a router's queues are not. */
type AnyMethod = (...args: never[]) => unknown;

type HandlerOf<Q> = Q extends AnyMethod ? MethodHandlerOf<Q> : JobHandlerOf<Q>;

type MethodHandlerOf<Q> =
  Q extends Typed<infer T extends StrictTypes>
    ? (request: T["body"], context: CallContext) => StrictReply<T["result"], T["required"]>
    : Q extends Service<infer I, infer O>
      ? (
          request: MessageShape<I>,
          context: CallContext,
        ) => Replying<MessageInput<O>, MessageShape<O>>
      : never;

type StrictReply<M, R> = M extends Message ? Replying<M | Complete<M, R>, M> : never;

type JobHandlerOf<Q> =
  Q extends Typed<infer T extends StrictTypes>
    ? Handler<T["body"], StrictResult<T["result"], T["required"]>>
    : Q extends ResultQueue<infer D, infer R>
      ? Handler<MessageShape<D>, Processed<MessageInput<R>>>
      : Q extends Queue<infer D>
        ? Handler<MessageShape<D>, Returned>
        : never;

type StrictResult<M, R> = M extends Message ? Processed<M | Complete<M, R>> : Returned;

/** `unknown` if the handlers `H` return no unknown fields to strict queues, else the problems. */
export type CheckHandlers<H, Jobs> = [Problems<H, Jobs>] extends [never]
  ? unknown
  : Problems<H, Jobs>;

type Problems<H, Jobs> = {
  [Name in keyof Jobs & keyof H & string]: `${Name}: ${ResultProblems<H[Name], Jobs[Name]>}`;
}[keyof Jobs & keyof H & string];

type ResultProblems<F, Q> =
  Q extends Typed<infer T extends StrictTypes>
    ? F extends (...args: never[]) => infer V
      ? Extract<CheckResult<V, T>, string>
      : never
    : never;

/** The options of `Worker.implement`. They apply to every job type. */
export type ImplementOptions<Jobs, Group = string> = InGroup<HandleOptions, Group> & {
  /** Options for single job types, which override the others key by key. */
  jobs?: { readonly [Name in keyof Jobs]?: OptionsOf<Jobs[Name]> };
};

type OptionsOf<Q> =
  Q extends Typed<infer T extends StrictTypes>
    ? InGroup<HandleOptions, T["group"]> & OnDeadLetter<T["body"]>
    : Q extends Queue<infer D>
      ? HandleOptions & OnDeadLetterMethod<MessageShape<D>>
      : HandleOptions;

/** Declared as a method, so that one router's options stay assignable to those of any router. */
interface OnDeadLetterMethod<Body> {
  /** Runs for each dead letter of the job type. See {@link OnDeadLetter}. */
  onDeadLetter?(letter: DeadLetter<Body>, context: HandlerContext): Returned;
}

/** The queues of any router. */
export type AnyJobs = Record<string, Queue<DescMessage>>;

/** The methods of any service. */
export type AnyMethods = Record<string, Service<DescMessage, DescMessage>>;

/** The arguments for registering one job type with a worker. */
export interface Route {
  readonly queue: Queue<DescMessage>;
  readonly handler: Handler<unknown, undefined>;
  readonly options: HandleOptions;
}

/** Pairs each job type with its handler and options. Throws if a handler or a job is missing. */
export function routes(
  jobs: AnyJobs,
  handlers: object,
  { jobs: overrides = {}, ...common }: ImplementOptions<AnyJobs>,
  workerLimit: SharedLimit | undefined,
): Route[] {
  requireHandlers("jobs", Object.keys(jobs), handlers);
  const unknown = Object.keys(overrides).filter((name) => !Object.hasOwn(jobs, name));
  if (unknown.length > 0) {
    throw invalid(`\`jobs\` has options for ${unknown.join(", ")}, but the router has no such job`);
  }

  if (common.limit === undefined && common.concurrency !== undefined) {
    common.limit = limitFor("router", common.concurrency);
    delete common.concurrency;
  }
  common.limit ??= workerLimit ?? limitFor("router", 1);

  return Object.entries(jobs).map(([name, queue]) => {
    const own = Object.entries(overrides[name] ?? {}).filter(([, value]) => value !== undefined);
    const options = { ...common, ...Object.fromEntries(own) };
    return { queue, handler: boundHandler(handlers, name), options };
  });
}

/** Throws unless `handlers` has a function for each name. Those of `Object` do not count. */
export function requireHandlers(kind: "jobs" | "methods", names: string[], handlers: object): void {
  const missing = names.filter((name) => {
    const handler: unknown = Reflect.get(handlers, name);
    return typeof handler !== "function" || handler === Reflect.get({}, name);
  });
  if (missing.length > 0) {
    throw new TypeError(`these ${kind} have no handler: ${missing.join(", ")}`);
  }
}

/** Returns a handler that {@link requireHandlers} has checked, bound to its object. */
export function boundHandler(handlers: object, name: string): () => never {
  return Reflect.get(handlers, name).bind(handlers);
}
