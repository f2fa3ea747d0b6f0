// How frames reach the broker: TCP, or WebSocket where there is no TCP. Everything above sees whole frames out and bytes in.

import { dialTcp } from "./tcp.js";
import { dialWebSocket } from "./websocket.js";

/** An open way to the broker. */
export interface Transport {
  /** Sends whole frames. `false`: the way is full; wait for `drained`. */
  write(frames: Uint8Array): boolean;
  /** Sends what was written and closes. */
  close(): void;
  /** Closes at once. */
  destroy(): void;
  /** From now on it does not keep the process alive. */
  unref?(): void;
  /** @internal Set only by a test broker. */
  readonly testLink?: TestLink;
}

/** What a client and a test broker tell each other, beyond the protocol. */
export interface TestLink {
  /** Whether a drain is in progress. */
  isDraining(): boolean;
  /** Reports what a handler threw for a message, and the reason that the broker will receive. */
  failed(id: string, reason: string, thrown: unknown): void;
}

/** What a transport tells its user. Nothing comes after `ended`. */
export interface TransportEvents {
  received(bytes: Uint8Array): void;
  drained(): void;
  /** The way is closed, from either side. */
  ended(why: unknown): void;
}

/** Opens a transport to an address. The signal ends the attempt. */
export type Dial = (address: string, events: TransportEvents, signal: AbortSignal) => Promise<Transport>;

/** WebSocket for `ws:` and `wss:` addresses, TCP for all others. */
export const dial: Dial = async (address, events, signal) => (/^wss?:/.test(address) ? dialWebSocket : dialTcp)(address, events, signal);
