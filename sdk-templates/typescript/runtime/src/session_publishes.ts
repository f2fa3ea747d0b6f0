// The publishes of one connection: turns waiting batches into frames as the broker's window allows, and puts back what may go out again.

import { DisconnectedError, ProtocolError, type QwerqError } from "./errors.js";
import { type Exchange, OVERLOADED_PAUSE_MS, OVERLOADED_RETRIES_MAX, tooLarge } from "./exchange.js";
import { warnOfContract } from "./log.js";
import * as Opcode from "./opcode.js";
import { type Item, decodePublishAck, encodePublish } from "./publish.js";
import { BATCH_BYTES_MAX, type Batch, type Batcher, batchOf, inTime, keep, refusedOnce, resolveAll } from "./publish_batch.js";
import type { Work } from "./request.js";

/** The publishes of one connection. */
export class Publishes {
  readonly #work: Work;
  readonly #exchange: Exchange;
  /** The batchers whose descriptors the broker has received on this connection. */
  readonly #described = new WeakSet<Batcher>();
  #publishing = 0;
  #publishingBytes = 0;

  constructor(work: Work, exchange: Exchange) {
    this.#work = work;
    this.#exchange = exchange;
  }

  /** Whether a PUBLISH has no answer yet. */
  get areUnanswered(): boolean {
    return this.#publishing > 0;
  }

  /** Turns waiting batches into PUBLISH frames, queue after queue, as far as window and transport allow. */
  send(): void {
    while (this.#mayPublish()) {
      const batcher = this.#work.batchers.shift();
      if (batcher === undefined) {
        return;
      }
      const taken = batcher.take();
      const batch = taken && inTime(taken);
      batcher.listed = !batcher.empty;
      if (batcher.listed) {
        this.#work.batchers.push(batcher);
      }
      if (batch !== undefined) {
        this.#sendPublish(batcher, batch);
      }
    }
  }

  #mayPublish(): boolean {
    const { windowRequests, windowBytes } = this.#exchange.agreed;
    const room = this.#publishing < windowRequests && this.#publishingBytes + BATCH_BYTES_MAX < windowBytes;
    return !this.#exchange.isFull && (this.#publishing === 0 || room);
  }

  #sendPublish(batcher: Batcher, batch: Batch): void {
    const items = batch.entries.map((entry) => entry.item);
    const descriptors = this.#described.has(batcher) ? undefined : batcher.contract.descriptors;
    const payload = encodePublish(batcher.queue, batcher.contract, items, batch.atomic, descriptors);
    if (!this.#exchange.fits(payload)) {
      resolveAll(batch, tooLarge(payload.length));
      return;
    }
    for (const entry of batch.entries) {
      entry.state = "sent";
    }
    this.#publishing += 1;
    this.#publishingBytes += batch.bytes;
    this.#exchange.send(Opcode.Publish, payload, { kind: "publish", batcher, batch });
  }

  #makeRoom(batch: Batch): void {
    this.#publishing -= 1;
    this.#publishingBytes -= batch.bytes;
  }

  /** PUBLISH_ACK has come. Gives the error of a broker that does not lead any more. */
  answered(batcher: Batcher, batch: Batch, payload: Uint8Array): QwerqError | undefined {
    this.#makeRoom(batch);
    const results = decodePublishAck(payload);
    const { entries } = batch;
    if (results.length !== entries.length) {
      resolveAll(batch, new DisconnectedError(true));
      throw new ProtocolError("malformed-message", "PUBLISH_ACK has too few or too many results");
    }
    this.#described.add(batcher);
    const deposed = results.find((result): result is QwerqError => result instanceof Error && result.code === "not-leader");
    if (deposed !== undefined) {
      const rest = this.survivors(batcher, batch, new DisconnectedError(true));
      if (rest !== undefined) {
        this.putBack([{ batcher, batch: rest }]);
      }
      return deposed;
    }
    if (results.some((result) => !(result instanceof Error) && result.contractUnknown)) {
      warnOfContract(this.#work.log, batcher.queue);
    }
    const again = batch.refused < OVERLOADED_RETRIES_MAX && !batch.atomic;
    const overloaded: number[] = [];
    let pauseMs: number | undefined;
    results.forEach((result, at) => {
      if (again && result instanceof Error && result.code === "overloaded") {
        overloaded.push(at);
        pauseMs = Math.max(pauseMs ?? 0, result.retryAfterMs ?? OVERLOADED_PAUSE_MS);
      } else {
        entries[at]?.done(result);
      }
    });
    if (pauseMs !== undefined) {
      const part = refusedOnce({ ...batch, entries: entries.filter((_, at) => overloaded.includes(at)) });
      this.#exchange.after(pauseMs, () => this.putBack([{ batcher, batch: part }]));
    }
    return undefined;
  }

  /** The broker has refused the whole frame. */
  refused(batcher: Batcher, batch: Batch, error: QwerqError): void {
    this.#makeRoom(batch);
    if (error.code === "overloaded" && batch.refused < OVERLOADED_RETRIES_MAX) {
      const again = refusedOnce(batch);
      this.#exchange.after(error.retryAfterMs ?? OVERLOADED_PAUSE_MS, () => this.putBack([{ batcher, batch: again }]));
    } else {
      resolveAll(batch, error);
    }
  }

  /** The batches go out again, before all others and in their order. */
  putBack(batches: readonly { batcher: Batcher; batch: Batch }[]): void {
    for (const { batcher, batch } of [...batches].reverse()) {
      const wanted = batch.entries.filter((entry) => !entry.unwanted && entry.state !== "cancelled");
      batch.entries.filter((entry) => entry.unwanted).forEach((entry) => entry.done(new DisconnectedError(true)));
      if (wanted.length === 0) {
        continue;
      }
      for (const entry of wanted) {
        entry.state = "waiting";
        entry.maybeStored = batch.lostAt !== undefined;
      }
      batcher.putBack([wanted.length === batch.entries.length ? batch : batchOf(wanted, batch.atomic, batch.refused, batch.lostAt)]);
      if (!batcher.listed) {
        batcher.listed = true;
        this.#work.batchers.unshift(batcher);
      }
    }
  }

  /** What of a batch may go out again after its connection was lost; the rest is told. */
  survivors(batcher: Batcher, batch: Batch, error: QwerqError): Batch | undefined {
    const kept = (item: Item): boolean => batcher.mayResend(item, this.#work);
    return keep({ ...batch, lostAt: batch.lostAt ?? performance.now() }, kept, error);
  }
}
