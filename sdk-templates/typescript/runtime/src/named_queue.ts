// Creates a queue at run time with the options and the contract of a declared queue.

import type { Admin } from "./admin.js";
import type { Client } from "./client.js";
import type { Fields } from "./encode.js";
import { RefusedError, ignoreCode } from "./errors.js";
import * as Opcode from "./opcode.js";
import {
  QueueCreateSchema,
  type QueueInfo,
  QueueInfoSchema,
  QueueNameSchema,
} from "./wire_management_pb.js";
import type { SchemaVersion } from "./wire_pb.js";

/** Creates queue `name` like queue `declared`. See `Queue.createNamed`. */
export async function createNamed(client: Client, declared: string, name: string): Promise<void> {
  const { options } = await client.request(
    Opcode.QueueInfo,
    QueueNameSchema,
    { name: declared },
    Opcode.QueueInfoResponse,
    QueueInfoSchema,
    true,
  );
  // Groups are not copied, so consumers must be able to create theirs.
  const copy = { name, options: { ...options, groups: "auto" } };
  const created = await create(client, copy).catch(ignoreCode("queue-exists"));
  if (created === undefined) {
    // An existing queue keeps its options, but this fails if it has the wrong mode.
    await create(client, { name, options: { mode: options?.mode } });
  }
  // The copy of a queue without a contract has none either.
  await copyContract(client.admin, declared, name).catch(ignoreCode("schema-not-found"));
}

function create(client: Client, request: Fields<typeof QueueCreateSchema>): Promise<QueueInfo> {
  return client.request(
    Opcode.QueueCreate,
    QueueCreateSchema,
    request,
    Opcode.QueueInfoResponse,
    QueueInfoSchema,
    true,
  );
}

/**
 * A queue without a contract also gets the earlier versions, so that it recognizes programs that
 * were generated from them. That history may contain approved breaks, so it is forced.
 */
async function copyContract(admin: Admin, declared: string, name: string): Promise<void> {
  const isNew = (await admin.listSchemas({ queue: name })).length === 0;
  const history = isNew ? await admin.listSchemas({ queue: declared, allVersions: true }) : [];
  for (const { version } of history.filter(({ active, retired }) => !active && !retired)) {
    try {
      await copyVersion(admin, declared, version, name, true);
    } catch (error) {
      // An earlier version may lack a field that the current options need.
      if (!(error instanceof RefusedError)) {
        throw error;
      }
    }
  }
  await copyVersion(admin, declared, 0, name, isNew);
}

/** Registers one version of `declared` for `queue`. Version 0 is the active one. */
async function copyVersion(
  admin: Admin,
  declared: string,
  number: number,
  queue: string,
  force: boolean,
): Promise<void> {
  const { version, descriptorSet, sources } = await admin.schema(declared, number);
  const { messageType, replyType, resultType } = version as SchemaVersion;
  const types = { messageType, replyType, resultType };
  await admin.registerSchema({ queue, descriptorSet, sources, force, ...types });
}
