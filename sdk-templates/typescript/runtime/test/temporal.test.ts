// Temporal's instants and durations, wherever the client takes a Date or milliseconds.

/// <reference lib="esnext.temporal" />

import assert from "node:assert/strict";

import { type DescMessage, fromBinary } from "@bufbuild/protobuf";
import { DurationSchema, StringValueSchema, TimestampSchema } from "@bufbuild/protobuf/wkt";

import { type Client, RefusedError, connectClient, makeOutbox, makeQueue } from "../src/index.js";
import { unwrapJson, wrapJson } from "../src/json.js";
import { encoder } from "../src/message_encoder.js";
import { TestBroker } from "../src/testing.js";
import { RetryError, SnoozeError, Worker } from "../src/worker.js";
import { test } from "./support/patience.js";
import { allFields } from "./support/schemas.js";

const CONTRACT = { queue: "notes", version: 0, fingerprint: "" };
const ID = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
const PAYLOAD = Uint8Array.of(1);
const INSTANT = Temporal.Instant.from("2101-02-03T04:05:06.789Z");
const HOUR = Temporal.Duration.from({ hours: 1 });
const MONTH = Temporal.Duration.from({ months: 1 });

function roundTrip(schema: DescMessage, value: unknown): Record<string, unknown> {
  return fromBinary(schema, encoder(schema)(value as never));
}

function partsOf(schema: DescMessage, value: unknown): unknown[] {
  const { seconds, nanos } = roundTrip(schema, value);
  return [seconds, nanos];
}

test("an_instant_becomes_a_timestamp_with_its_nanoseconds", () => {
  const early = Temporal.Instant.from("1969-12-31T23:59:59.999999999Z");
  assert.deepEqual(partsOf(TimestampSchema, early), [-1n, 999_999_999]);
  assert.deepEqual(partsOf(TimestampSchema, early.toZonedDateTimeISO("Asia/Tokyo")), [
    -1n,
    999_999_999,
  ]);
});

test("a_duration_becomes_a_duration_with_its_sign_and_nanoseconds", () => {
  const duration = Temporal.Duration.from({ days: 1, milliseconds: 1500, nanoseconds: 1 });
  assert.deepEqual(partsOf(DurationSchema, duration), [86_401n, 500_000_001]);
  assert.deepEqual(partsOf(DurationSchema, duration.negated()), [-86_401n, -500_000_001]);
});

test("an_instant_is_converted_as_a_date_is_in_every_kind_of_field", () => {
  const schema = allFields("proto3");
  const messageOf = (time: unknown): object => ({
    time,
    timeList: [time],
    timeMap: { key: time },
    choice: { case: "timeCase", value: time },
    int64: time,
    json: { time },
  });
  assert.deepEqual(
    roundTrip(schema, messageOf(INSTANT)),
    roundTrip(schema, messageOf(new Date(INSTANT.epochMilliseconds))),
  );
  assert.deepEqual(unwrapJson(wrapJson([INSTANT, HOUR])), ["2101-02-03T04:05:06.789Z", "PT1H"]);
});

test("a_value_without_an_exact_time_or_length_is_refused_with_the_reason", () => {
  const cases: [DescMessage, unknown, RegExp][] = [
    [DurationSchema, MONTH, /has weeks, months or years/],
    [DurationSchema, INSTANT, /or a Temporal.Duration, got Temporal.Instant/],
    [TimestampSchema, HOUR, /or a Temporal.Instant, got Temporal.Duration/],
    [TimestampSchema, Temporal.PlainDate.from("2030-01-01"), /got Temporal.PlainDate/],
    [TimestampSchema, Temporal.Instant.from("+010000-01-01T00:00Z"), /outside the years/],
    [allFields("proto3"), { double: HOUR }, /expected a number, got Temporal.Duration/],
  ];
  for (const [schema, value, reason] of cases) {
    assert.throws(() => roundTrip(schema, value), reason);
  }
});

type Use = (
  client: Client,
  time: Date | Temporal.Instant,
  length: number | Temporal.Duration,
) => Promise<unknown>;

const USES: Record<string, Use> = {
  deliverAt: (client, time) => client.publish("notes", PAYLOAD, { deliverAt: time }),
  delays: (client, _, length) =>
    client.publish("notes", PAYLOAD, {
      delayMs: length,
      delayKey: "key",
      maxDelayMs: length,
      ttlMs: length,
    }),
  fetch: (client, time, length) =>
    client.fetch("notes", { waitMs: length, visibilityTimeoutMs: length, startAt: { time } }),
  consume: (client, time, length) =>
    client
      .consume("notes", { timeoutMs: length, visibilityTimeoutMs: length, startAt: { time } })
      .forEach(() => {}),
  call: (client, _, length) => client.call("notes", PAYLOAD, { timeoutMs: length }),
  deadLetters: (client, time) => {
    const queue = makeQueue(client, StringValueSchema, CONTRACT);
    const letters = queue.deadLetters({ since: time, until: time });
    return letters[Symbol.asyncIterator]().next();
  },
  pause: (client, _, length) =>
    makeQueue(client, StringValueSchema, CONTRACT).pause({ forMs: length }),
  schedule: (client, _, length) =>
    makeQueue(client, StringValueSchema, CONTRACT).upsertSchedule(
      "digest",
      {},
      { everyMs: length, jitterMs: length, ttlMs: length },
    ),
  createQueue: (client, _, length) =>
    client.admin.createQueue("notes", {
      messageTtlMs: typeof length === "number" ? BigInt(length) : length,
    }),
};

/** Returns the first bytes that a client sends for a use. The broker never receives them. */
async function sentBy(use: (client: Client) => Promise<unknown>): Promise<Buffer> {
  const broker = new TestBroker();
  let intercept: ((bytes: Buffer) => void) | undefined;
  let hangUp = (): void => {};
  const client = await connectClient("test", {
    reconnect: { attempts: 0 },
    logger: { warn() {} },
    dial: async (address, events, signal) => {
      const transport = await broker.dial(address, events, signal);
      const write = transport.write.bind(transport);
      transport.write = (bytes) => {
        intercept?.(Buffer.from(bytes));
        return intercept !== undefined || write(bytes);
      };
      hangUp = () => events.ended(new Error("the test is over"));
      return transport;
    },
  });
  const sent = await new Promise<Buffer>((resolve, reject) => {
    intercept = resolve;
    use(client).catch(reject);
  });
  hangUp();
  await client.close().catch(() => {});
  return sent;
}

for (const [name, use] of Object.entries(USES)) {
  test(`temporal_values_are_sent_as_a_date_and_milliseconds_are_in_${name}`, async () => {
    const expected = await sentBy((client) =>
      use(client, new Date(INSTANT.epochMilliseconds), 3_600_000),
    );
    assert.deepEqual(await sentBy((client) => use(client, INSTANT, HOUR)), expected);
  });
}

test("a_worker_takes_durations_for_its_connection_batches_leases_and_verdicts", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", {
    dial: broker.dial,
    waitMs: HOUR,
    graceMs: HOUR,
    heartbeatMs: HOUR,
    connectTimeoutMs: HOUR,
    maxLeaseMs: HOUR,
    reconnect: { firstMs: HOUR, maxMs: HOUR },
  });
  const instantly = Temporal.Duration.from({ milliseconds: 1 });
  const worker = new Worker({ client }).handleBatch("notes", ([message]) => message?.extend(HOUR), {
    waitMs: instantly,
    timeoutMs: HOUR,
  });
  const running = worker.run();
  await worker.ready;

  const published = await client.publish("notes", PAYLOAD);
  await client.wait("notes", published.id, HOUR);
  assert.equal((await broker.handled("notes", published)).end, "acked");
  await worker.stop();
  await running;

  assert.equal(new RetryError("later", { delayMs: HOUR }).delayMs, 3_600_000);
  assert.equal(new SnoozeError(HOUR).delayMs, 3_600_000);
});

test("an_outbox_row_has_the_milliseconds_of_temporal_values", async () => {
  const outbox = makeOutbox(StringValueSchema, "notes", "");
  const statements: unknown[] = [];
  const transaction = (_: string, rows: string): Promise<number> => {
    statements.push(rows);
    return Promise.resolve(1);
  };
  await outbox.publish(transaction, {}, { id: ID, deliverAt: INSTANT, ttlMs: HOUR });
  await outbox.publish(
    transaction,
    {},
    { id: ID, deliverAt: new Date(INSTANT.epochMilliseconds), ttlMs: 3_600_000 },
  );
  assert.equal(statements.length, 2);
  assert.deepEqual(statements[0], statements[1]);
});

test("an_option_without_an_exact_time_or_length_is_refused_by_its_name", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const day = Temporal.PlainDate.from("2030-01-01") as never;
  await assert.rejects(
    client.publish("notes", PAYLOAD, { delayMs: MONTH }),
    /delayMs has weeks, months or years/,
  );
  await assert.rejects(
    client.publish("notes", PAYLOAD, { deliverAt: day }),
    /deliverAt is a Temporal.PlainDate/,
  );
  assert.throws(() => new SnoozeError(MONTH), RefusedError);
});
