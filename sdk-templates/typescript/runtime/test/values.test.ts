// No value changes silently: each is refused, or arrives as it was given.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";

import {
  type DescField,
  ScalarType,
  clone,
  create,
  createFileRegistry,
  fromBinary,
  toBinary,
} from "@bufbuild/protobuf";
import * as wkt from "@bufbuild/protobuf/wkt";

import {
  RefusedError,
  checkValueRules,
  connectClient,
  makeOutbox,
  makeResultQueue,
  makeService,
} from "../src/index.js";
import { encoder } from "../src/message_encoder.js";
import { decoder } from "../src/queue.js";
import { TestBroker } from "../src/testing.js";
import { Random } from "./support/random.js";
import { allFields } from "./support/schemas.js";

type Fields = Record<string, unknown>;

const ALL = allFields("proto3");
const PROTO2 = allFields("proto2");
const DATE = new Date("1969-03-04T09:30:00.123Z");
const encode = encoder(ALL);

const ODD_VALUES: unknown[] = [
  ...["", " ", "false", "true", "0", "12", "1.5", "12px", "9007199254740993", "1e999", "\ud800"],
  ...[-1, 1.5, 256, 2 ** 31, 2 ** 32, 2 ** 53, 1e39, 2n ** 53n + 1n, 2n ** 63n, 2n ** 64n],
  ...[{}, { other: 1 }, { at: new Map([[1, 2]]) }, [], [1], [256], ["a"], new Set([1]), /x/],
  ...[DATE, new Date(NaN), Promise.resolve({}), Symbol("s"), () => 1, Uint16Array.of(300)],
];

test("random_messages_have_the_bytes_of_protobuf_es", () => {
  for (let seed = 0; seed < 1500; seed += 1) {
    const random = new Random(seed);
    const schema = random.pick([ALL, PROTO2]);
    const fields = random.message(schema);
    const expected = toBinary(schema, create(schema, fields));

    for (const form of [fields, create(schema, fields), fromBinary(schema, expected)]) {
      assert.equal(Buffer.compare(encoder(schema)(form), expected), 0, `seed ${seed}`);
    }
  }
});

test("any_value_in_any_field_is_refused_or_arrives", () => {
  const fields = ALL.fields.filter(({ name }) => !/_keys|wrapped_/.test(name));
  const scalars = fields.flatMap(({ scalar }) => scalar ?? []);
  const outcomes = { refused: 0, arrived: 0 };

  for (let seed = 0; seed < 12_000; seed += 1) {
    const random = new Random(seed);
    const field = random.pick(fields);
    const given =
      random.below(3) > 0 ? random.pick(ODD_VALUES) : random.scalar(random.pick(scalars));
    const { message, path, keys } = place(field, given);
    const about = `seed ${seed}: ${inspect(given, { maxStringLength: 20 })} in ${path}`;

    let bytes: Uint8Array;
    try {
      bytes = encode({ child: message });
    } catch (error) {
      assert.ok(error instanceof RefusedError && error.path?.startsWith(`child.${path}`), about);
      outcomes.refused += 1;
      continue;
    }
    const arrived = ["child", ...keys].reduce<unknown>(
      (parent, key) => (parent as Fields)[key],
      fromBinary(ALL, bytes),
    );
    assert.ok(isSame(field, given, arrived), about);
    outcomes.arrived += 1;
  }
  assert.ok(outcomes.refused > 1000 && outcomes.arrived > 1000);
});

/** Puts a value into a field, and returns its path in errors and the keys that lead to it. */
function place(
  field: DescField,
  value: unknown,
): { message: Fields; path: string; keys: string[] } {
  const name = field.localName;
  if (field.fieldKind === "list") {
    return { message: { [name]: [value] }, path: `${name}[0]`, keys: [name, "0"] };
  }
  if (field.fieldKind === "map") {
    return { message: { [name]: { k: value } }, path: `${name}["k"]`, keys: [name, "k"] };
  }
  if (field.oneof !== undefined) {
    return {
      message: { choice: { case: name, value } },
      path: `choice.${name}`,
      keys: ["choice", "value"],
    };
  }
  return { message: { [name]: value }, path: name, keys: [name] };
}

/** Whether two values mean the same, although their types may differ. */
function isSame(field: DescField, given: unknown, arrived: unknown): boolean {
  if (isDeepStrictEqual(given, arrived)) {
    return true;
  }
  if (arrived instanceof Uint8Array) {
    return isDeepStrictEqual(given, [...arrived]);
  }
  if (typeof arrived === "object") {
    return isDeepStrictEqual(
      given,
      given instanceof Date ? wkt.timestampDate(arrived as wkt.Timestamp) : {},
    );
  }

  const plain =
    given instanceof Date ? given.getTime() : given instanceof RegExp ? `${given}` : given;
  if (typeof plain === "object" || String(plain).trim() === "") {
    return false;
  }
  if (field.scalar === ScalarType.FLOAT) {
    return Number.isFinite(arrived) && Math.fround(Number(plain)) === arrived;
  }
  return String(plain) === String(arrived) || (typeof plain !== "string" && plain == arrived);
}

test("native_values_and_lossless_conversions_are_accepted", () => {
  class Entity {
    get string(): string {
      return "a";
    }
  }
  const pairs: [given: object, meant: Fields][] = [
    [{ time: DATE }, { time: wkt.timestampFromDate(DATE) }],
    [
      { int64: 990, uint64: "18446744073709551615" },
      { int64: 990n, uint64: 2n ** 64n - 1n },
    ],
    [
      { bool: 1, int32: "7", string: 5 },
      { bool: true, int32: 7, string: "5" },
    ],
    [{ double: { valueOf: () => "1.5" } }, { double: 1.5 }],
    [{ stringList: [new URL("a:b"), Buffer.from("é")] }, { stringList: ["a:b", "é"] }],
    [{ json: { at: DATE, no: undefined, n: 1n } }, { json: { at: DATE.toISOString(), n: 1 } }],
    [{ boolMap: new Map([["a", true]]) }, { boolMap: { a: true } }],
    [
      { floatList: Float32Array.of(1), int32List: new Set([1]) },
      { floatList: [1], int32List: [1] },
    ],
    [{ string: null, child: null, choice: { case: undefined }, other: undefined }, {}],
    [{ json: { toJSON: () => ({ a: 1 }) } }, { json: { a: 1 } }],
    [new Entity(), { string: "a" }],
    // Jest runs tests in another realm.
    [
      runInNewContext("({ time: new Date(1000), bytes: Uint8Array.of(1) })"),
      { time: { seconds: 1n }, bytes: [1] },
    ],
  ];
  for (const [given, meant] of pairs) {
    assert.deepEqual(encode(given), toBinary(ALL, create(ALL, meant)), inspect(given));
  }
});

test("wrong_shapes_are_refused_with_their_path", () => {
  class Opaque {
    readonly #ms = 1;
    get ms(): number {
      return this.#ms;
    }
  }
  const circular: Fields = {};
  circular["child"] = circular;
  const cases: [given: unknown, path: string | RegExp][] = [
    ["text", ""],
    [undefined, ""],
    [Promise.resolve({}), ""],
    [{ stringList: "abc" }, "stringList"],
    [{ stringList: ["a", null] }, "stringList[1]"],
    [{ int32Keys: { "1.5": "a" } }, 'int32Keys["1.5"]'],
    [{ choice: { case: "renamed", value: 1 } }, "choice"],
    [{ choice: { boolCase: true } }, "choice"],
    [{ time: { seconds: 1, nanoseconds: 2 } }, "time"],
    [{ json: { a: [new Date(NaN)] } }, 'json["a"][0]'],
    [{ time: new Opaque() }, "time"],
    [{ json: { a: new Opaque() } }, 'json["a"]'],
    [{ time: { seconds: Date.now() } }, "time"],
    [{ time: { seconds: 1n, nanos: -1 } }, "time"],
    [{ string: 2 ** 60 }, "string"],
    [{ stringList: [new Number(2 ** 60)] }, "stringList[0]"],
    [{ int64: new Number(2 ** 60) }, "int64"],
    [{ int32: "1.0000000000000000001" }, "int32"],
    [{ json: { id: 2n ** 60n } }, 'json["id"]'],
    [circular, /^child\.child/],
    [{ json: circular }, /^json\["child"\]/],
  ];
  for (const [given, path] of cases) {
    assert.throws(() => encoder(ALL)(given), { code: "invalid-argument", path });
  }
  for (const duration of [{ seconds: 4e11 }, { seconds: 1, nanos: -1 }, { nanos: 1e9 }]) {
    assert.throws(() => encoder(wkt.DurationSchema)(duration), { code: "invalid-argument" });
  }
  assert.throws(() => encoder(PROTO2)({ color: 7 }), { path: "color" });
  assert.throws(() => encoder(wkt.UninterpretedOption_NamePartSchema)({}), { path: "namePart" });
});

test("an_unknown_key_is_refused_at_any_depth", () => {
  assert.throws(() => encode({ childList: [{ bool_list: [] }] }), {
    path: "childList[0].bool_list",
    message: /All has no field "bool_list"; write boolList$/,
  });
  assert.throws(() => encode({ childMap: { k: { "a\nb": 1 } } }), {
    path: 'childMap["k"]["a\\nb"]',
  });
  assert.throws(
    () => encode({ ["k".repeat(1e6)]: 1 }),
    (error) => error instanceof RefusedError && error.message.length < 1000,
  );
});

test("a_getter_with_the_proto_name_of_a_field_is_refused", () => {
  class Row {
    get bool_list(): boolean[] {
      return [true];
    }
  }
  assert.throws(() => encode(new Row()), { path: "bool_list" });
});

test("null_in_a_value_field_is_sent_as_null", () => {
  const field = { name: "v", number: 1, type: 11, typeName: ".google.protobuf.Value" };
  const file = create(wkt.FileDescriptorProtoSchema, {
    name: "job.proto",
    syntax: "proto3",
    dependency: [wkt.ValueSchema.file.proto.name],
    messageType: [{ name: "Job", field: [field] }],
  });
  const schema = createFileRegistry(file, () => wkt.ValueSchema.file).getMessage("Job");
  assert.ok(schema);
  assert.deepEqual([...encoder(schema)({ v: null })], [0x0a, 2, 0x08, 0]);
  assert.deepEqual([...encoder(schema)({ v: undefined })], []);
});

test("a_leading_byte_order_mark_and_the_key_proto_arrive", () => {
  const json: unknown = JSON.parse('{"__proto__": {"a": 1}}');
  const stringMap: unknown = JSON.parse('{"__proto__": "a"}');
  const arrived: Fields = decoder(ALL)(encode({ string: "\ufeffa", json, stringMap }), "it");
  assert.equal(arrived["string"], "\ufeffa");
  assert.equal(
    JSON.stringify([arrived["json"], arrived["stringMap"]]),
    JSON.stringify([json, stringMap]),
  );
});

test("a_subset_and_its_copies_are_refused_unless_they_are_whole", () => {
  const child = { bool: true, int32: 2 };
  const payload = encode({ string: "a", int64: 5, childList: [child], childMap: { k: child } });
  const read = (...reads: string[]): Fields => decoder(ALL, reads)(payload, "the message");

  const subset = read("string", "child_list", "child_map");
  const cloned: Fields = clone(ALL, subset as never);
  const decoded = fromBinary(ALL, toBinary(ALL, subset as never));
  for (const copy of [subset, { ...subset }, structuredClone(subset), cloned, decoded]) {
    assert.throws(() => encode(copy), { path: "int64", message: /consumed as a subset/ });
  }
  assert.deepEqual(encode({ ...subset, int64: 5 }), payload);
  assert.deepEqual(encode({ ...cloned, int64: 5 }), payload);

  const { childList, childMap } = read("child_list.bool", "child_map.bool");
  assert.throws(() => encode({ childList }), { path: "childList[0].int32" });
  assert.throws(() => encode({ childMap }), { path: 'childMap["k"].int32' });
});

test("the_fields_of_a_newer_version_are_forwarded", () => {
  const payload = encode({ string: "a", int64: -5 });
  assert.deepEqual(encoder(wkt.EmptySchema)({ ...fromBinary(wkt.EmptySchema, payload) }), payload);
});

test("value_rules_see_the_value_that_is_sent", () => {
  const seen: unknown[] = [];
  checkValueRules("taxes", wkt.FloatValueSchema, () => ({
    validate(_schema, message) {
      seen.push((message as wkt.FloatValue).value);
      return { error: undefined, violations: undefined };
    },
  }));
  encoder(wkt.FloatValueSchema)({ value: 0.19 });
  assert.deepEqual(seen, [Math.fround(0.19)]);
});

test("every_route_checks_values", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const contract = { queue: "q", version: 0, fingerprint: "" };
  const queue = makeResultQueue(client, ALL, ALL, contract);
  const service = makeService(client, ALL, ALL, { ...contract, queue: "calls" });
  const wrong = { bool: "false" };
  void queue.process(() => wrong);
  await service.serve(() => wrong).ready;

  const routes = [
    () => queue.publish(wrong),
    () => queue.submit(wrong),
    () => queue.publishAtomic([wrong]),
    () => queue.publishParts([], { queue, message: wrong }, { delayKey: "k", deadlineMs: 1 }),
    () => queue.upsertSchedule("s", wrong, { cron: "@daily" }),
    () => service(wrong),
    () => service({}),
    () => makeOutbox(ALL, "q", "").publish(async () => ({ rowCount: 1 }), wrong),
    async () => queue.wait((await queue.publish({})).id, 30_000),
  ];
  for (const route of routes) {
    await assert.rejects(route, /All\.bool: expected a boolean, got string/, String(route));
  }
  await assert.rejects(queue.publish({ other: 1 }), /no field "other"/);
});
