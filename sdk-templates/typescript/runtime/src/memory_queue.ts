// A queue in memory: its messages, its groups, and what became of each message in each of them. For `testing`; knows no connection.

import { PRIORITY_DEFAULT } from "./flow_control.js";
import type { Delivered } from "./wire_pb.js";

/** A message, without what belongs to one delivery of it. */
export type Stored = Pick<Delivered, "id" | "seq" | "publishedAtMs" | "headers" | "orderingKey" | "lane" | "priority" | "delayKey" | "payload">;

/** A message that has no position yet. */
export type Content = Omit<Stored, "seq">;

/** What a publisher is told. */
export interface Added {
  readonly id: Uint8Array;
  readonly seq?: bigint;
  readonly duplicate?: boolean;
  readonly replaced?: boolean;
}

/** An attempt that did not end well. */
export interface FailedAttempt {
  /** What the consumer said. */
  readonly reason: string;
  /** How long it wanted to wait before the next attempt; `undefined`: as long as the queue says. */
  readonly delayMs: number | undefined;
}

/** What became of a message in a group. */
export interface Handled {
  /** Whether it was acknowledged, rejected, or given up after the last attempt. The latter two make it a dead letter. */
  readonly end: "acked" | "rejected" | "given-up";
  /** The attempts that failed, in their order. */
  readonly failures: readonly FailedAttempt[];
  /** The delays of its snoozes in milliseconds, if it had any. */
  readonly snoozes?: readonly number[];
}

/** A message on its way through a group. */
export interface Job {
  readonly message: Stored;
  readonly group: string;
  readonly failures: FailedAttempt[];
  snoozes?: number[];
}

interface Waiting {
  readonly id: string;
  readonly group: string | undefined;
  resolve(handled: Handled): void;
}

/** The messages of one queue. A new group gets all of them. */
export class MemoryQueue {
  readonly #maxDeliveries: number;
  readonly #messages: Stored[] = [];
  /** By idempotency key: the first message that had it. */
  readonly #keys = new Map<string, Added>();
  /** By delay key, in the order in which they came. */
  readonly #delayed = new Map<string, Content>();
  /** By group and lane: the number of its last delivery. */
  readonly #turns = new Map<string, number>();
  #deliveries = 0;
  #hasLanesOrPriorities = false;
  readonly #ready = new Map<string, Job[]>();
  readonly #ended: { readonly id: string; readonly group: string; readonly handled: Handled }[] = [];
  #waiting: Waiting[] = [];

  constructor(maxDeliveries: number) {
    this.#maxDeliveries = maxDeliveries;
  }

  /** Stores a message behind the others, unless its idempotency key was seen before. A delayed one with a delay key waits for `makeDue`. */
  add(content: Content, key: string, isDelayed: boolean): Added {
    const known = this.#keys.get(key);
    if (known !== undefined) {
      return { ...known, duplicate: true };
    }
    const { id, delayKey } = content;
    const replaced = this.#delayed.delete(delayKey);
    const waits = isDelayed && delayKey !== "";
    const added = waits ? { id } : { id, seq: this.#append(content) };
    if (waits) {
      this.#delayed.set(delayKey, content);
    }
    if (key !== "") {
      this.#keys.set(key, added);
    }
    return { ...added, replaced };
  }

  /** Removes the delayed message with that delay key or that id, and says whether there was one. */
  cancel(delayKey: string, id: Uint8Array): boolean {
    const byId = [...this.#delayed.values()].find((content) => content.id.join() === id.join());
    return this.#delayed.delete(byId?.delayKey ?? delayKey);
  }

  /** All delayed messages fall due. Says how many. */
  makeDue(): number {
    const { size } = this.#delayed;
    this.#delayed.forEach((content) => this.#append(content));
    this.#delayed.clear();
    return size;
  }

  #append(content: Content): bigint {
    const message = { ...content, seq: BigInt(this.#messages.length) };
    this.#messages.push(message);
    this.#hasLanesOrPriorities ||= message.lane !== "" || message.priority !== undefined;
    this.#ready.forEach((jobs, group) => jobs.push({ message, group, failures: [] }));
    return message.seq;
  }

  /** The next message for a group, if there is one: of the highest priority, then of the lane that has waited longest, then the first one. */
  take(group: string): Job | undefined {
    const jobs = this.#of(group);
    if (!this.#hasLanesOrPriorities || jobs.length === 0) {
      return jobs.shift();
    }
    // A group's name has no blank.
    const laneOf = ({ message }: Job): string => `${group} ${message.lane}`;
    const turnOf = (job: Job): number => this.#turns.get(laneOf(job)) ?? 0;
    const priorityOf = ({ message }: Job): number => message.priority ?? PRIORITY_DEFAULT;
    const next = jobs.reduce((best, job) => ((priorityOf(job) - priorityOf(best) || turnOf(best) - turnOf(job)) > 0 ? job : best));
    jobs.splice(jobs.indexOf(next), 1);
    this.#deliveries += 1;
    this.#turns.set(laneOf(next), this.#deliveries);
    return next;
  }

  /** It was not begun: the next one gets it, as if nothing had been. */
  giveBack(job: Job): void {
    this.#of(job.group).unshift(job);
  }

  acknowledge(job: Job): void {
    this.#end(job, "acked");
  }

  fail(job: Job, failure: FailedAttempt): void {
    job.failures.push(failure);
    if (job.failures.length < this.#maxDeliveries) {
      this.#of(job.group).push(job);
    } else {
      this.#end(job, "given-up");
    }
  }

  snooze(job: Job, delayMs: number): void {
    (job.snoozes ??= []).push(delayMs);
    this.#of(job.group).push(job);
  }

  reject(job: Job, reason: string): void {
    job.failures.push({ reason, delayMs: undefined });
    this.#end(job, "rejected");
  }

  /** Resolves when the message is done with, in that group or in the first one. */
  handled(id: string, group: string | undefined): Promise<Handled> {
    const known = this.#ended.find((ended) => ended.id === id && (group ?? ended.group) === ended.group);
    return known !== undefined ? Promise.resolve(known.handled) : new Promise((resolve) => this.#waiting.push({ id, group, resolve }));
  }

  #end({ message, group, failures, snoozes }: Job, end: Handled["end"]): void {
    const [id, handled] = [message.id.join(), { end, failures, ...(snoozes && { snoozes }) }];
    this.#ended.push({ id, group, handled });
    const isTold = (waiting: Waiting): boolean => waiting.id === id && (waiting.group ?? group) === group;
    const told = this.#waiting.filter(isTold);
    this.#waiting = this.#waiting.filter((waiting) => !isTold(waiting));
    told.forEach((waiting) => waiting.resolve(handled));
  }

  #of(group: string): Job[] {
    const known = this.#ready.get(group);
    if (known !== undefined) {
      return known;
    }
    const jobs = this.#messages.map((message) => ({ message, group, failures: [] }));
    this.#ready.set(group, jobs);
    return jobs;
  }
}
