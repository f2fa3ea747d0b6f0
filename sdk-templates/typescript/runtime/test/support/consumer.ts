// What a scripted broker says to a consumer.

import * as Opcode from "../../src/opcode.js";
import { DeliverSchema } from "../../src/wire_broker_pb.js";
import { type Consume, ConsumeAckSchema, ConsumeSchema } from "../../src/wire_pb.js";
import type { Peer } from "./broker.js";
import { leaseId } from "./scene.js";

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Agrees to the next CONSUME. */
export async function agree(peer: Peer, group = "default"): Promise<Consume> {
  const { id, message } = await peer.expect(Opcode.Consume, ConsumeSchema);
  peer.send(Opcode.ConsumeAck, ConsumeAckSchema, { subscription: message.subscription, group, visibilityTimeoutMs: 30_000n }, id);
  return message;
}

/** Delivers messages with leases; their payloads are their numbers. */
export function deliver(peer: Peer, subscription: number, numbers: readonly number[], leaseMs = 30_000): void {
  const messages = numbers.map((number) => ({
    leaseId: leaseId(number),
    seq: BigInt(number),
    attempt: 1,
    leaseMs: BigInt(leaseMs),
    id: new Uint8Array(16),
    payload: bytes(String(number)),
  }));
  peer.send(Opcode.Message, DeliverSchema, { subscription, messages });
}

/** The numbers of leases. */
export const numbersOf = (leases: readonly Uint8Array[]): number[] => leases.map((lease) => lease[23] ?? -1);
