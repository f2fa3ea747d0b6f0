// Plays the client's part of the cases that all languages pass. sdk-templates/suite/README.md has the steps; a program of the repository plays the
// broker's.

import assert from "node:assert/strict";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { test as nodeTest } from "node:test";
import { fileURLToPath } from "node:url";

import { type JsonValue, fromJson } from "@bufbuild/protobuf";
import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import {
  BatchError,
  CallError,
  type Client,
  type ConsumeOptions, type DeadLetter, type HandlerContext,
  type Delivery,
  type PublishOptions,
  Queue,
  QwerqError,
  type Subscription,
  connectClient,
  makeQueue,
  makeService,
} from "../src/index.js";
import { formatId } from "../src/message_id.js";
import { RejectError, SharedLimit, SnoozeError, Worker } from "../src/worker.js";
import { block } from "./support/block.js";
import { Mailbox } from "./support/broker.js";
import { patiently } from "./support/patience.js";
import { QueueOptionsSchema } from "../src/wire_pb.js";

const REPOSITORY = fileURLToPath(new URL("../../../../../", import.meta.url));
const CASES = `${REPOSITORY}sdk-templates/suite/cases/`;

/** What stands behind a verb that takes an object. */
interface Options {
  queue?: string;
  payload?: string;
  ignore_receipt?: boolean;
  check_when?: string;
  silent_address?: boolean;
  no_reconnect?: boolean;
  key?: string;
  lane?: string;
  priority?: number;
  delay_key?: string;
  delay_ms?: number;
  max_delay_ms?: number;
  unique_key?: string;
  parts?: number;
  accept_failures?: boolean;
  part_of?: string;
  id?: string;
  rate?: string;
  name?: string;
  concurrency?: number;
  prefetch?: number;
  messages?: (Options & { payload: string })[];
  timeout_ms?: number;
  weight?: number;
  dead_letters?: boolean;
  batches?: boolean;
  key_runs?: boolean;
  broadcast?: boolean;
  from_beginning?: boolean;
  tail?: boolean;
  after_ms?: number;
  wait_ms?: number;
  grace_ms?: number;
  max_lease_ms?: number;
  shared?: string;
  group?: string;
  for_ms?: number;
  cron?: string;
  every_ms?: number;
  tz?: string;
}

/** One of the client's steps: a verb with what belongs to it, and what should become of it. */
interface Step extends Record<string, unknown> {
  as?: string;
  start?: string;
  fails?: string;
  gives?: unknown;
  ms?: number;
}

/** The program that `QWERQ_SUITE` names, or a fresh one; `undefined` without cargo. */
function suiteProgram(): string | undefined {
  const named = process.env["QWERQ_SUITE"];
  if (named !== undefined && named !== "") {
    return named;
  }
  const build = ["build", "--quiet", "--package", "qwerq-suite", "--message-format", "json"];
  const { stdout, error, status } = spawnSync("cargo", build, { cwd: REPOSITORY, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"], maxBuffer: 2 ** 28 });
  if ((error as NodeJS.ErrnoException | undefined)?.code === "ENOENT") {
    return undefined;
  }
  assert.equal(status, 0, "qwerq-suite does not compile");
  const built = stdout.split("\n").filter((line) => line.includes('"executable":"'));
  return (JSON.parse(built.at(-1) ?? "{}") as { executable: string }).executable;
}

const program = suiteProgram();
const skip = program === undefined ? "QWERQ_SUITE names no program, and cargo is not installed" : false;
for (const file of readdirSync(CASES).filter((name) => name.endsWith(".json"))) {
  nodeTest(`suite: ${file.replace(/\.json$/, "")}`, { skip }, async () => {
    const { client } = JSON.parse(readFileSync(CASES + file, "utf8")) as { client: Step[] };
    await play(program ?? "", CASES + file, client);
  });
}

/** Both sides of a case must keep to it; what the broker's side says comes first. */
async function play(program: string, path: string, steps: readonly Step[]): Promise<void> {
  const broker = spawn(program, [path], { stdio: ["pipe", "pipe", "pipe"] });
  let complaint = "";
  broker.stderr.on("data", (text) => {
    complaint += text;
  });
  const code = new Promise<number | null>((resolve) => broker.on("close", resolve));
  const told = new Mailbox<string>();
  createInterface(broker.stdout).on("line", (line) => told.put(line));
  const player = new Player(broker, told, await told.take("the broker's side says its address"));
  let failure: unknown;
  try {
    for (const [at, step] of steps.entries()) {
      await player.play(step).catch((cause: unknown) => {
        throw new Error(`step ${at + 1} of the client, ${JSON.stringify(step)}: ${String(cause)}`, { cause });
      });
    }
    await player.leave();
  } catch (error) {
    failure = error;
  }
  broker.stdin.end();
  // After a failure it may wait for what never comes.
  const timer = failure === undefined ? undefined : setTimeout(() => broker.kill("SIGKILL"), 1_000);
  const end = await patiently("the broker's side ends", code);
  clearTimeout(timer);
  await player.leave().catch(() => {});
  assert.equal(end === 0 || failure !== undefined ? "" : complaint || `it ended with ${end}`, "", "the broker's side");
  if (failure !== undefined) {
    throw new Error(`${String(failure)}; the broker's side: ${complaint}`, { cause: failure });
  }
}

/** Returns an address that accepts connections and never answers. It does not keep the process alive. */
function silentAddress(): Promise<string> {
  const server = createServer((socket) => socket.on("error", () => {}).unref()).unref();
  return new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve(`127.0.0.1:${(server.address() as AddressInfo).port}`)));
}

/** What cases call an error. */
function nameOf(error: unknown): string {
  if (error instanceof QwerqError) {
    if ("maybeStored" in error) {
      return error.maybeStored === true ? "maybe-stored" : "not-sent";
    }
    return error.code === "connect-failed" ? "unreachable" : error.code;
  }
  return String(error);
}

class Player {
  readonly #broker: ChildProcess;
  readonly #told: Mailbox<string>;
  readonly #address: string;
  #client: Client | undefined;
  #isClosed = false;
  readonly #log: string[] = [];
  readonly #subscriptions = new Map<string, Subscription<Uint8Array>>();
  readonly #messages = new Map<string, Delivery<Uint8Array>>();
  readonly #started = new Map<string, Promise<{ value: unknown } | { error: unknown }>>();
  readonly #stops = new Map<string, () => Promise<void>>();
  readonly #ends = new Map<string, Promise<void>>();
  readonly #limits = new Map<string, SharedLimit>();
  readonly #begun = new Map<string, Gate>();
  readonly #finish = new Map<string, Gate>();

  constructor(broker: ChildProcess, told: Mailbox<string>, address: string) {
    this.#broker = broker;
    this.#told = told;
    this.#address = address;
  }

  async play(step: Step): Promise<void> {
    const outcome = this.#run(step).then(
      (value) => ({ value }),
      (error: unknown) => ({ error }),
    );
    if (step.start !== undefined) {
      this.#started.set(step.start, outcome);
      return;
    }
    const { value, error } = (await patiently("the step is done", outcome)) as { value?: unknown; error?: unknown };
    if (error !== undefined) {
      assert.equal(step.fails ?? "nothing", nameOf(error), error instanceof Error ? error.message : String(error));
    } else {
      assert.equal(step.fails, undefined, "it succeeded");
      if (step.gives !== undefined) {
        assert.deepEqual(value, step.gives);
      }
    }
  }

  /** Closes the client, unless a step did. */
  async leave(): Promise<void> {
    if (!this.#isClosed) {
      this.#isClosed = true;
      await this.#client?.close();
    }
  }

  async #run(step: Step): Promise<unknown> {
    const verbs = Object.keys(step).filter((name) => !["as", "start", "fails", "gives", "ms"].includes(name));
    const [verb] = verbs;
    assert.ok(verb !== undefined && verbs.length === 1, "a step has one verb");
    const word = step[verb] as string;
    const options = step[verb] as Options;
    const name = step.as ?? "";
    const message = (): Delivery<Uint8Array> => have(this.#messages.get(word));
    switch (verb) {
      case "connect":
        return this.#connect(options);
      case "publish": {
        const { replaced } = await this.#ready.publish(options.queue ?? "", bytes(options.payload ?? ""), {
          ...publishing(options),
          ...(options.timeout_ms === undefined ? {} : { signal: AbortSignal.timeout(options.timeout_ms) }),
        });
        return replaced === true ? "replaced" : "published";
      }
      case "submit": {
        const receipt = await this.#ready.submit(options.queue ?? "", bytes(options.payload ?? ""));
        while (options.check_when !== undefined && this.#ready.state !== options.check_when) {
          await new Promise((resolve) => setTimeout(resolve, 1));
        }
        if (options.ignore_receipt) {
          return undefined;
        }
        return (await { ...receipt }.result).duplicate ? "duplicate" : "published";
      }
      case "seek":
        return void (await this.#ready.admin.seek(options.queue ?? "", options.group ?? "", "beginning"));
      case "cancel": {
        const typed = this.#typed(options);
        const removed = options.id === undefined ? typed.cancel(options.delay_key ?? "") : typed.cancelById(formatId(bytes(options.id)));
        return (await removed) ? "removed" : "absent";
      }
      case "limit":
        return void this.#limits.set(name, new SharedLimit(step[verb] as number));
      case "pause":
      case "resume":
        return this.#typed(options)[verb](defined({ group: options.group, forMs: options.for_ms }));
      case "counts": {
        const { ready, delayed, inFlight, backingOff, dead, paused } = await this.#typed(options).counts();
        return `ready=${ready} delayed=${delayed} in_flight=${inFlight} backing_off=${backingOff} dead=${dead} paused=${paused}`;
      }
      case "upsert_schedule": {
        const { cron, every_ms: everyMs, tz } = options;
        return this.#typed(options).upsertSchedule(have(options.name), { value: options.payload }, defined({ cron, everyMs, tz }));
      }
      case "edit_schedules":
        for (let schedule of await this.#typed(options).schedules()) {
          for (let round = 0; round < 2; round += 1) {
            schedule = await this.#typed(options).upsertSchedule(schedule.name, schedule.body, { ...schedule, tz: have(options.tz) });
          }
        }
        return undefined;
      case "schedules":
        return (await this.#typed(options).schedules()).map((schedule) => schedule.name);
      case "delete_schedule":
        return (await this.#typed(options).deleteSchedule(have(options.name))) ? "removed" : "absent";
      case "create_queue": {
        const { queue, ...rest } = options;
        return void (await this.#ready.admin.createQueue(queue ?? "", fromJson(QueueOptionsSchema, rest as JsonValue)));
      }
      case "create_named":
        await Queue.createNamed(this.#typed(options), have(options.name));
        return Queue.named(this.#typed(options), have(options.name)).publish({});
      case "fetch":
        return void this.#messages.set(name, have((await this.#ready.fetch(have(options.queue)))[0]));
      case "logged":
        while (!this.#isClosed && !this.#log.some((line) => line.includes(word))) {
          await new Promise((resolve) => setTimeout(resolve, 1));
        }
        return this.#log.filter((line) => line.includes(word)).length;
      case "look":
        return `lane=${message().lane ?? ""} priority=${message().priority} delay_key=${message().delayKey ?? ""}`;
      case "publish_all":
        return this.#publishAll(options);
      case "consume":
        this.#subscriptions.set(name, this.#ready.consume(options.queue ?? "", reading(options)));
        return undefined;
      case "take": {
        const next = await have(this.#subscriptions.get(word)).next();
        this.#messages.set(name, have(next.value));
        return text(have(next.value).payload);
      }
      case "ack":
        return message().ack();
      case "nack":
        return message().nack({ reason: "no" });
      case "reject":
        return message().reject("never");
      case "release":
        return message().release();
      case "ack_confirmed":
        return message().ackConfirmed();
      case "extend":
        return message().extend(step.ms ?? 0);
      case "snooze":
        return message().snooze(step.ms ?? 0);
      case "abandon_fetch": {
        const signal = AbortSignal.timeout(options.after_ms ?? 0);
        return assert.rejects(this.#ready.fetch(options.queue ?? "", { waitMs: 60_000, signal }), { name: "TimeoutError" });
      }
      case "broken_rules":
        return this.#ready.publish(options.queue ?? "", bytes(options.payload ?? "")).then(
          () => assert.fail("it is published"),
          ({ brokenRules }: QwerqError) => brokenRules.map(({ field, rule, message }) => `${field} ${rule} ${message}`),
        );
      case "leave":
        return void (await have(this.#subscriptions.get(word)).return());
      case "handle":
        return this.#handle(name, options);
      case "serve":
        return this.#serve(name, options);
      case "begun":
        return gate(this.#begun, word).opened;
      case "finish":
        return gate(this.#finish, word).open();
      case "ended":
        return have(this.#ends.get(word));
      case "stop":
        return have(this.#stops.get(word))();
      case "call": {
        const timeout = options.timeout_ms === undefined ? {} : { timeoutMs: options.timeout_ms };
        return text((await this.#ready.call(options.queue ?? "", bytes(options.payload ?? ""), timeout)).payload);
      }
      case "lost_call":
        return this.#ready.call(options.queue ?? "", bytes(options.payload ?? "")).catch((error: Error) => {
          assert.match(error.message, /may have run/);
          assert.doesNotMatch(error.message, /key/i);
          throw error;
        });
      case "call_error":
        return makeService(this.#ready, StringValueSchema, StringValueSchema, this.#typed(options).contract)({ value: options.payload }).then(
          () => assert.fail("the call has succeeded"),
          (error: QwerqError) => {
            assert.ok(error.stack?.includes(have(options.queue)));
            assert.equal(String(error).endsWith(`(calling ${options.queue})`), error.number === 1200);
            return `${error.code} retryable=${error.retryable} handler=${error.details["handler"] ?? ""}: ${error.message}`;
          },
        );
      case "state":
        while (this.#ready.state !== word) {
          await new Promise((resolve) => setTimeout(resolve, 1));
        }
        return undefined;
      case "close":
        this.#isClosed = true;
        return this.#ready.close();
      case "tell":
        this.#broker.stdin?.write(`${word}\n`);
        return undefined;
      case "told":
        return assert.equal(await this.#told.take(), word);
      case "await": {
        const outcome = await have(this.#started.get(word));
        if ("error" in outcome) {
          throw outcome.error;
        }
        return outcome.value;
      }
      default:
        throw new Error("this runner does not know the step");
    }
  }

  get #ready(): Client {
    return have(this.#client);
  }

  #typed({ queue = "" }: Options): Queue<typeof StringValueSchema> {
    return makeQueue(this.#ready, StringValueSchema, { queue, version: 0, fingerprint: "" });
  }

  async #connect({ wait_ms: waitMs, grace_ms: graceMs, max_lease_ms: maxLeaseMs, name, silent_address: hasSilent, no_reconnect: noReconnect }: Options): Promise<void> {
    this.#client = await connectClient(hasSilent ? [this.#address, await silentAddress()] : this.#address, {
      ...(hasSilent ? { connectTimeoutMs: 3_600_000 } : { reconnect: noReconnect ? { attempts: 0 } : { firstMs: 1, maxMs: 20 } }),
      logger: { warn: (line) => this.#log.push(line) },
      ...(waitMs === undefined ? {} : { waitMs }),
      ...(graceMs === undefined ? {} : { graceMs }),
      ...(maxLeaseMs === undefined ? {} : { maxLeaseMs }),
      ...(name === undefined ? {} : { clientName: name }),
    });
  }

  async #publishAll({ queue = "", messages = [], ...common }: Options): Promise<unknown> {
    const typed = this.#typed({ queue });
    const items = messages.map((own) => [{ value: own.payload }, publishing(own)] as const);
    const results = await typed.publishAll(items, publishing(common)).catch((error: unknown) => (error instanceof BatchError ? error.results : Promise.reject(error)));
    return results.map((result) => (result instanceof QwerqError ? nameOf(result) : "published"));
  }

  #handle(name: string, options: Options): void {
    const worker = new Worker({ client: this.#ready });
    const onDeadLetter = ({ payload, reason, attempts, error }: DeadLetter<Uint8Array>, { signal }: HandlerContext): Promise<void> =>
      this.#work(`${text(payload)} ${reason} ${attempts} ${error}`, signal);
    const limit = this.#limits.get(options.shared ?? "");
    const startAt = options.from_beginning ? ("beginning" as const) : undefined;
    const handling = { ...reading(options), ...defined({ limit, weight: options.weight, group: options.group, broadcast: options.broadcast, startAt }), ...(options.dead_letters ? { onDeadLetter } : {}) };
    if (options.batches) {
      const limits = { messages: 3, waitMs: 3_600_000, keyRuns: options.key_runs === true };
      worker.handleBatch(options.queue ?? "", (batch, { signal }) => this.#work(batch.map(({ payload }) => text(payload)).join(" "), signal), { ...handling, ...limits });
    } else {
      worker.handle(options.queue ?? "", (message, { signal }) => this.#work(text(message.payload), signal, message.isLastAttempt), handling);
    }
    const done = worker.run();
    done.catch(() => {});
    this.#ends.set(name, done);
    this.#stops.set(name, async () => {
      await worker.stop();
      await done;
    });
  }

  #serve(name: string, { queue = "", concurrency }: Options): void {
    const responder = this.#ready.serve(
      queue,
      async (request, { signal }) => {
        await this.#work(text(request), signal);
        return request;
      },
      concurrency === undefined ? {} : { concurrency },
    );
    this.#stops.set(name, async () => {
      await responder.close();
      await responder.closed;
    });
  }

  /** What handlers do: as the payload says. */
  async #work(payload: string, signal: AbortSignal, isLastAttempt = false): Promise<void> {
    if (payload.startsWith("twice")) {
      if (this.#begun.has(payload)) {
        return this.#work(`hold ${payload}`, signal);
      }
      gate(this.#begun, payload).open();
      throw new SnoozeError(100);
    }
    gate(this.#begun, payload).open();
    if (payload.startsWith("hold")) {
      const cancelled = new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason), { once: true }));
      await Promise.race([gate(this.#finish, payload).opened, cancelled]);
    }
    if (payload.startsWith("stubborn")) {
      await gate(this.#finish, payload).opened;
    }
    if (payload.startsWith("busy")) {
      block(20);
    }
    if (payload.startsWith("block")) {
      const file = `${tmpdir()}/qwerq-suite-${this.#broker.pid}-${payload}`;
      for (const began = performance.now(); !existsSync(file); block(1)) {
        assert.ok(performance.now() - began < 30_000, "the broker's side does not unblock the handler");
      }
      rmSync(file);
    }
    if (payload.startsWith("panic")) {
      throw undefined;
    }
    if (payload.startsWith("missing")) {
      throw new CallError(CallError.NOT_FOUND, "no such wallet", { wallet: "w-7" });
    }
    if (payload.startsWith("declined")) {
      throw new CallError("card-declined", "the card has expired");
    }
    if (payload.startsWith("relay")) {
      await this.#ready.call("stock", bytes(payload));
    }
    if (payload.startsWith("submit")) {
      const receipt = await this.#ready.submit("invoices", bytes(payload));
      if (payload.endsWith("checked")) {
        await assert.rejects(receipt.result);
      }
    }
    if (payload.startsWith("snooze")) {
      throw new SnoozeError(1_500);
    }
    if (payload.startsWith("wrapped")) {
      throw new Error("no invoice", { cause: new RejectError("no such customer") });
    }
    if (payload.startsWith("fail") || (payload.startsWith("final") && !isLastAttempt)) {
      throw new Error("no invoice", { cause: new Error("no customer") });
    }
  }
}

/** Opens once. */
class Gate {
  open: () => void = () => {};
  readonly opened: Promise<void> = new Promise((resolve) => {
    this.open = resolve;
  });
}

function gate(gates: Map<string, Gate>, name: string): Gate {
  const known = gates.get(name) ?? new Gate();
  gates.set(name, known);
  return known;
}

function have<T>(value: T | undefined): T {
  assert.ok(value !== undefined, "the case names what is not there");
  return value;
}

function publishing({ key: idempotencyKey, lane, priority, delay_key: delayKey, delay_ms: delayMs, ...rest }: Options): PublishOptions {
  const parts = rest.parts === undefined ? undefined : { count: rest.parts, ...(rest.accept_failures && { requireSuccess: false }) };
  const part = rest.part_of === undefined ? undefined : { delayKey: rest.part_of, index: 0 };
  const id = rest.id === undefined ? undefined : formatId(bytes(rest.id));
  return defined({ id, idempotencyKey, lane, priority, delayKey, delayMs, maxDelayMs: rest.max_delay_ms, uniqueKey: rest.unique_key, parts, part });
}

function defined(options: object): object {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}

function reading({ concurrency, prefetch, tail, timeout_ms: timeoutMs }: Options): ConsumeOptions {
  return {
    ...(tail === undefined ? {} : { tail }),
    ...(concurrency === undefined ? {} : { concurrency }),
    ...(prefetch === undefined ? {} : { prefetch }),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
  };
}

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (payload: Uint8Array): string => new TextDecoder().decode(payload);
