// Checks and encodes a message in one pass. Each message type gets a plan with one prepared
// function per field, so encoding reads no descriptors and needs no `eval`. For a valid message the
// bytes equal those of protobuf-es.

import type { DescEnum, DescField, DescMessage, DescOneof, UnknownField } from "@bufbuild/protobuf";
import { ScalarType } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";

import { limited } from "./failure.js";
import { UNREAD, UNREAD_NUMBER, missingFromSubset } from "./reads.js";
import { type WriteScalar, scalarCodec } from "./scalars.js";
import { PATH_BYTES_MAX, ValueError, below, classOf, mismatch } from "./value_error.js";
import { conversionTo } from "./well_known.js";
import type { Writer } from "./writer.js";

/** Values of `google.protobuf.FeatureSet.FieldPresence`. */
const IMPLICIT = 2;
const LEGACY_REQUIRED = 3;

/** Stops a circular reference before it overflows the stack. */
const DEPTH_MAX = 500;

/** The state of encoding one message. */
export interface Encoding {
  readonly writer: Writer;
  depth: number;
}

type Fields = Readonly<Record<string, unknown>>;

/** Writes a value together with its tag. */
type Write = (encoding: Encoding, value: unknown) => void;

interface FieldPlan {
  readonly name: string;
  /** The property that holds the field's oneof, if it is in one. */
  readonly oneof: string | undefined;
  readonly isRequired: boolean;
  /** Whether `null` is a value of the field, as in a Value. Otherwise it leaves the field unset. */
  readonly takesNull: boolean;
  /** Whether the property exists on every object, as `isPrototypeOf` does. */
  readonly isBuiltIn: boolean;
  readonly write: Write;
}

const PLANS = new WeakMap<DescMessage, MessagePlan>();

/** Returns the plan for a message type, and prepares it on first use. */
export function planOf(schema: DescMessage): MessagePlan {
  let plan = PLANS.get(schema);
  if (plan === undefined) {
    plan = new MessagePlan(schema);
    PLANS.set(schema, plan);
  }
  return plan;
}

/** Encodes the messages of one type. */
export class MessagePlan {
  readonly #schema: DescMessage;
  readonly #keys: ReadonlySet<string>;
  readonly #fields: readonly FieldPlan[];

  constructor(schema: DescMessage) {
    this.#schema = schema;
    this.#keys = new Set([
      "$typeName",
      "$unknown",
      UNREAD,
      ...schema.members.map((member) => member.localName),
    ]);
    this.#fields = [...schema.fields]
      .sort((a, b) => a.number - b.number)
      .map((field) => ({
        name: field.localName,
        oneof: field.oneof?.localName,
        isRequired: field.presence === LEGACY_REQUIRED,
        takesNull:
          field.fieldKind === "message" && field.message.typeName === "google.protobuf.Value",
        isBuiltIn: field.localName in Object.prototype,
        write: fieldWriter(field),
      }));
  }

  /** Writes the fields of a message. Throws a ValueError if a value would arrive changed. */
  write(encoding: Encoding, value: unknown): void {
    if (typeof value !== "object" || value === null) {
      throw mismatch(`a ${this.#schema.typeName}`, value);
    }
    const message = value as Fields;
    const isPlain = Object.getPrototypeOf(message) === Object.prototype;
    if (isPlain ? typeof message["then"] === "function" : !this.#isRecord(message)) {
      throw mismatch(`a ${this.#schema.typeName}`, value);
    }
    if (encoding.depth === DEPTH_MAX) {
      throw new ValueError("the value is nested too deeply, or refers to itself");
    }
    this.#checkKeys(message);
    if (!isPlain) {
      this.#checkGetters(message);
    }

    const isMessage = message["$typeName"] === this.#schema.typeName;
    if (message[UNREAD] !== undefined || message["$unknown"] !== undefined) {
      checkWhole(this.#schema, message);
    }

    encoding.depth += 1;
    // A proto2 message inherits the defaults of its unset fields. The inherited getters of any
    // other object, such as an ORM entity, return real values.
    this.#writeFields(encoding, message, isMessage && !isPlain);
    encoding.depth -= 1;

    if (isMessage && message["$unknown"]) {
      for (const { no, wireType, data } of message["$unknown"] as UnknownField[]) {
        if (no !== UNREAD_NUMBER) {
          encoding.writer.varint(tagOf(no, wireType));
          encoding.writer.raw(data);
        }
      }
    }
  }

  /** Whether a class instance has its data in properties, unlike a Date, a Map or a Promise. */
  #isRecord(value: object): boolean {
    const name = classOf(value);
    if (name === "Object") {
      return true;
    }
    return (
      name !== "Promise" &&
      !(Symbol.iterator in value) &&
      this.#fields.some((field) => field.name in value)
    );
  }

  #checkKeys(message: Fields): void {
    for (const key of Object.keys(message)) {
      if (this.#keys.has(key)) {
        continue;
      }
      if (message[key] !== undefined && typeof message[key] !== "function") {
        throw unknownKey(this.#schema, key);
      }
    }
    for (const oneof of this.#schema.oneofs) {
      checkOneof(oneof, message[oneof.localName]);
    }
  }

  /** Refuses an inherited getter with a field's .proto name, which `Object.keys` does not list. */
  #checkGetters(message: Fields): void {
    for (const { name, localName } of this.#schema.fields) {
      const isMisnamed =
        !this.#keys.has(name) && message[localName] === undefined && message[name] !== undefined;
      if (isMisnamed && !(name in Object.prototype) && typeof message[name] !== "function") {
        throw unknownKey(this.#schema, name);
      }
    }
  }

  #writeFields(encoding: Encoding, message: Fields, ownOnly: boolean): void {
    for (const { name, oneof, isRequired, takesNull, isBuiltIn, write } of this.#fields) {
      try {
        if (oneof !== undefined) {
          const selected = message[oneof] as Fields | undefined;
          if (selected?.["case"] === name) {
            write(encoding, selected["value"]);
          }
          continue;
        }

        const isInherited = (ownOnly || isBuiltIn) && !Object.hasOwn(message, name);
        const value = isInherited ? undefined : message[name];
        if (value !== undefined && (value !== null || takesNull)) {
          write(encoding, value);
        } else if (isRequired) {
          throw new ValueError("required field not set");
        }
      } catch (error) {
        // The program sees a Struct as JSON, so the fields that represent it are not in the path.
        const isJson = this.#schema.file.name === "google/protobuf/struct";
        throw isJson ? error : below(oneof === undefined ? `.${name}` : `.${oneof}.${name}`, error);
      }
    }
  }
}

function unknownKey(schema: DescMessage, key: string): unknown {
  const step = /^[\w$]+$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
  const problem = `${schema.typeName} has no field ${JSON.stringify(limited(key, PATH_BYTES_MAX))}`;
  const meant = schema.fields.find((field) =>
    [field.name, field.jsonName, field.localName].includes(key),
  );

  let remedy = "leave the key out";
  if (meant?.oneof !== undefined) {
    remedy = `write ${meant.oneof.localName}: { case: "${meant.localName}", value }`;
  } else if (meant !== undefined) {
    remedy = `write ${meant.localName}`;
  }
  return below(step, new ValueError(`${problem}; ${remedy}`));
}

function checkWhole(schema: DescMessage, message: Fields): void {
  const missing = missingFromSubset(schema, message);
  if (missing !== undefined) {
    const problem =
      "the message was consumed as a subset without this field; forward its `payload`, or build a new message";
    throw below(`.${missing}`, new ValueError(problem));
  }
}

function checkOneof(oneof: DescOneof, value: unknown): void {
  if (value === undefined || value === null) {
    return;
  }
  const selected = (value as Fields)["case"];
  if (oneof.fields.some((field) => field.localName === selected)) {
    return;
  }

  const isUnset =
    classOf(value) === "Object" &&
    Object.values(value).every((part) => part === undefined || part === null);
  if (!isUnset) {
    const cases = oneof.fields.map((field) => field.localName).join(", ");
    throw below(
      `.${oneof.localName}`,
      new ValueError(`expected { case, value } with one of the cases ${cases}`),
    );
  }
}

function fieldWriter(field: DescField): Write {
  switch (field.fieldKind) {
    case "list":
      return listWriter(field);
    case "map":
      return mapWriter(field);
    case "message":
      return valueWriter(field, field.number);
    default:
      return scalarWriter(field.number, codecOf(field), field.presence === IMPLICIT);
  }
}

/** Writes one value of a field, even if it is the zero value. */
function valueWriter(field: DescField, number: number): Write {
  return field.message === undefined
    ? scalarWriter(number, codecOf(field), false)
    : messageWriter(field, field.message, number);
}

function codecOf(field: DescField): [WireType, WriteScalar] {
  const [wireType, write] = scalarCodec(field.scalar ?? ScalarType.INT32);
  return [wireType, field.enum?.open === false ? closedEnumWriter(field.enum, write) : write];
}

/** A consumer would read an undeclared number of a closed enum as the default. */
function closedEnumWriter(schema: DescEnum, write: WriteScalar): WriteScalar {
  return (writer, value) => {
    const isSet = write(writer, value);
    if (schema.value[Number(value)] === undefined) {
      throw new ValueError(`the number is not a value of ${schema.typeName}`);
    }
    return isSet;
  };
}

function scalarWriter(
  number: number,
  [wireType, write]: [WireType, WriteScalar],
  omitsZero: boolean,
): Write {
  const tag = tagOf(number, wireType);
  return ({ writer }, value) => {
    const start = writer.length;
    writer.varint(tag);
    if (!write(writer, value) && omitsZero) {
      writer.length = start;
    }
  };
}

function messageWriter(field: DescField, schema: DescMessage, number: number): Write {
  const convert = conversionTo(schema, field);
  const isGroup = "delimitedEncoding" in field && field.delimitedEncoding;
  const isInOneof = field.oneof !== undefined;
  // Prepared on first use, because a type may contain itself.
  let plan: MessagePlan | undefined;

  return (encoding, given) => {
    const { writer } = encoding;
    // A case without a value selects an empty message.
    const value = convert === undefined ? (isInOneof ? (given ?? {}) : given) : convert(given);
    plan ??= planOf(schema);

    if (isGroup) {
      writer.varint(tagOf(number, WireType.StartGroup));
      plan.write(encoding, value);
      writer.varint(tagOf(number, WireType.EndGroup));
    } else {
      const start = beginField(writer, number);
      plan.write(encoding, value);
      writer.end(start);
    }
  };
}

function listWriter(field: DescField & { fieldKind: "list" }): Write {
  const { number, packed } = field;
  if (!packed) {
    const write = valueWriter(field, number);
    return (encoding, value) => writeItems(encoding, toItems(value), write);
  }

  const [, write] = codecOf(field);
  return ({ writer }, value) => {
    const items = toItems(value);
    if (items.length > 0) {
      const start = beginField(writer, number);
      writeItems(writer, items, write);
      writer.end(start);
    }
  };
}

function toItems(value: unknown): ArrayLike<unknown> {
  if (Array.isArray(value) || (ArrayBuffer.isView(value) && "length" in value)) {
    return value as ArrayLike<unknown>;
  }
  if (classOf(value) === "Set") {
    return [...(value as Set<unknown>)];
  }
  throw mismatch("an array", value);
}

function writeItems<T>(
  target: T,
  items: ArrayLike<unknown>,
  write: (target: T, item: unknown) => void,
): void {
  for (let index = 0; index < items.length; index += 1) {
    try {
      write(target, items[index]);
    } catch (error) {
      throw below(`[${index}]`, error);
    }
  }
}

function mapWriter(field: DescField & { fieldKind: "map" }): Write {
  const { number, mapKey } = field;
  const writeKey = scalarWriter(1, scalarCodec(mapKey), false);
  const writeValue = valueWriter(field, 2);

  return (encoding, map) => {
    for (const [key, value] of toEntries(map)) {
      if (value === undefined) {
        continue;
      }
      try {
        const start = beginField(encoding.writer, number);
        // The keys of an object are always strings.
        writeKey(encoding, mapKey === ScalarType.BOOL && key === "false" ? false : key);
        writeValue(encoding, value);
        encoding.writer.end(start);
      } catch (error) {
        throw below(`[${JSON.stringify(String(key))}]`, error);
      }
    }
  };
}

function toEntries(value: unknown): Iterable<[unknown, unknown]> {
  const name = classOf(value);
  if (name === "Map") {
    return value as Map<unknown, unknown>;
  }
  if (name === "Object" || (Array.isArray(value) && value.length === 0)) {
    return Object.entries(value as object);
  }
  throw mismatch("an object or a Map", value);
}

function beginField(writer: Writer, number: number): number {
  writer.varint(tagOf(number, WireType.LengthDelimited));
  return writer.begin();
}

function tagOf(number: number, wireType: WireType): number {
  return number * 8 + wireType;
}
