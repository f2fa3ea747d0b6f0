// The frames of one connection: those that wait for the next write, those that wait for an answer, and what is tried again after a pause.
// Knows nothing of their meaning. `session` and its parts share one.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import { ProtocolError, type QwerqError, RefusedError } from "./errors.js";
import { type Frame, encodeFrame } from "./frame.js";
import type { Note } from "./lease.js";
import type { Batch, Batcher } from "./publish_batch.js";
import type { Receiver, Request } from "./request.js";
import type { Transport } from "./transport.js";
import { fromWireBytes } from "./wire_codec.js";

/** Bytes that may wait for the transport before publishes are left in their batchers. */
const OUT_BYTES_MAX = 1024 * 1024;

/** How often a publish or request is sent again after `overloaded` before the caller gets to know. */
export const OVERLOADED_RETRIES_MAX = 10;

/** How long to wait after `overloaded` when the broker does not say. */
export const OVERLOADED_PAUSE_MS = 50;

const REQUEST_ID_MAX = 0xffff_ffff;

/** What HELLO_ACK settled. */
export interface Agreed {
  readonly maxFrameBytes: number;
  /** PUBLISH frames that may be unanswered, and their bytes. */
  readonly windowRequests: number;
  readonly windowBytes: number;
  /** After so long without a word this side sends a heartbeat. */
  readonly heartbeatMs: number;
  /** After so long without a word from the broker it counts as dead. */
  readonly silenceMs: number;
  readonly session: string;
  readonly brokerVersion: string;
  /** The broker is a node of a cluster, so that another one may take over. */
  readonly cluster: boolean;
}

/** What a frame has asked for. */
export type What =
  | { kind: "publish"; batcher: Batcher; batch: Batch }
  | { kind: "request"; request: Request }
  | { kind: "cancelled" }
  | { kind: "consume"; receiver: Receiver }
  | { kind: "unsubscribe"; receiver: Receiver; done: (error?: QwerqError) => void }
  | { kind: "note"; note: Note };

export const FORGOTTEN: What = { kind: "cancelled" };

/** A correlated frame without an answer; `end` is where it ends in the stream of bytes. */
interface Sent {
  readonly end: number;
  what: What;
}

/** The frames of one connection. */
export class Exchange {
  readonly agreed: Agreed;
  /** Says that there is work for the session. */
  readonly wake: () => void;
  readonly sent: Map<number, Sent> = new Map();
  /** The transport takes nothing until it has drained. */
  isBlocked = false;
  /** Something was settled or answered since the last confirmation. */
  unconfirmed = false;
  isOver = false;
  readonly #transport: Transport;
  #later: { readonly at: number; act(): void }[] = [];
  #out: Uint8Array[] = [];
  #outBytes = 0;
  #queued = 0;
  #written = 0;
  #lastId = 0;

  constructor(transport: Transport, agreed: Agreed, wake: () => void) {
    this.#transport = transport;
    this.agreed = agreed;
    this.wake = wake;
  }

  /** Whether frames wait for the next write. */
  get hasFrames(): boolean {
    return this.#outBytes > 0;
  }

  /** Requests and publishes stay where they can be cancelled. */
  get isFull(): boolean {
    return this.isBlocked || this.#outBytes >= OUT_BYTES_MAX;
  }

  /** When the next pause ends; `Infinity` without one. */
  get dueAt(): number {
    return this.#later.reduce((due, { at }) => Math.min(due, at), Infinity);
  }

  /** Whether a frame has room for the message. */
  fits(payload: Uint8Array): boolean {
    return payload.length + 4 <= this.agreed.maxFrameBytes;
  }

  /** Whether the transport has got the frame. */
  wasWritten({ end }: Sent): boolean {
    return end <= this.#written;
  }

  send(opcode: number, payload: Uint8Array, what: What): number {
    const id = this.nextId();
    this.put(encodeFrame(opcode, id, payload));
    this.sent.set(id, { end: this.#queued, what });
    return id;
  }

  nextId(): number {
    do {
      this.#lastId = this.#lastId >= REQUEST_ID_MAX ? 1 : this.#lastId + 1;
    } while (this.sent.has(this.#lastId));
    return this.#lastId;
  }

  put(frame: Uint8Array): void {
    this.#out.push(frame);
    this.#outBytes += frame.length;
    this.#queued += frame.length;
  }

  /** Writes what waits. */
  flush(): void {
    const [only, ...others] = this.#out;
    const bytes = only !== undefined && others.length === 0 ? only : joined(this.#out, this.#outBytes);
    this.#written += this.#outBytes;
    this.#out = [];
    this.#outBytes = 0;
    this.isBlocked = !this.#transport.write(bytes);
  }

  /** The answer has come. */
  forget(id: number): What | undefined {
    const sent = this.sent.get(id);
    const what = sent?.what;
    this.sent.delete(id);
    if (sent !== undefined) {
      // V8 keeps the tables that a Map has outgrown for long, and with them whatever their entries refer to.
      sent.what = FORGOTTEN;
    }
    return what;
  }

  /** Does something after a pause, unless the connection is gone by then: then it is done at once, for the next one. */
  after(ms: number, act: () => void): void {
    this.#later.push({ at: performance.now() + ms, act });
    this.wake();
  }

  /** Does what has waited long enough. */
  doDue(now: number): void {
    if (this.#later.some(({ at }) => at <= now)) {
      const due = this.#later.filter(({ at }) => at <= now);
      this.#later = this.#later.filter(({ at }) => at > now);
      due.forEach(({ act }) => act());
    }
  }
}

/** The error for a message that no frame has room for. */
export function tooLarge(bytes: number): QwerqError {
  const message = `a frame of ${bytes} bytes is over the limit; send less at once`;
  return new RefusedError("message-too-large", message, { number: 1008 });
}

/** Concatenates parts whose lengths add up to `size`. */
export function joined(parts: readonly Uint8Array[], size: number): Uint8Array {
  const bytes = new Uint8Array(size);
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

/** Ends the connection if the answer is of another kind. */
export function expect(frame: Frame, opcode: number): void {
  if (frame.opcode !== opcode) {
    throw new ProtocolError("malformed-message", `the broker answered with opcode ${frame.opcode} instead of ${opcode}`);
  }
}

/** The message of a frame. */
export function decode<D extends DescMessage>(schema: D, frame: Frame): MessageShape<D> {
  try {
    return fromWireBytes(schema, frame.payload);
  } catch (cause) {
    throw new ProtocolError("malformed-message", `a frame with opcode ${frame.opcode} does not decode`, { cause });
  }
}
