// What a publisher says and what it gets back, and how both are written: items are encoded where they are made, a frame is put together
// from items. Knows no socket; read on in `publish_batch`.

import type { BinaryReader } from "@bufbuild/protobuf/wire";

import { encode, delayMillis, encodeExactly, epochMillis, millis, wholeNumber } from "./encode.js";
import { type QwerqError, fromWire, invalid } from "./errors.js";
import { formatId, parseId } from "./message_id.js";
import type { Part, Parts } from "./parts.js";
import type { RetryKey } from "./retry_key.js";
import type { Millis, Time } from "./time.js";
import { fromWireBytes, hasField, readPayload } from "./wire_codec.js";
import { ErrorSchema, PublishItemSchema, PublishSchema } from "./wire_pb.js";

/** String headers, by name. */
export type HeadersInit = Readonly<Record<string, string>> | ReadonlyMap<string, string>;

/** Everything that a publisher can say about a message beside its payload. */
export interface PublishOptions {
  /** Names starting with `qwerq-` are the broker's; at most 64 entries and 32 KiB. */
  headers?: HeadersInit;
  /** Messages of one key are delivered one at a time and in order, per group. */
  orderingKey?: string;
  /** The lane, such as a tenant: lanes take turns. At most 128 bytes. A queue with `lane_by` takes the lane from the payload instead. */
  lane?: string;
  /** A whole number from 0 to 9; a higher one goes first. Default: 4. */
  priority?: number;
  /**
   * A second publish with the same key inside the queue's dedup window stores nothing. Also makes the publish safe to repeat, so that the
   * client does so by itself after a lost connection.
   */
  idempotencyKey?: string;
  /** Deliver not before so long from now. A negative delay has passed already. */
  delayMs?: Millis;
  /** Deliver not before that time. */
  deliverAt?: Time;
  /** Names a delayed message. It replaces the delayed message with the same key, and `cancel` removes it. At most 256 bytes. */
  delayKey?: string;
  /** With a `delayKey`: the message is due after so long at the latest, however often it is replaced. The first publish fixes that time. */
  maxDelayMs?: Millis;
  /** The publish is a duplicate until the message with this key has started or finished, as the queue's `unique_until` says. At most 1,024 bytes. */
  uniqueKey?: string;
  /** The message waits for parts. It needs a `delayKey`, and a delay as its deadline. `publishParts` sets this. */
  parts?: Parts;
  /** The message is a part that another one waits for. `publishParts` sets this. */
  part?: Part;
  /** Drop, or dead-letter, when undelivered so long after falling due. */
  ttlMs?: Millis;
  /** The publisher's own id, as a ULID's text; without one the broker makes one. */
  id?: string;
  /** Ends the waiting; a message that was sent stays sent. */
  signal?: AbortSignal;
}

/** The broker's receipt for one message: it is stored as `durability` says. */
export interface Published {
  /** The message's id; for a duplicate, the first one's. */
  readonly id: string;
  /** Its position in the queue; none yet while it is delayed. */
  readonly seq: bigint | undefined;
  /** The version of the contract that it was accepted under; 0 on a queue without one. */
  readonly schemaVersion: number;
  /** The idempotency key, the unique key, the set or the part was known; nothing was stored. */
  readonly duplicate: boolean;
  /** The message has replaced a delayed one with the same delay key. The client always sets it; a receipt that a test makes need not. */
  readonly replaced?: boolean;
  /** The message is stored, but it is a part that nothing waits for any more. Absent: it is not. */
  readonly late?: boolean;
  /** The broker does not know the contract that this publisher was generated from; it used the active version, if any. */
  readonly contractUnknown: boolean;
  /** What the acknowledgement promises. */
  readonly durability: "fsync" | "interval" | "none" | "quorum" | "unknown";
  /** Set when the message breaks the contract and the queue sends such ones to its dead letter queue: the violation. */
  readonly deadLettered: QwerqError | undefined;
}

/** An item of a PUBLISH, encoded. */
export interface Item {
  readonly bytes: Uint8Array;
  /** Whether it has an idempotency key, so that it may go out twice. */
  readonly keyed: boolean;
  /** The number of the key, if it is one of the client's own; see `retry_key`. */
  readonly retry: number | undefined;
}

// Field numbers times eight, plus 2: what has a length.
const ITEMS_FIELD_TAG = 0x12;
const PAYLOAD_FIELD_TAG = 0x0a;
const IDEMPOTENCY_KEY_FIELD_TAG = 0x22;

/** By their numbers on the wire. */
const DURABILITIES = ["unknown", "fsync", "interval", "none", "quorum"] as const;

const NOTHING = new Uint8Array(0);

/** Headers as the wire has them. */
export function wireHeaders(headers: HeadersInit | undefined): { name: string; value: string }[] {
  if (headers === undefined) {
    return [];
  }
  const pairs = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
  return pairs.map(([name, value]: [string, string]) => {
    if (typeof value === "object" && String(value) === "[object Object]") {
      throw invalid(`the header ${JSON.stringify(name)} is an object; use a string`);
    }
    return { name, value };
  });
}

/** Whether the caller gave the message a key. */
export function hasKey(options: PublishOptions): boolean {
  return Boolean(options.idempotencyKey);
}

/** The message of one item, under the client's own key if it is to have one. Its payload is copied, so that the caller may go on with it. */
export function encodeItem(payload: Uint8Array, options: PublishOptions, key?: RetryKey): Item {
  const rest = encodeOptions(options);
  const head = payload.length === 0 ? 0 : 1 + varintSize(payload.length);
  const keyAt = head + payload.length + rest.length;
  const bytes = new Uint8Array(key === undefined ? keyAt : keyAt + 2 + key.size);
  if (payload.length > 0) {
    bytes[0] = PAYLOAD_FIELD_TAG;
    bytes.set(payload, writeVarint(bytes, 1, payload.length));
  }
  bytes.set(rest, head + payload.length);
  if (key !== undefined) {
    // A retry key is short enough for a length of one byte. Writing it here keeps a message without options on the fast path.
    bytes[keyAt] = IDEMPOTENCY_KEY_FIELD_TAG;
    bytes[keyAt + 1] = key.size;
    key.writeAtEnd(bytes);
  }
  return { bytes, keyed: key !== undefined || hasKey(options), retry: key?.number };
}

/** All of an item but its payload. */
function encodeOptions(options: PublishOptions): Uint8Array {
  if (Object.keys(options).length === 0) {
    return NOTHING;
  }
  const { headers, orderingKey, idempotencyKey, delayMs, deliverAt, ttlMs, id, lane, priority, delayKey, maxDelayMs, uniqueKey, parts, part } = options;
  return encodeExactly(PublishItemSchema, {
    headers: wireHeaders(headers),
    orderingKey,
    idempotencyKey,
    id: id === undefined ? undefined : parseId(id),
    delayMs: delayMillis("delayMs", delayMs),
    deliverAtMs: epochMillis("deliverAt", deliverAt),
    ttlMs: millis("ttlMs", ttlMs),
    lane,
    priority,
    delayKey,
    maxDelayMs: millis("maxDelayMs", maxDelayMs),
    uniqueKey,
    parts: parts && { count: wholeNumber("the count of parts", parts.count), group: parts.group ?? "", requireSuccess: Boolean(parts.requireSuccess ?? true) },
    part: part && { queue: part.queue ?? "", delayKey: part.delayKey, index: wholeNumber("the index of a part", part.index), id: part.id ? parseId(part.id) : NOTHING },
  });
}

/** What an item takes in a frame, its tag and length included. */
export function itemSize(item: Item): number {
  return 1 + varintSize(item.bytes.length) + item.bytes.length;
}

/** The message of a PUBLISH, put together from encoded items. */
export function encodePublish(queue: string, contract: Uint8Array, items: readonly Item[], atomic: boolean, descriptors?: Uint8Array): Uint8Array {
  const rest = encode(PublishSchema, { queue, contract, atomic, descriptors });
  const size = items.reduce((sum, item) => sum + itemSize(item), rest.length);
  const bytes = new Uint8Array(size);
  bytes.set(rest);
  let at = rest.length;
  for (const item of items) {
    bytes[at] = ITEMS_FIELD_TAG;
    at = writeVarint(bytes, at + 1, item.bytes.length);
    bytes.set(item.bytes, at);
    at += item.bytes.length;
  }
  return bytes;
}

/** One result for each item. Read by hand: results come by the thousand. */
export function decodePublishAck(payload: Uint8Array): (Published | QwerqError)[] {
  return readPayload(payload, readPublishAck);
}

function readPublishAck(reader: BinaryReader): (Published | QwerqError)[] {
  const results: Result[] = [];
  let durability = 0;
  let contractUnknown = false;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag === 0x0a) {
      results.push(readResult(reader));
    } else if (tag === 0x10) {
      durability = reader.uint32();
    } else if (tag === 0x18) {
      contractUnknown = reader.bool();
    } else {
      reader.skip(tag & 7);
    }
  }
  const name = DURABILITIES[durability] ?? "unknown";
  return results.map(({ id, seq, schemaVersion, duplicate, replaced, late, error, deadLettered }) =>
    error !== undefined && !deadLettered
      ? error
      : { id: formatId(id), seq, schemaVersion, duplicate, replaced, contractUnknown, durability: name, deadLettered: error, ...late },
  );
}

interface Result {
  id: Uint8Array;
  seq: bigint | undefined;
  schemaVersion: number;
  duplicate: boolean;
  replaced: boolean;
  late?: { late: boolean };
  error: QwerqError | undefined;
  deadLettered: boolean;
}

function readResult(reader: BinaryReader): Result {
  const result: Result = { id: NOTHING, seq: undefined, schemaVersion: 0, duplicate: false, replaced: false, error: undefined, deadLettered: false };
  const end = reader.uint32() + reader.pos;
  let isResent = false;
  while (hasField(reader, end)) {
    const tag = reader.uint32();
    switch (tag) {
      case 0x0a:
        result.id = reader.bytes();
        break;
      case 0x10:
        result.seq = reader.uint64() as bigint;
        break;
      case 0x18:
        result.schemaVersion = reader.uint32();
        break;
      case 0x20:
        result.duplicate = reader.bool();
        break;
      case 0x2a:
        result.error = fromWire(fromWireBytes(ErrorSchema, reader.bytes()));
        break;
      case 0x30:
        result.deadLettered = reader.bool();
        break;
      case 0x38:
        result.replaced = reader.bool();
        break;
      case 0x40:
        result.late = { late: reader.bool() };
        break;
      case 0x48:
        isResent = reader.bool();
        break;
      default:
        reader.skip(tag & 7);
    }
  }
  // The caller has published a resent message once.
  result.duplicate &&= !isResent;
  return result;
}

function varintSize(value: number): number {
  let size = 1;
  for (let rest = value >>> 7; rest > 0; rest >>>= 7) {
    size += 1;
  }
  return size;
}

function writeVarint(bytes: Uint8Array, at: number, value: number): number {
  let [rest, position] = [value, at];
  while (rest > 127) {
    bytes[position] = (rest & 127) | 128;
    rest >>>= 7;
    position += 1;
  }
  bytes[position] = rest;
  return position + 1;
}
