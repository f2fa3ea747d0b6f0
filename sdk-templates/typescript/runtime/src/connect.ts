// From an address to a session's makings: dials, says HELLO, hears HELLO_ACK. Goes where nodes say that the leader is.

import { encode } from "./encode.js";
import { ConnectError, FaultError, ProtocolError, QwerqError, UnavailableError, fromWire } from "./errors.js";
import { FRAME_BYTES_BEFORE_HELLO, type Frame, FrameDecoder, encodeFrame } from "./frame.js";
import * as Opcode from "./opcode.js";
import { onAbort } from "./abort.js";
import { Route, leaderAddress, shown } from "./addresses.js";
import type { Agreed } from "./exchange.js";
import { TIMER_MS_MAX } from "./shutdown.js";
import type { Dial, Transport, TransportEvents } from "./transport.js";
import { fromWireBytes } from "./wire_codec.js";
import { ErrorSchema, HelloAckSchema, HelloSchema } from "./wire_pb.js";

/** The only version that this client speaks. */
export const PROTOCOL_VERSION = 3;

/** HELLO also offers this version, so that an older broker replies with its own version. */
const PROTOCOL_VERSION_FIRST = 1;

/** The heartbeat of an in-memory broker. Its connection cannot fail, and must not time out when a test moves the clock. */
export const NO_HEARTBEAT = 0xffff_ffff;

/** What a broker means that does not say its heartbeat. */
const HEARTBEAT_DEFAULT_MS = 10_000;

/** What a broker means that does not say its frame limit. */
const FRAME_BYTES_DEFAULT = 16 * 1024 * 1024;

/** How long to wait when a node that knows no leader does not say. */
const ELECTION_PAUSE_MS = 250;

/** How long a node may take to answer before others are asked: one that is paused takes connections and says nothing. */
const SOON_MS = 1_000;

/** The error codes of a broker that is not ready to serve any client. */
const NOT_READY: readonly string[] = ["starting", "draining", "not-leader"];

/** What this client would like of the broker: to know whether it is a node of a cluster. */
const CLUSTER = "cluster";

/** What one attempt needs to know. */
export interface HelloOptions {
  readonly token: string;
  readonly clientName: string;
  readonly clientVersion: string;
  readonly application: string;
  /** The version of this library. */
  readonly runtimeVersion: string;
  /** Whether the client has never been connected. Only then is an older broker final: a cluster in a rolling upgrade may change its leader again. */
  readonly isFirst?: boolean;
  readonly connectTimeoutMs: number;
  /** How often this side says something at least; never less often than the broker wants. */
  readonly heartbeatMs: number | undefined;
  readonly dial: Dial;
}

/** A connection that has been agreed on. Its events go to whatever `attach` names. */
export interface Link {
  readonly address: string;
  readonly transport: Transport;
  readonly decoder: FrameDecoder;
  readonly agreed: Agreed;
  attach(events: TransportEvents): void;
}

/** Why a round through the addresses of a cluster gave no connection: nobody who leads was found, so another round makes sense. */
export class Electing extends ConnectError {
  /** How long to wait before that. */
  readonly pauseMs: number;

  constructor(tried: readonly string[], cause: unknown, pauseMs: number) {
    super(tried, cause);
    this.pauseMs = pauseMs;
  }
}

/** A round in which a broker was ready, but turned the client away. */
export class TurnedAway extends ConnectError {}

/**
 * Whether an attempt reached a broker that is ready, but failed in TLS or in the handshake. A connection that is just closed does not count,
 * because proxies do that while a broker is down.
 */
export function isRefusal(error: unknown): boolean {
  if (error instanceof QwerqError) {
    return !NOT_READY.includes(error.code);
  }
  const { code, cause } = (error ?? {}) as { code?: unknown; cause?: { code?: unknown } };
  return /CERT|TLS|SSL|SIGNATURE/.test(String(code ?? cause?.code));
}

/**
 * Tries the leader, if one is known, and then every address once, and goes where nodes say that the leader is. A broker that answers and
 * says no is believed. One of several that does not answer soon gets more time only after the others have been asked.
 */
export async function connectAny(
  leader: string | undefined,
  addresses: readonly string[],
  options: HelloOptions,
  signal: AbortSignal,
  limitMs: number = addresses.length > 1 ? SOON_MS : options.connectTimeoutMs,
): Promise<Link> {
  const route = new Route(leader, addresses);
  const tried: string[] = [];
  let last: unknown;
  let pauseMs: number | undefined;
  let isSlow = false;
  let isRefused = false;
  for (let address = route.next(); address !== undefined; address = route.next()) {
    signal.throwIfAborted();
    try {
      return await connectOne(address, options, signal, limitMs);
    } catch (error) {
      signal.throwIfAborted();
      isSlow ||= error instanceof Silence;
      isRefused ||= isRefusal(error);
      // A broker that is going down is as good as one that is not there.
      const isTransient = error instanceof UnavailableError || error instanceof FaultError || (error instanceof OlderBroker && !options.isFirst);
      if (error instanceof QwerqError && !isTransient) {
        throw error;
      }
      if (error instanceof QwerqError && error.code === "not-leader") {
        pauseMs = Math.max(pauseMs ?? 0, error.retryAfterMs ?? ELECTION_PAUSE_MS);
        const named = leaderAddress(address, error.details);
        if (named !== undefined) {
          route.redirect(named);
        }
      }
      last = error;
      tried.push(`${shown(address)}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  if (isSlow && limitMs < options.connectTimeoutMs) {
    return connectAny(undefined, addresses, options, signal, pauseMs === undefined ? options.connectTimeoutMs : limitMs * 2);
  }
  if (pauseMs !== undefined) {
    throw new Electing(tried, last, pauseMs);
  }
  throw isRefused ? new TurnedAway(tried, last) : new ConnectError(tried, last);
}

/** The broker speaks an older protocol. */
class OlderBroker extends ProtocolError {}

/** Nobody answered in time. */
class Silence extends Error {}

/** Says HELLO at one address, and waits so long for the answer, but no longer than the options say. */
export async function connectOne(address: string, options: HelloOptions, signal: AbortSignal, limitMs: number = SOON_MS): Promise<Link> {
  const attempt = new AbortController();
  const forget = onAbort(signal, () => attempt.abort(signal.reason));
  const ms = Math.min(limitMs, options.connectTimeoutMs, TIMER_MS_MAX);
  const timer = setTimeout(() => attempt.abort(new Silence(`no answer within ${ms} ms`)), ms);
  try {
    return await sayHello(address, options, attempt.signal);
  } finally {
    clearTimeout(timer);
    forget();
  }
}

async function sayHello(address: string, options: HelloOptions, signal: AbortSignal): Promise<Link> {
  const decoder = new FrameDecoder(FRAME_BYTES_BEFORE_HELLO);
  let attached: TransportEvents | undefined;
  let missed: { why: unknown } | undefined;
  let heard: (frame: Frame) => void = () => {};
  let failed: (error: unknown) => void = () => {};
  const answer = new Promise<Frame>((resolve, reject) => {
    heard = resolve;
    failed = reject;
  });
  answer.catch(() => {});
  let answered = false;
  const events: TransportEvents = {
    received(bytes) {
      if (attached !== undefined) {
        attached.received(bytes);
        return;
      }
      decoder.push(bytes);
      if (!answered) {
        try {
          const frame = decoder.next();
          answered = frame !== undefined;
          if (frame !== undefined) {
            heard(frame);
          }
        } catch (error) {
          const isHttp = new TextDecoder().decode(bytes).startsWith("HTTP/");
          failed(notABroker(isHttp ? "this is an HTTP port; use the broker port" : error));
        }
      }
    },
    drained: () => attached?.drained(),
    ended(why) {
      missed = { why };
      failed(why);
      attached?.ended(why);
    },
  };
  const transport = await options.dial(address, events, signal);
  const forget = onAbort(signal, () => failed(signal.reason));
  try {
    const hello = encode(HelloSchema, {
      minProtocol: PROTOCOL_VERSION_FIRST,
      maxProtocol: PROTOCOL_VERSION,
      clientName: options.clientName,
      clientVersion: options.clientVersion,
      application: options.application,
      token: options.token,
      features: [CLUSTER],
      clientLanguage: "typescript",
    });
    transport.write(encodeFrame(Opcode.Hello, undefined, hello));
    const agreed = agree(await answer, options);
    return {
      address,
      transport,
      decoder,
      agreed,
      attach(to) {
        attached = to;
        if (missed !== undefined) {
          to.ended(missed.why);
        }
      },
    };
  } catch (error) {
    transport.destroy();
    throw error;
  } finally {
    forget();
  }
}

function agree(frame: Frame, { heartbeatMs: wantedHeartbeatMs, runtimeVersion }: HelloOptions): Agreed {
  if (frame.opcode === Opcode.Error) {
    throw fromWire(fromWireBytes(ErrorSchema, frame.payload));
  }
  if (frame.opcode !== Opcode.HelloAck) {
    throw notABroker(`opcode ${frame.opcode} instead of HELLO_ACK`);
  }
  const ack = fromWireBytes(HelloAckSchema, frame.payload);
  if (ack.protocol < PROTOCOL_VERSION) {
    const text = `the broker is version ${ack.brokerVersion}, but this client is version ${runtimeVersion}; upgrade the broker first`;
    throw new OlderBroker("version-unsupported", text, { number: 3006 });
  }
  if (ack.protocol !== PROTOCOL_VERSION) {
    throw new ProtocolError("version-unsupported", `the broker chose protocol ${ack.protocol}, this client speaks ${PROTOCOL_VERSION}`);
  }
  const heartbeatMs = ack.heartbeatMs === NO_HEARTBEAT ? Infinity : ack.heartbeatMs || HEARTBEAT_DEFAULT_MS;
  return {
    maxFrameBytes: ack.maxFrameBytes === 0 ? FRAME_BYTES_DEFAULT : ack.maxFrameBytes,
    windowRequests: ack.publishWindowRequests === 0 ? Infinity : ack.publishWindowRequests,
    windowBytes: ack.publishWindowBytes === 0 ? Infinity : ack.publishWindowBytes,
    heartbeatMs: heartbeatMs === Infinity ? Infinity : Math.min(wantedHeartbeatMs ?? heartbeatMs, heartbeatMs),
    silenceMs: heartbeatMs * 2,
    session: ack.session,
    brokerVersion: ack.brokerVersion,
    cluster: ack.features.includes(CLUSTER),
  };
}

function notABroker(what: unknown): ProtocolError {
  const text = what instanceof Error ? what.message : String(what);
  return new ProtocolError("malformed-frame", `what answered is not a QWER-Q broker: ${text}`, { cause: what });
}
