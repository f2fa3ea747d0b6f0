// A request on its way, and what is left for connections to do: requests, publishes, open subscriptions and responders. It outlives them.

import type { Arrival } from "./delivery_decoder.js";
import type { Fields } from "./encode.js";
import type { QwerqError } from "./errors.js";
import type { Batcher } from "./publish_batch.js";
import type { KeepAlive } from "./keep_alive.js";
import type { Leases } from "./lease.js";
import type { Log } from "./log.js";
import type { RecentSettlements } from "./recent_settlements.js";
import type { RetryKeys } from "./retry_key.js";
import type { Running } from "./shutdown.js";
import type { Survivors } from "./survivors.js";
import type { Call, CallResponseSchema, ConsumeAck } from "./wire_pb.js";

/** A contract's fingerprint. That of a typed handle also has the encoded descriptors of its types. */
export type Fingerprint = Uint8Array & { readonly descriptors?: Uint8Array };

/** A correlated frame and who waits for its reply. */
export interface Request {
  readonly opcode: number;
  readonly payload: Uint8Array;
  /** Encodes the payload again when it is sent, for a call whose timeout runs while it waits for a connection. */
  readonly refresh?: (() => Uint8Array) | undefined;
  /** Whether it has waited for a connection, or was turned away, so that it needs `refresh`. */
  hasWaited?: boolean;
  /** The opcode that answers it. */
  readonly expect: number;
  /** Twice is like once, so that it may be sent again after a lost connection. */
  readonly safe: boolean | undefined;
  /** It may wait for somebody other than the broker. */
  readonly mayWait: boolean | undefined;
  /** How often the broker has answered `overloaded`. */
  refused: number;
  /** Nobody waits for it any more. */
  cancelled?: boolean;
  /** The id under which the present connection has it. */
  id?: number;
  resolve(reply: Reply): void;
  reject(error: unknown): void;
}

/** The payload that answered, and the client's leases. */
export interface Reply {
  readonly payload: Uint8Array;
  readonly leases: Leases;
}

/** A subscription or a responder as the connection sees it. */
export interface Receiver {
  readonly number: number;
  readonly queue: string;
  /** The message of its CONSUME; a reader that keeps its own position goes on there. */
  consume(): Uint8Array;
  /** The broker has agreed, for the first time or again. */
  opened(ack: ConsumeAck): void;
  /** Whether the broker has ever agreed; the session keeps it. */
  wasOpen: boolean;
  /** Messages have arrived. */
  delivered(messages: readonly Arrival[], leases: Leases): void;
  /** A call has arrived. */
  called(call: Call, answer: (response: Answer) => void): void;
  /** The connection is gone, and with it the leases of waiting messages. */
  lost(): void;
  /** Some messages that nobody had taken have gone back to the broker, or no longer wait for a survivor. */
  prune?(): void;
  /** It is over: with an error, or because it was closed. */
  ended(error: QwerqError | undefined): void;
  /** The client closes: nothing more is taken. */
  stop(): void;
}

/** What a CALL_RESPONSE says. */
export type Answer = Fields<typeof CallResponseSchema>;

/** What waits for a connection. */
export interface Work {
  /** In their order; one that nobody waits for leaves at once. */
  requests: Set<Request>;
  batchers: Batcher[];
  readonly receivers: Map<number, Receiver>;
  readonly leases: Leases;
  readonly settlements: RecentSettlements;
  readonly survivors: Survivors;
  /** What `close` waits for. */
  readonly running: Running;
  /** The calls that are being answered; each is aborted when its answer can reach nobody any more. */
  readonly calls: Set<AbortController>;
  /** The client is closing, and nothing runs any more: nothing new comes. */
  closing: boolean;
  /** Keys for publishes without one, where they may have to be retried. */
  readonly retryKeys: RetryKeys;
  readonly log: Log;
  readonly keepAlive: KeepAlive;
}
