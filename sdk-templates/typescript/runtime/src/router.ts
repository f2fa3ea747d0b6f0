// A router groups the job queues of one protobuf service, and controls them together.
// `router_handlers` is the worker's side.

import type { Client } from "./client.js";
import type { ContractInfo } from "./queue.js";
import {
  type PauseOptions,
  type QueueCounts,
  type ResumeOptions,
  inspectQueue,
  setPaused,
} from "./queue_controls.js";

/** The constraint for a router's typed queues, which are keyed by job name. */
export type JobQueues<Jobs> = {
  readonly [Name in keyof Jobs]: { readonly contract: ContractInfo };
};

/** The totals of a router. `paused` is true if all of its queues are paused. */
export interface RouterCounts extends QueueCounts {
  /** The counts of each job type, by queue name. */
  readonly jobs: Readonly<Record<string, QueueCounts>>;
}

/** The operations on all job types of a router. */
export interface RouterControls<Jobs, Group extends string = string> {
  /** @internal The typed queues. No job name starts with `$`. */
  readonly $jobs: Jobs;
  /** The names of the queues. */
  readonly queues: readonly string[];
  /** Iterates over the typed queues: `for (const queue of q.photos)`. */
  [Symbol.iterator](): Iterator<Jobs[keyof Jobs]>;
  /** Pauses every queue. This is not atomic: it tries all, and then throws the first error. */
  pause(options?: PauseOptions & { group?: Group }): Promise<void>;
  /** Resumes every queue. Like `pause`, it is not atomic. */
  resume(options?: ResumeOptions & { group?: Group }): Promise<void>;
  /** Counts the jobs by state, in total and for each queue. */
  counts(): Promise<RouterCounts>;
}

/** A typed queue for each job type. `Worker.implement` handles all of them. */
export type JobRouter<Jobs, Group extends string = string> = Jobs & RouterControls<Jobs, Group>;

/** Creates a router. Called by generated code. */
export function makeRouter<Jobs extends JobQueues<Jobs>>(
  client: Client,
  jobs: Jobs,
): JobRouter<Jobs> {
  const members = Object.keys(jobs).map((name) => jobs[name as keyof Jobs]);
  const queues = members.map(({ contract }) => contract.queue);
  const setAllPaused = async (isPaused: boolean, options: PauseOptions = {}): Promise<void> => {
    const changes = queues.map((queue) => setPaused(client, queue, isPaused, options));
    await Promise.allSettled(changes);
    await Promise.all(changes);
  };

  const controls: RouterControls<Jobs> = {
    $jobs: jobs,
    queues,
    [Symbol.iterator]: () => members.values(),
    pause: (options) => setAllPaused(true, options),
    resume: (options) => setAllPaused(false, options),
    counts: () => countJobs(client, queues),
  };
  return { ...jobs, ...controls };
}

async function countJobs(client: Client, queues: readonly string[]): Promise<RouterCounts> {
  const all = await Promise.all(queues.map((queue) => inspectQueue(client, queue)));
  // Several job types may share a dead letter queue.
  const byDeadLetterQueue = new Map(all.map((queue) => [queue.deadLetterQueue, queue]));
  const total = (state: Exclude<keyof QueueCounts, "paused">, of = all): number =>
    of.reduce((sum, { counts }) => sum + counts[state], 0);

  return {
    ready: total("ready"),
    delayed: total("delayed"),
    inFlight: total("inFlight"),
    backingOff: total("backingOff"),
    dead: total("dead", [...byDeadLetterQueue.values()]),
    paused: all.every(({ counts }) => counts.paused),
    jobs: Object.fromEntries(all.map(({ name, counts }) => [name, counts])),
  };
}
