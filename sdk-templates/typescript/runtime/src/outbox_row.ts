// A message as a row of the outbox. The broker sees it only after the commit, so what every broker would refuse is refused here.

import { checkWellFormed, delayMillis, epochMillis, millis } from "./encode.js";
import { RefusedError, invalid } from "./errors.js";
import { checkFlowOptions } from "./flow_control.js";
import { formatId, parseId } from "./message_id.js";
import { type PublishOptions, wireHeaders } from "./publish.js";

/** The options of a publish. `delayMs`, `maxDelayMs` and `ttlMs` count from the relay's publish. */
export type OutboxOptions = Omit<PublishOptions, "signal" | "parts" | "part">;

const KEY_BYTES_MAX = 1024;
/** The maximum number of headers in a message or a call. */
export const HEADERS_MAX = 64;
/** The maximum size of their names and values together, in UTF-8. */
export const HEADER_BYTES_MAX: number = 32 * 1024;
/** These mark a redriven copy. They are dropped, so that a handler can forward all headers. */
const REDRIVE_MARKS = ["qwerq-redrive-group", "qwerq-redrive-offset"];
const MESSAGE_BYTES_MAX = 16 * 1024 * 1024 - 64 * 1024;

/** So many arguments fit into one call. */
const CHUNK_BYTES = 8192;

/** One element of the statement's parameter, and the id of its message. */
export function rowOf(queue: string, contract: string, payload: Uint8Array, given: OutboxOptions): { row: object; id: string } {
  if (payload.length > MESSAGE_BYTES_MAX) {
    const text = `the message has ${payload.length} bytes, and no queue takes more than ${MESSAGE_BYTES_MAX}; publish a reference to the data`;
    throw new RefusedError("message-too-large", text, { number: 1008 });
  }
  const options = optionsOf(given);
  const id = given.id === undefined ? crypto.getRandomValues(new Uint8Array(16)) : parseId(given.id);
  const digits = Array.from(id, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return { row: { queue, contract: contract || undefined, id: digits, payload: base64(payload), options }, id: formatId(id) };
}

function optionsOf(given: OutboxOptions): object {
  const { headers, orderingKey, idempotencyKey, lane, priority, delayKey, uniqueKey, delayMs, maxDelayMs, deliverAt, ttlMs, id: _id, ...rest } = given;
  // A new option of a publish does not compile here until the outbox stores it.
  for (const [name, value] of Object.entries(rest satisfies Record<string, never>)) {
    if (value !== undefined) {
      throw invalid(`an outbox does not take the option ${name}; leave it out`);
    }
  }
  checkFlowOptions(given);
  const options = {
    headers: headersOf(headers),
    ordering_key: key("ordering key", orderingKey),
    idempotency_key: key("idempotency key", idempotencyKey),
    lane: key("lane", lane),
    priority,
    delay_key: key("delay key", delayKey),
    unique_key: key("unique key", uniqueKey),
    delay_ms: whole(delayMillis("delayMs", delayMs)),
    max_delay_ms: whole(millis("maxDelayMs", maxDelayMs)),
    deliver_at_ms: whole(epochMillis("deliverAt", deliverAt)),
    ttl_ms: whole(millis("ttlMs", ttlMs)),
  };
  if (options.delay_ms !== undefined && options.deliver_at_ms !== undefined) {
    throw invalid("the message has delayMs and deliverAt; give one of them");
  }
  if (options.max_delay_ms !== undefined && options.delay_key === undefined) {
    throw invalid("maxDelayMs limits how long replacements put a message off; give a delayKey too");
  }
  if (options.unique_key !== undefined && options.delay_key) {
    throw invalid("the message has a uniqueKey and a delayKey; give one of them");
  }
  return options;
}

function headersOf(headers: OutboxOptions["headers"]): Record<string, string> | undefined {
  const all = wireHeaders(headers).filter(({ name }) => !REDRIVE_MARKS.includes(name));
  const wrong = (text: string): RefusedError => new RefusedError("invalid-header", text, { number: 1011 });
  if (all.length > HEADERS_MAX) {
    throw wrong(`the message has ${all.length} headers; use at most ${HEADERS_MAX}`);
  }
  let bytes = 0;
  for (const { name, value } of all) {
    bytes += bytesOf("name of a header", name) + bytesOf("value of a header", value);
    if (name === "" || name.startsWith("qwerq-")) {
      throw wrong("the name of a header is empty or starts with `qwerq-`, which is the broker's; choose another one");
    }
  }
  if (bytes > HEADER_BYTES_MAX) {
    throw wrong(`the headers have ${bytes} bytes; use at most ${HEADER_BYTES_MAX}`);
  }
  return all.length === 0 ? undefined : Object.fromEntries(all.map(({ name, value }) => [name, value]));
}

/** An empty key is none. */
function key(what: string, text: string | undefined): string | undefined {
  const bytes = bytesOf(what, text ?? "");
  if (bytes > KEY_BYTES_MAX) {
    throw invalid(`the ${what} has ${bytes} bytes; use at most ${KEY_BYTES_MAX}`);
  }
  return text || undefined;
}

/** The length of a text in UTF-8. It refuses what PostgreSQL would refuse, because that would end the transaction. */
function bytesOf(what: string, text: string): number {
  if (typeof text !== "string") {
    throw invalid(`the ${what} is a ${typeof text}; use a string`);
  }
  checkWellFormed(text, `the ${what}`);
  if (text.includes("\0")) {
    throw invalid(`the ${what} has the character U+0000, which PostgreSQL cannot store; remove it`);
  }
  return new TextEncoder().encode(text).length;
}

function whole(ms: bigint | undefined): number | undefined {
  return ms === undefined ? undefined : Number(ms);
}

function base64(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
    text += String.fromCharCode(...bytes.subarray(at, at + CHUNK_BYTES));
  }
  return btoa(text);
}
