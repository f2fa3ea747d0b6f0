// Messages as they arrive in MESSAGE and FETCHED, read by hand: they come by the thousand.

import type { BinaryReader } from "@bufbuild/protobuf/wire";

import { hasField, readPayload } from "./wire_codec.js";

/** The `Delivered` of docs/reference/protocol.md. Payload and ids are views into what was read. */
export interface Arrival {
  leaseId: Uint8Array;
  seq: bigint;
  attempt: number;
  skipped: bigint;
  leaseMs: number;
  id: Uint8Array;
  publishedAtMs: number;
  schemaVersion: number;
  headers: { name: string; value: string }[];
  orderingKey: string;
  lane?: string;
  priority?: number | undefined;
  delayKey?: string;
  payload: Uint8Array;
  lastAttempt?: boolean;
  warning?: string;
  follows?: bigint | undefined;
  unreadable?: boolean;
  /** Of its frame: the broker wants to hear when the program takes the message. */
  reportBegun?: boolean;
}

const NOTHING = new Uint8Array(0);
const NO_HEADERS: { name: string; value: string }[] = [];

// Field numbers times eight, plus the wire type: 0 for varints, 2 for what has a length.
const DELIVER_SUBSCRIPTION = 0x08;
const DELIVER_MESSAGES = 0x12;
const DELIVER_REPORT_BEGUN = 0x20;
const FETCHED_MESSAGES = 0x0a;

/** A MESSAGE: which subscription, and what. */
export function decodeDeliver(payload: Uint8Array): { subscription: number; messages: Arrival[] } {
  return readPayload(payload, readDeliver);
}

function readDeliver(reader: BinaryReader): { subscription: number; messages: Arrival[] } {
  const messages: Arrival[] = [];
  let subscription = 0;
  let reportBegun = false;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag === DELIVER_MESSAGES) {
      messages.push(readArrival(reader));
    } else if (tag === DELIVER_SUBSCRIPTION) {
      subscription = reader.uint32();
    } else if (tag === DELIVER_REPORT_BEGUN) {
      reportBegun = reader.bool();
    } else {
      reader.skip(tag & 7);
    }
  }
  if (reportBegun) {
    messages.forEach((message) => (message.reportBegun = true));
  }
  return { subscription, messages };
}

/** The messages of a FETCHED. */
export function decodeFetched(payload: Uint8Array): Arrival[] {
  return readPayload(payload, readFetched);
}

function readFetched(reader: BinaryReader): Arrival[] {
  const messages: Arrival[] = [];
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag === FETCHED_MESSAGES) {
      messages.push(readArrival(reader));
    } else {
      reader.skip(tag & 7);
    }
  }
  return messages;
}

function readArrival(reader: BinaryReader): Arrival {
  const arrival: Arrival = {
    leaseId: NOTHING,
    seq: 0n,
    attempt: 0,
    skipped: 0n,
    leaseMs: 0,
    id: NOTHING,
    publishedAtMs: 0,
    schemaVersion: 0,
    headers: NO_HEADERS,
    orderingKey: "",
    lane: "",
    priority: undefined,
    delayKey: "",
    payload: NOTHING,
  };
  const end = reader.uint32() + reader.pos;
  while (hasField(reader, end)) {
    const tag = reader.uint32();
    switch (tag) {
      case 0x0a:
        arrival.leaseId = reader.bytes();
        break;
      case 0x10:
        arrival.seq = reader.uint64() as bigint;
        break;
      case 0x18:
        arrival.attempt = reader.uint32();
        break;
      case 0x20:
        arrival.skipped = reader.uint64() as bigint;
        break;
      case 0x28:
        arrival.leaseMs = Number(reader.uint64());
        break;
      case 0x32:
        arrival.id = reader.bytes();
        break;
      case 0x38:
        arrival.publishedAtMs = Number(reader.uint64());
        break;
      case 0x40:
        arrival.schemaVersion = reader.uint32();
        break;
      case 0x4a:
        if (arrival.headers === NO_HEADERS) {
          arrival.headers = [];
        }
        arrival.headers.push(readHeader(reader));
        break;
      case 0x52:
        arrival.orderingKey = reader.string();
        break;
      case 0x5a:
        arrival.lane = reader.string();
        break;
      case 0x60:
        arrival.priority = reader.uint32();
        break;
      case 0x6a:
        arrival.delayKey = reader.string();
        break;
      case 0x7a:
        arrival.payload = reader.bytes();
        break;
      case 0x80:
        arrival.lastAttempt = reader.bool();
        break;
      case 0x8a:
        arrival.warning = reader.string();
        break;
      case 0x90:
        arrival.follows = reader.uint64() as bigint;
        break;
      case 0xa0:
        arrival.unreadable = reader.bool();
        break;
      default:
        reader.skip(tag & 7);
    }
  }
  return arrival;
}

function readHeader(reader: BinaryReader): { name: string; value: string } {
  const header = { name: "", value: "" };
  const end = reader.uint32() + reader.pos;
  while (hasField(reader, end)) {
    const tag = reader.uint32();
    if (tag === 0x0a) {
      header.name = reader.string();
    } else if (tag === 0x12) {
      header.value = reader.string();
    } else {
      reader.skip(tag & 7);
    }
  }
  return header;
}
