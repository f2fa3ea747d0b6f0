// A queue's outbox in PostgreSQL: a publish inserts a row in the program's transaction, and `qwer-q outbox relay` sends it after the commit.
// Knows no connection to a broker. The row is made in `outbox_row`, and the drivers are in `transaction`.

import type { DescMessage } from "@bufbuild/protobuf";

import { QwerqError } from "./errors.js";
import { encoder } from "./message_encoder.js";
import type { MessageInput } from "./message_input.js";
import { insertRows } from "./outbox_insert.js";
import { type OutboxOptions, rowOf } from "./outbox_row.js";
import { atIndex, withPlaces } from "./publisher.js";
import { type Transaction, driverOf } from "./transaction.js";

/** A message of a batch: by itself, or together with its options, which come before those of the batch. */
export type OutboxItem<D extends DescMessage> = MessageInput<D> | readonly [message: MessageInput<D>, options: OutboxOptions];

/** The outbox of a queue whose messages are of the type that `D` describes. */
export interface QueueOutbox<D extends DescMessage> {
  /** Checks a message, inserts it in the transaction, and resolves with its id. The relay publishes it after the commit. */
  publish(transaction: Transaction, message: MessageInput<D>, options?: OutboxOptions): Promise<string>;
  /**
   * Inserts many with one statement, or none if one is refused. With an `idempotencyKey` for all, the first message has it as it is, and the
   * others add their place.
   */
  publishAll(transaction: Transaction, messages: Iterable<OutboxItem<D>>, options?: OutboxOptions): Promise<string[]>;
}

/** What generated code makes the members of `outbox` of. An empty fingerprint lets the broker's active version judge. */
export function makeOutbox<D extends DescMessage>(schema: D, queue: string, fingerprint: string, _types?: { strict?: boolean }): QueueOutbox<D> {
  const encode = encoder(schema);
  const publishAll: QueueOutbox<D>["publishAll"] = async (transaction, messages, shared = {}) => {
    const driver = driverOf(transaction);
    // A generator may reuse its message, so each is encoded before the next is read.
    const items = withPlaces(messages, shared);
    const rows = Array.from(items, (item, index) => {
      if (item instanceof QwerqError) {
        throw item;
      }
      // A message is never an array.
      const [message, own] = (Array.isArray(item.message) ? item.message : [item.message, {}]) as readonly [MessageInput<D>, OutboxOptions];
      let payload: Uint8Array;
      try {
        payload = encode(message);
      } catch (error) {
        throw atIndex(error, index, index + 1 + [...items].length);
      }
      return rowOf(queue, fingerprint, payload, { ...item.options, ...own });
    });
    if (rows.length > 0) {
      await insertRows(driver, JSON.stringify(rows.map(({ row }) => row)), rows.length);
    }
    return rows.map(({ id }) => id);
  };
  return {
    publishAll,
    publish: async (transaction, message, options = {}) => (await publishAll(transaction, [[message, options]])).join(),
  };
}
