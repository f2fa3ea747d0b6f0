// A queue in memory: its messages, its groups, and what became of each message in each of them. For `testing`; knows no connection.

import { PRIORITY_DEFAULT } from "./flow_control.js";
import type { FailedJob } from "./memory_drain.js";
import type { DeclaredOptions } from "./memory_options.js";
import { formatId } from "./message_id.js";
import type { Progress } from "./progress.js";
import type { Delivered, Parts } from "./wire_pb.js";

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
  readonly late?: boolean;
}

/** What a publisher has said about a message that is not stored with it. */
export interface Adding {
  readonly idempotencyKey: string;
  readonly uniqueKey: string;
  readonly isDelayed: boolean;
  /** What it waits for. */
  readonly parts: Parts | undefined;
  /** Of a part: told when a group has ended it. */
  readonly ended: Ended | undefined;
}

/** Counts a part. Without a group, the part has ended for all groups. */
export type Ended = (group: string | undefined, isAcked: boolean) => void;

/** A message that waits for `makeDue` or for its parts. */
export interface Delayed {
  readonly content: Content;
  readonly parts: Parts | undefined;
  /** By the index of a part that has ended: whether it was acknowledged. */
  readonly ends: Map<number, boolean>;
  readonly ended: Ended | undefined;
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
  /** The reports of progress that have left its handlers, if there were any. */
  readonly progress?: readonly Progress[];
}

/** A message on its way through a group. */
export interface Job {
  readonly message: Stored;
  readonly group: string;
  readonly failures: FailedAttempt[];
  snoozes?: number[];
  /** It waits for `makeDue`. */
  isSnoozed?: boolean;
  /** It has failed in a key run, and so shares no other one. */
  isIsolated?: boolean;
  /** Its next delivery is one of a limited number of retries, and so cannot be part of endless work. */
  isLimitedRetry?: boolean;
  reports?: Progress[];
  /** A consumer has it, or has had it. */
  isBegun?: boolean;
  /** While a consumer has it: what that one has reported last. */
  held?: { progress?: Progress } | undefined;
  end?: Handled["end"];
  /** The reason of its dead letter, if no consumer has caused that. */
  reason?: string;
  result?: Uint8Array | undefined;
}

interface Waiting {
  readonly id: string;
  readonly group: string | undefined;
  resolve(handled: Handled): void;
}

/** The messages of one queue. A new group gets all of them. */
export class MemoryQueue {
  readonly name: string;
  readonly #options: DeclaredOptions;
  /** The target of each pause. The group "" and no lane mean all. */
  #pauses: { readonly group: string; readonly lane: string | undefined }[] = [];
  readonly #unreported: FailedJob[] = [];
  readonly #messages: Stored[] = [];
  /** By idempotency key: the first message that had it. */
  readonly #keys = new Map<string, Added>();
  /** By delay key, or else by the message itself, in the order in which they came. */
  readonly #delayed = new Map<string | Content, Delayed>();
  /** By unique key: the last message that had it. */
  readonly #unique = new Map<string, Added>();
  /** By the position of a part. */
  readonly #parts = new Map<bigint, Ended>();
  /** The positions of the messages that required success and did not have it. No consumer gets them. */
  readonly #unmet = new Set<bigint>();
  /** By group: the job of each message, at its position. */
  readonly #jobs = new Map<string, Job[]>();
  /** By group and lane: the number of its last delivery. */
  readonly #turns = new Map<string, number>();
  #deliveries = 0;
  #hasLanesOrPriorities = false;
  readonly #ready = new Map<string, Job[]>();
  readonly #ended: { readonly id: string; readonly group: string; readonly handled: Handled }[] = [];
  #waiting: Waiting[] = [];
  /** By group: the queue of its dead letter handler. */
  readonly #reports = new Map<string, MemoryQueue>();

  constructor(name: string, options: DeclaredOptions) {
    this.name = name;
    this.#options = options;
  }

  /** Whether it delays messages that have no delay of their own. */
  get hasDelay(): boolean {
    return Number(this.#options.get(this.name, "delay_ms") ?? 0) > 0;
  }

  /** Whether it drops failed messages. */
  get drops(): boolean {
    return this.#options.get(this.name, "on_failure") === "drop";
  }

  /** Whether the whole queue is paused. */
  get isPaused(): boolean {
    return this.#pauses.some(({ group, lane }) => group === "" && lane === undefined);
  }

  /** Starts or ends a pause. */
  setPaused(group: string, lane: string | undefined, isPaused: boolean): void {
    const others = this.#pauses.filter((pause) => pause.group !== group || pause.lane !== lane);
    this.#pauses = isPaused ? [...others, { group, lane }] : others;
  }

  /** Counts the messages of the first group by state, and the dead letters of all groups. */
  counts(): Record<"ready" | "delayed" | "backingOff" | "inFlight" | "dead", number> {
    const groups = [...this.#jobs.values()];
    const open = groups[0]?.filter(({ end }) => end === undefined);
    const backingOff = open?.filter(({ isSnoozed }) => isSnoozed).length ?? 0;
    const inFlight = open?.filter(({ held }) => held).length ?? 0;
    const ready = (open?.length ?? this.#messages.length - this.#unmet.size) - backingOff - inFlight;
    const dead = this.drops ? 0 : groups.flat().filter(({ end }) => end !== undefined && end !== "acked").length;
    return { ready, delayed: this.#delayed.size, backingOff, inFlight, dead };
  }

  /** Counts the messages that wait for a group. */
  backlog(group: string): number {
    return this.#of(group).length;
  }

  /** Returns the jobs that have failed permanently since the last call. */
  newFailures(): FailedJob[] {
    return this.#unreported.splice(0);
  }

  /** Stores a message behind the others, unless it is a duplicate. A delayed one waits for `makeDue`, or for its parts. */
  add(content: Content, { idempotencyKey: key, uniqueKey, isDelayed, parts, ended }: Adding): Added {
    const known = this.#keys.get(key) ?? this.#uniqueHolder(uniqueKey) ?? this.#sameSet(content.delayKey, parts);
    if (known !== undefined) {
      return { ...known, duplicate: true };
    }
    const { id, delayKey } = content;
    const replaced = this.#delayed.delete(delayKey);
    const delayed = { content, parts, ends: new Map<number, boolean>(), ended };
    const added = isDelayed && parts?.count !== 0 ? { id } : { id, seq: this.#append(delayed) };
    if (added.seq === undefined) {
      this.#delayed.set(delayKey || content, delayed);
    }
    if (uniqueKey !== "") {
      this.#unique.set(uniqueKey, added);
    }
    if (key !== "") {
      this.#keys.set(key, added);
    }
    return { ...added, replaced };
  }

  /** Returns the message that makes a publish with this unique key a duplicate. */
  #uniqueHolder(uniqueKey: string): Added | undefined {
    const known = this.#unique.get(uniqueKey);
    if (known === undefined || [...this.#delayed.values()].some(({ content }) => content.id === known.id)) {
      return known;
    }

    // A delayed message has got its position since, unless it was cancelled.
    const seq = known.seq ?? this.#messages.find(({ id }) => id === known.id)?.seq;
    if (seq === undefined) {
      return undefined;
    }

    const jobs = [...this.#jobs.values()].map((ofGroup) => ofGroup[Number(seq)]);
    const isFinished = jobs.length > 0 && jobs.every((job) => job?.end !== undefined);
    const isFree = this.#options.get(this.name, "unique_until") === "finished" ? isFinished : jobs.some((job) => job?.isBegun);
    return isFree ? undefined : { id: known.id, seq };
  }

  #sameSet(delayKey: string, parts: Parts | undefined): Added | undefined {
    const holder = this.#delayed.get(delayKey);
    return parts !== undefined && holder?.parts?.count === parts.count && holder.parts.group === parts.group ? { id: holder.content.id } : undefined;
  }

  /** The delayed message with that key. */
  holder(delayKey: string): Delayed | undefined {
    return this.#delayed.get(delayKey);
  }

  /** Counts a part for a message that still waits. After the last one the message falls due. */
  partEnded(waiting: Delayed, index: number, isAcked: boolean): void {
    const { content, parts, ends } = waiting;
    ends.set(index, isAcked || ends.get(index) === true);
    if (this.#delayed.get(content.delayKey) === waiting && ends.size === parts?.count) {
      this.#delayed.delete(content.delayKey);
      this.#append(waiting);
    }
  }

  /** The groups that have asked for messages. */
  get groups(): string[] {
    return [...this.#jobs.keys()];
  }

  /** The newest message with that id: its job in that group, or else where it is. */
  find(id: Uint8Array, group: string): Job | "delayed" | "waiting" | "unknown" {
    const isIt = (content: Content): boolean => content.id.join() === id.join();
    if ([...this.#delayed.values()].some(({ content }) => isIt(content))) {
      return "delayed";
    }
    const message = this.#messages.filter(isIt).at(-1);
    return message === undefined ? "unknown" : (this.#jobs.get(group)?.[Number(message.seq)] ?? this.#unmetJob(message, group) ?? "waiting");
  }

  /** Removes the delayed message with that delay key or that id, and says whether there was one. */
  cancel(delayKey: string, id: Uint8Array): boolean {
    const byId = [...this.#delayed.values()].find(({ content }) => content.id.join() === id.join());
    return this.#delayed.delete(byId === undefined ? delayKey : byId.content.delayKey || byId.content);
  }

  /** All delayed and snoozed messages fall due. Says how many. */
  makeDue(): number {
    const { size } = this.#delayed;
    this.#delayed.forEach((delayed) => this.#append(delayed));
    this.#delayed.clear();
    const snoozed = [...this.#jobs.values()].flat().filter(({ isSnoozed }) => isSnoozed);
    for (const job of snoozed) {
      job.isSnoozed = false;
      this.#of(job.group).push(job);
    }
    return size + snoozed.length;
  }

  #append({ content, parts, ends, ended }: Delayed): bigint {
    const headers = parts === undefined ? content.headers : [...content.headers, ...countHeaders(parts.count, ends)];
    const message = { ...content, headers, seq: BigInt(this.#messages.length) };
    if (ended !== undefined) {
      this.#parts.set(message.seq, ended);
    }
    this.#messages.push(message);
    this.#hasLanesOrPriorities ||= message.lane !== "" || message.priority !== undefined;
    if (parts?.requireSuccess && [...ends.values()].filter(Boolean).length < parts.count) {
      this.#unmet.add(message.seq);
      ended?.(undefined, false);
    }
    this.#ready.forEach((_, group) => this.#offer(message, group));
    return message.seq;
  }

  /** Creates the job of a message in a group. */
  #offer(message: Stored, group: string): void {
    const job: Job = this.#unmetJob(message, group) ?? { message, group, failures: [] };
    this.#jobs.get(group)?.push(job);
    if (job.end === undefined) {
      this.#ready.get(group)?.push(job);
    } else {
      this.#end(job, job.end);
    }
  }

  /** The job of a message that is a dead letter because of its parts. */
  #unmetJob(message: Stored, group: string): Job | undefined {
    const failures = [{ reason: "not all parts succeeded", delayMs: undefined }];
    return this.#unmet.has(message.seq) ? { message, group, failures, end: "rejected", reason: "parts-failed" } : undefined;
  }

  /** The next message for a group, if there is one: of the highest priority, then of the lane that has waited longest, then the first one. */
  take(group: string, admits: (job: Job) => boolean = () => true): Job | undefined {
    const ready = this.#of(group);
    const jobs = this.#deliverable(group);
    if (jobs[0] === undefined) {
      return undefined;
    }
    // A group's name has no blank.
    const laneOf = ({ message }: Job): string => `${group} ${message.lane}`;
    const turnOf = (job: Job): number => this.#turns.get(laneOf(job)) ?? 0;
    const priorityOf = ({ message }: Job): number => message.priority ?? PRIORITY_DEFAULT;
    const isBefore = (job: Job, best: Job): boolean => (priorityOf(job) - priorityOf(best) || turnOf(best) - turnOf(job)) > 0;
    const next = this.#hasLanesOrPriorities ? jobs.reduce((best, job) => (isBefore(job, best) ? job : best)) : jobs[0];
    if (!admits(next)) {
      return undefined;
    }
    ready.splice(ready.indexOf(next), 1);
    if (!this.#hasLanesOrPriorities) {
      return next;
    }
    this.#deliveries += 1;
    this.#turns.set(laneOf(next), this.#deliveries);
    return next;
  }

  /** The jobs that wait neither for a consumer's answer, a pause, `makeDue`, nor an earlier message of their ordering key. */
  #deliverable(group: string): Job[] {
    const blockedKeys = new Set<string>();
    return (this.#jobs.get(group) ?? []).filter(({ message: { orderingKey, lane }, end, held, isSnoozed }) => {
      if (end !== undefined || blockedKeys.has(orderingKey)) {
        return false;
      }
      if (orderingKey !== "") {
        blockedKeys.add(orderingKey);
      }
      return !held && !isSnoozed && !this.#isLanePaused(group, lane);
    });
  }

  #isLanePaused(group: string, lane: string): boolean {
    return this.#pauses.some((pause) => (pause.group || group) === group && (pause.lane ?? lane) === lane);
  }

  /** Takes a message that may follow the held ones of an ordering key whose run is open. */
  takeForRun(group: string, isOpen: (orderingKey: string) => boolean): Job | undefined {
    const blockedKeys = new Set<string>();
    for (const job of this.#jobs.get(group) ?? []) {
      const { orderingKey, lane } = job.message;
      if (job.end !== undefined || job.held || blockedKeys.has(orderingKey) || !isOpen(orderingKey)) {
        continue;
      }
      if (!job.isSnoozed && !job.isIsolated && !this.#isLanePaused(group, lane)) {
        const ready = this.#of(group);
        ready.splice(ready.indexOf(job), 1);
        return job;
      }
      blockedKeys.add(orderingKey);
    }
    return undefined;
  }

  /** It was not begun: the next one gets it, as if nothing had been. */
  giveBack(job: Job): void {
    job.isBegun = job.failures.length > 0 || job.snoozes !== undefined;
    this.#of(job.group).unshift(job);
  }

  acknowledge(job: Job, result: Uint8Array | undefined): void {
    job.result = result;
    this.#end(job, "acked");
  }

  /** Whether one more failure ends the job. */
  isLastAttempt(job: Job): boolean {
    return job.failures.length + 1 >= this.#options.attempts(this.name, job.group);
  }

  fail(job: Job, failure: FailedAttempt): void {
    job.failures.push(failure);
    const attempts = this.#options.attempts(this.name, job.group);
    if (job.failures.length < attempts) {
      job.isLimitedRetry = attempts < Infinity;
      this.#of(job.group).push(job);
    } else {
      this.#end(job, "given-up");
    }
  }

  snooze(job: Job, delayMs: number): void {
    (job.snoozes ??= []).push(delayMs);
    job.isSnoozed = true;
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

  /** Copies a group's dead letters, from the oldest on, to the queue of their handler. */
  reportTo(reports: MemoryQueue, group: string): void {
    if (!this.#reports.has(group)) {
      this.#of(group);
      this.#reports.set(group, reports);
      this.#jobs.get(group)?.forEach((job) => this.#report(job));
    }
  }

  #report({ message, group, failures, end, reason }: Job): void {
    const reports = this.#reports.get(group);
    if (reports === undefined || end === undefined || end === "acked" || this.drops) {
      return;
    }
    const facts = {
      reason: reason ?? (end === "rejected" ? end : "max-deliveries"),
      error: failures.at(-1)?.reason ?? "",
      attempts: `${reason === undefined ? failures.length : 0}`,
      group,
      "source-queue": this.name,
      "failed-at": new Date().toISOString(),
    };
    const headers = Object.entries(facts).map(([name, value]) => ({ $typeName: "qwerq.v1.Header" as const, name: `qwerq-${name}`, value }));
    reports.#append({ content: { ...message, headers: [...message.headers, ...headers] }, parts: undefined, ends: new Map(), ended: undefined });
  }

  #end(job: Job, end: Handled["end"]): void {
    const { message, group, failures, snoozes, reports } = job;
    const [id, handled] = [message.id.join(), { end, failures, ...(snoozes && { snoozes }), ...(reports && { progress: reports }) }];
    job.end = end;
    this.#report(job);
    if (end !== "acked") {
      this.#unreported.push({ queue: this.name, id: formatId(message.id), error: failures.at(-1)?.reason ?? "" });
    }
    this.#parts.get(message.seq)?.(group, end === "acked");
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
    const jobs: Job[] = [];
    this.#ready.set(group, jobs);
    this.#jobs.set(group, []);
    this.#messages.forEach((message) => this.#offer(message, group));
    return jobs;
  }
}

/** The headers with which a message comes after its parts. */
function countHeaders(count: number, ends: ReadonlyMap<number, boolean>): Stored["headers"] {
  const acknowledged = [...ends.values()].filter(Boolean).length;
  const counts = { "": count, "-acknowledged": acknowledged, "-failed": ends.size - acknowledged, "-missing": count - ends.size };
  return Object.entries(counts).map(([name, value]) => ({ $typeName: "qwerq.v1.Header", name: `qwerq-parts${name}`, value: `${value}` }));
}
