// Creates a queue at run time with the options, contract and groups of a declared queue.

import type { Client } from "./client.js";
import * as Opcode from "./opcode.js";
import { DoneSchema, QueueCopySchema } from "./wire_management_pb.js";

/** Creates queue `name` like queue `declared`. See `Queue.createNamed`. */
export async function createNamed(
  client: Client,
  declared: string,
  name: string,
  groups = true,
): Promise<void> {
  const request = { name, origin: declared, withGroups: groups };
  await client.request(Opcode.QueueCopy, QueueCopySchema, request, Opcode.Done, DoneSchema, true);
}
