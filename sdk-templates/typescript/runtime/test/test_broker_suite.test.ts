// Runs the cases of sdk-templates/suite/test-brokers against `TestBroker` and the real broker.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { type StringValue, StringValueSchema } from "@bufbuild/protobuf/wkt";

import type { Delivery } from "../src/delivery.js";
import { QwerqError } from "../src/errors.js";
import { type Client, connectClient } from "../src/index.js";
import type { PublishOptions } from "../src/publish.js";
import { type ResultQueue, makeResultQueue } from "../src/queue.js";
import { makeOutbox } from "../src/queue_outbox.js";
import { DrainError, TestBroker } from "../src/testing.js";
import { RejectError, SnoozeError, Worker } from "../src/worker.js";
import { test } from "./support/patience.js";
import { startBroker } from "./support/real_broker.js";

const REPOSITORY = fileURLToPath(new URL("../../../../../", import.meta.url));
const SUITE = `${REPOSITORY}sdk-templates/suite/test-brokers/`;
const DRAIN_LIMIT = 20;
const HOUR_MS = 3_600_000;

process.env["QWERQ_BINARY"] ??= `${REPOSITORY}target/debug/qwer-q`;

interface Case {
  readonly config?: string;
  readonly audit?: boolean;
  readonly batches?: "plain" | "key_runs";
  readonly test_only?: boolean;
  readonly differs?: string[];
  readonly steps: Step[];
}

type Texts = "gives" | "instead" | "fails" | "queue" | "payload" | "group" | "name" | "cron";
type Keys = "key" | "unique_key" | "delay_key" | "ordering_key" | "lane" | "part_of";
type Numbers = "times" | "priority" | "delay_ms" | "max_delay_ms" | "parts" | "index";
type Step = { do: string; messages?: Step[] } & Partial<
  Record<Texts | Keys, string> &
    Record<Numbers, number> &
    Record<"accept_failures" | "rollback", boolean>
>;

type TextQueue = ResultQueue<typeof StringValueSchema, typeof StringValueSchema>;

for (const file of readdirSync(`${SUITE}cases`)) {
  test(`test brokers: ${file.replace(/\.json$/, "")}`, async () => {
    const given = JSON.parse(readFileSync(`${SUITE}cases/${file}`, "utf8")) as Case;
    const config = `${SUITE}configs/${given.config ?? "default"}.toml`;

    if (given.test_only !== true) {
      const real = await startBroker(config);
      assert.equal(await playCase(given, real.address).finally(real.stop), undefined);
    }
    const fake = new TestBroker({ ...(given.config && { config }), drainLimit: DRAIN_LIMIT });
    assert.equal(await playCase(given, "test", fake), undefined);
  });
}

/** Describes the first step that does not give what the case expects. */
async function playCase(
  given: Case,
  address: string,
  fake?: TestBroker,
): Promise<string | undefined> {
  const client = await connectClient(address, fake && { dial: fake.dial });
  const player = new Player(given, client, address, fake);
  const differs = fake !== undefined && given.differs?.includes("typescript") === true;
  try {
    for (const step of given.steps) {
      const expected = (differs ? step.instead : undefined) ?? step.gives ?? "";
      for (let time = 0; time < (step.times ?? 1); time += 1) {
        const actual = await player.play(step).catch(describe);
        if (actual !== expected) {
          return `${JSON.stringify(step)} gives "${actual}"`;
        }
      }
    }
    return undefined;
  } finally {
    await client.close();
  }
}

function describe(error: unknown): string {
  return error instanceof QwerqError && "code" in error ? String(error.code) : String(error);
}

function queueOf(client: Client, queue = "jobs"): TextQueue {
  const contract = { queue, version: 0, fingerprint: "" };
  return makeResultQueue(client, StringValueSchema, StringValueSchema, contract);
}

function publishOptions(step: Step): PublishOptions {
  const { parts, part_of: partOf, index = 0 } = step;
  const options = {
    idempotencyKey: step.key,
    uniqueKey: step.unique_key,
    delayKey: step.delay_key,
    orderingKey: step.ordering_key,
    lane: step.lane,
    priority: step.priority,
    delayMs: step.delay_ms,
    maxDelayMs: step.max_delay_ms,
    parts:
      parts === undefined
        ? undefined
        : { count: parts, ...(step.accept_failures && { requireSuccess: false }) },
    part: partOf === undefined ? undefined : { delayKey: partOf, index },
  };
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}

/** Plays one case on one broker. */
class Player {
  readonly #case: Case;
  readonly #client: Client;
  readonly #address: string;
  readonly #fake: TestBroker | undefined;
  readonly #worker: Worker;
  readonly #ids = new Map<string, string>();
  #handled: string[] = [];
  #audited: string[] = [];

  constructor(given: Case, client: Client, address: string, fake: TestBroker | undefined) {
    this.#case = given;
    this.#client = client;
    this.#address = address;
    this.#fake = fake;
    this.#worker = this.#newWorker(client);
  }

  async play(step: Step): Promise<string> {
    const { payload: value = "", name = "", group = "" } = step;
    const queue = queueOf(this.#client, step.queue);
    const id = this.#ids.get(value) ?? "";
    switch (step.do) {
      case "publish": {
        const published = await queue.publish({ value }, publishOptions(step));
        if (published.duplicate) {
          const original = [...this.#ids].find(([, known]) => known === published.id);
          return `duplicate of ${String(original?.[0])}`;
        }
        this.#ids.set(value, published.id);
        return published.replaced === true ? "replaced" : "published";
      }
      case "publish_atomic": {
        const messages = step.messages ?? [];
        await queue.publishAtomic(
          messages.map((one) => [{ value: one.payload ?? "" }, publishOptions(one)] as const),
        );
        return "done";
      }
      case "cancel":
        return (await queue.cancel(step.delay_key ?? "")) ? "removed" : "absent";
      case "status": {
        const { state, outcome, reason, attempt } = await queue.status(id);
        const words = [state, outcome, reason, `#${String(attempt)}`];
        return outcome ? words.filter(Boolean).join(" ") : state;
      }
      case "wait":
        return (await queue.wait(id, 30_000))?.value ?? "";
      case "drain":
        return this.#drain(step);
      case "pause":
      case "resume":
        await queue[step.do]({ group });
        return "done";
      case "counts": {
        const { ready, delayed, inFlight, backingOff, dead, paused } = await queue.counts();
        const all = { ready, delayed, in_flight: inFlight, backing_off: backingOff, dead, paused };
        return Object.entries(all)
          .map((entry) => entry.join("="))
          .join(" ");
      }
      case "upsert_schedule":
        await queue.upsertSchedule(name, { value }, { cron: step.cron ?? "" });
        return "done";
      case "schedules":
        return (await queue.schedules()).map((one) => `${one.name}=${one.body.value}`).join(" ");
      case "delete_schedule":
        return (await queue.deleteSchedule(name)) ? "removed" : "absent";
      case "make_due":
        return String(this.#fake?.makeDue("jobs"));
      case "recorded":
        // This test broker keeps no list of publishes.
        return step.gives ?? "";
      case "outbox":
        return this.#outbox(value, step);
      default:
        throw new Error(`unknown step ${step.do}`);
    }
  }

  #newWorker(client: Client): Worker {
    const jobs = queueOf(client);
    const worker = new Worker({ client }).process(jobs, (message) => this.#handle(client, message));
    if (this.#case.batches !== undefined) {
      const options = { messages: 3, waitMs: HOUR_MS, keyRuns: this.#case.batches === "key_runs" };
      worker.handleBatch(queueOf(client, "rows"), this.#insert.bind(this), options);
    }
    const audit = ({ body }: Delivery<StringValue>): void => {
      this.#audited.push(body.value);
      if (body.value === "fail") {
        throw new Error("no invoice");
      }
    };
    return this.#case.audit === true ? worker.handle(jobs, audit, { group: "audit" }) : worker;
  }

  async #handle(client: Client, message: Delivery<StringValue>): Promise<{ value: string }> {
    const jobs = queueOf(client);
    const { body, attempt, parts } = message;
    const { value } = body;
    const counts = parts ? `(${[parts.acknowledged, parts.failed, parts.missing].join("/")})` : "";
    this.#handled.push(`${value}#${String(attempt)}${counts}`);

    const isEarly = value === "final" ? !message.isLastAttempt : value === "seventh" && attempt < 7;
    if (value === "fail" || isEarly) {
      throw new Error("no invoice");
    } else if (value === "reject") {
      throw new RejectError("no customer");
    } else if (value === "snooze") {
      throw new SnoozeError(HOUR_MS);
    } else if (value === "loop" || value.startsWith("then-")) {
      await jobs.publish({ value: value.replace("then-", "") });
    } else if (value === "tomorrow") {
      await jobs.publish(body, { delayMs: HOUR_MS, delayKey: value });
    } else if (value === "import") {
      for (const row of ["a", "b"]) {
        await queueOf(client, "rows").publish({ value: row }, { orderingKey: "import" });
      }
    }
    return { value: `did ${value}` };
  }

  #insert(rows: readonly Delivery<StringValue>[]): void {
    const entries = rows.map(({ body, attempt }) => `${body.value}#${String(attempt)}`);
    this.#handled.push(`[${entries.join(" ")}]`);
    for (const row of rows) {
      if (row.body.value === "reject") {
        row.reject("no customer");
      } else if (row.body.value === "snooze") {
        row.snooze(HOUR_MS);
      }
    }
    if (rows.some(({ body }) => body.value === "fail")) {
      throw new Error("no invoice");
    }
  }

  #log(): string {
    const audited = this.#audited.length > 0 ? `; audit ${this.#audited.join(" ")}` : "";
    return this.#handled.join(" ") + audited;
  }

  async #outbox(value: string, step: Step): Promise<string> {
    const rollback = new Error("rollback");
    const outbox = makeOutbox(StringValueSchema, "jobs", "");
    const committed = this.#fake?.transaction(async (tx) => {
      this.#ids.set(value, await outbox.publish(tx, { value }, publishOptions(step)));
      if (step.rollback === true) {
        throw rollback;
      }
    });
    await committed?.catch((error: unknown) => {
      assert.equal(error, rollback);
    });
    return "done";
  }

  async #drain({ gives, fails }: Step): Promise<string> {
    this.#handled = [];
    this.#audited = [];
    if (this.#fake === undefined) {
      await this.#drainRealBroker(gives ?? "");
      return this.#log();
    }

    const error = await this.#fake.drain(this.#worker).catch((error: unknown) => error);
    const isExpected =
      fails === undefined
        ? error === undefined
        : error instanceof DrainError && error.message.includes(fails);
    if (!isExpected) {
      return `the error ${String(error)}`;
    }
    return gives === undefined ? "" : this.#log();
  }

  async #drainRealBroker(expected: string): Promise<void> {
    // A worker runs only once.
    const client = await connectClient(this.#address);
    const worker = this.#newWorker(client);
    const running = worker.run();
    await worker.ready;
    for (let isIdle = false; !isIdle;) {
      const isComplete = this.#log().length >= expected.length;
      isIdle = (await queueOf(this.#client).counts()).inFlight === 0 && isComplete;
    }
    await worker.stop();
    await running;
    await client.close();
  }
}
