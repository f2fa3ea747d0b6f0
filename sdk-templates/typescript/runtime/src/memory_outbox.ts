// Reads the rows of an outbox's insert, for the test broker's transactions.

import { type JsonObject, fromJson } from "@bufbuild/protobuf";

import { type PublishItem, PublishItemSchema } from "./wire_pb.js";

interface Row {
  readonly queue: string;
  readonly id: string;
  readonly payload: string;
  readonly options: JsonObject & { readonly headers?: Record<string, string> };
}

/** A message as the relay would publish it. */
export interface Relayed {
  readonly queue: string;
  readonly item: PublishItem;
}

/** Converts the parameter of an outbox's insert to messages. */
export function relayed(parameter: string): Relayed[] {
  return (JSON.parse(parameter) as Row[]).map(({ queue, id, payload, options }) => {
    // The stored options have the names of the wire fields.
    const headers = Object.entries(options.headers ?? {}).map(([name, value]) => ({ name, value }));
    const item = fromJson(PublishItemSchema, { ...options, headers, payload });
    item.id = Uint8Array.from(id.match(/../g) ?? [], (byte) => parseInt(byte, 16));
    return { queue, item };
  });
}
