// Warns when a consumer may have received a oneof member that its generated code does not know.
// Such a oneof looks unset, so a handler would acknowledge the message without doing its work.

import { type DescField, type DescMessage, type Message, isMessage } from "@bufbuild/protobuf";

import type { Decode } from "./delivery.js";
import { type Warner, warnNow } from "./log.js";
import { type Parts, UNREAD, valuesOf } from "./reads.js";

const WARNINGS_MAX = 16;

/** For each message type, the fields through which a oneof can be reached. */
const PATHS = new WeakMap<DescMessage, readonly DescField[]>();

/** Logs each unknown member of one queue once. */
export class UnknownMembers {
  readonly #schema: DescMessage;
  readonly #logger: Warner;
  readonly #logged = new Set<string>();

  constructor(schema: DescMessage, logger: Warner = console) {
    this.#schema = schema;
    this.#logger = logger;
  }

  /** Adds the check to a decoder that reads `parts`, unless the type has no oneof. */
  watch<T>(decode: Decode<T>, parts: Parts | undefined): Decode<T> {
    if (this.#schema.oneofs.length === 0 && pathsOf(this.#schema).length === 0) {
      return decode;
    }
    return (payload, what, message) => {
      const body = decode(payload, what);
      search(this.#schema, body, parts, (number, oneof) => {
        const finding = `unknown field ${number} and no known member of oneof ${oneof}`;
        if (this.#logged.size < WARNINGS_MAX && !this.#logged.has(finding)) {
          this.#logged.add(finding);
          // The client's own log would fold warnings that differ only in the field number.
          warnNow(this.#logger, `a message has ${finding}`, {
            ...(message && { queue: message.queue, id: message.id }),
            why: "it may be a new member: regenerate and deploy this consumer",
          });
        }
      });
      return body;
    };
  }
}

/** Reports the unknown fields of each message, nested or not, that has an unset oneof. */
function search(
  schema: DescMessage,
  value: unknown,
  parts: Parts | undefined,
  report: (number: number, oneof: string) => void,
): void {
  if (!isMessage(value)) {
    return;
  }
  const message: Message & Record<string, unknown> = value;

  // A subset lists the fields that were cut out: known ones by name, and unknown ones by number.
  const unread = message[UNREAD] as string[] | undefined;
  const unknown = message.$unknown?.map(({ no }) => no) ?? unread?.map(Number).filter(Boolean);
  if (unknown !== undefined) {
    const unset = schema.oneofs.find(
      ({ localName, fields }) =>
        (message[localName] as { case?: string }).case === undefined &&
        !unread?.includes(localName) &&
        fields.some(({ number }) => parts?.has(number) ?? true),
    );
    if (unset !== undefined) {
      unknown.forEach((number) => report(number, `${schema.typeName}.${unset.name}`));
    }
  }

  for (const field of pathsOf(schema)) {
    const below = parts?.get(field.number);
    const inside = field.fieldKind === "map" ? below?.get(2) : below;
    for (const nested of valuesOf(message, field)) {
      search(field.message as DescMessage, nested, inside, report);
    }
  }
}

function pathsOf(schema: DescMessage): readonly DescField[] {
  let fields = PATHS.get(schema);
  if (fields === undefined) {
    fields = schema.fields.filter(({ message }) => reachesOneof(message, new Set()));
    PATHS.set(schema, fields);
  }
  return fields;
}

function reachesOneof(schema: DescMessage | undefined, seen: Set<DescMessage>): boolean {
  // The well-known types gain no members.
  if (schema === undefined || seen.has(schema) || schema.typeName.startsWith("google.protobuf.")) {
    return false;
  }
  seen.add(schema);
  return (
    schema.oneofs.length > 0 || schema.fields.some(({ message }) => reachesOneof(message, seen))
  );
}
