// A generated router against the broker in QWERQ_BROKER.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import {
  type Delivery,
  EraseRequestSchema,
  type PhotosHandlers,
  type ResizeRequest,
  SharedLimit,
  Worker,
  connect,
  makeQueue,
  makeRouter,
} from "./queues/index.js";
import { TestBroker } from "./queues/qwerq/testing.js";

const BROKER = process.env["QWERQ_BROKER"] ?? "";
const WAIT_MS = 60_000;
const logger = { warn(): void {} };

class Photos implements PhotosHandlers {
  readonly #host = "cdn";

  resize({ body }: Delivery<ResizeRequest>): { url: string } {
    return { url: `${this.#host}/${body.photoId}/${body.width}` };
  }

  erase(): Promise<void> {
    return new Promise(() => {});
  }
}

/** Records how many jobs run at once. */
class Gauge {
  peak = 0;
  #running = 0;

  readonly job = async (): Promise<void> => {
    this.#running += 1;
    this.peak = Math.max(this.peak, this.#running);
    await sleep(30);
    this.#running -= 1;
  };
}

test("a_router_is_paused_counted_and_implemented", async () => {
  await using q = await connect(BROKER, { logger });
  assert.deepEqual(q.photos.queues, ["photos.erase", "photos.resize"]);
  await q.photos.pause();
  const resized = await q.photos.resize.publish({ photoId: "p", width: 200 });
  const erased = await q.photos.erase.publish({ photoId: "p" });
  const worker = new Worker(q);
  const givenUp = new Promise<string>((resolve) => {
    worker.implement(q.photos, new Photos(), {
      jobs: {
        resize: { weight: 10 },
        erase: {
          timeoutMs: 10,
          onDeadLetter: ({ body, error }) => resolve(`${body.photoId}: ${error}`),
        },
      },
    });
  });
  void worker.run();
  await worker.ready;

  const { ready, paused, jobs } = await q.photos.counts();
  assert.deepEqual([ready, paused, jobs["photos.erase"]?.ready], [2, true, 1]);

  await q.photos.resume();
  assert.equal((await q.photos.resize.wait(resized.id, WAIT_MS))?.url, "cdn/p/200");
  await assert.rejects(q.photos.erase.wait(erased.id, WAIT_MS), /timeout of 10 ms/);
  assert.match(await givenUp, /^p: .*timeout of 10 ms/);
  const after = await q.photos.counts();
  assert.deepEqual([after.dead, after.paused], [1, false], "a shared queue counts once");
});

test("a_router_iterates_over_its_typed_queues", async () => {
  await using q = await connect("test", { dial: new TestBroker().dial });
  const [erase, resize, ...rest] = q.photos;
  assert.equal(erase, q.photos.erase);
  assert.equal(resize, q.photos.resize);
  assert.deepEqual(rest, []);
});

test("a_failed_pause_still_reaches_the_other_queues", async () => {
  await using q = await connect(BROKER);
  await q.client.admin.deleteQueue("job.constructor");
  await assert.rejects(q.job.pause(), { code: "queue-not-found" });
  assert.equal((await q.job.then.counts()).paused, true);
});

test("missing_handlers_and_unknown_jobs_are_named_before_anything_starts", async () => {
  await using q = await connect("test", { dial: new TestBroker().dial });
  const worker = new Worker(q);
  assert.throws(() => worker.implement(q.photos, {} as never), /no handler: erase, resize/);
  const jobs = { crop: {} } as never;
  assert.throws(() => worker.implement(q.photos, new Photos(), { jobs }), /crop/);
  await assert.rejects(worker.run(), /nothing to do/);
});

test("all_types_share_one_limit", async () => {
  const one = { concurrency: 1 };
  for (const [ofWorker, options, peak] of [
    [{}, {}, 1],
    [{ concurrency: 2 }, {}, 2],
    [{}, { concurrency: 3, jobs: { erase: { concurrency: 9 } } }, 3],
    [{}, { concurrency: 3, jobs: { erase: one, resize: one } }, 2],
    [{}, { concurrency: 1, jobs: { erase: { limit: new SharedLimit(2) } } }, 3],
  ] as const) {
    const broker = new TestBroker();
    await using q = await connect("test", { dial: broker.dial });
    const handled = [];
    for (let count = 0; count < 6; count += 1) {
      handled.push(broker.handled("photos.resize", await q.photos.resize.publish({})));
      handled.push(broker.handled("photos.erase", await q.photos.erase.publish({})));
    }

    const gauge = new Gauge();
    const handlers = { resize: gauge.job, erase: gauge.job };
    void new Worker(q, ofWorker).implement(q.photos, handlers, options).run();
    await Promise.all(handled);
    assert.equal(gauge.peak, peak, JSON.stringify(options));
  }
});

test("with_60_types_and_20_workers_the_limit_holds_and_no_type_starves", async () => {
  const names = Array.from({ length: 60 }, (_, index) => `many.type${index}`);
  const byName = <T>(make: (name: string) => T): Record<string, T> =>
    Object.fromEntries(names.map((name) => [name, make(name)]));
  const gauges = Array.from({ length: 20 }, () => new Gauge());
  const started: string[] = [];

  // Each type has 10 jobs. The first and the last type have a backlog that never ends.
  const isEndless = (name: string): boolean => name === names[0] || name === names.at(-1);
  await using q = await connect(BROKER);
  for (const name of names) {
    const jobs = Array(isEndless(name) ? 2_000 : 10).fill({ payload: new Uint8Array() });
    await q.client.publishAll(name, jobs);
  }

  const startWorker = async (gauge: Gauge): Promise<{ close(): Promise<void> }> => {
    const { client } = await connect(BROKER);
    const queues = byName((queue) =>
      makeQueue(client, EraseRequestSchema, { queue, version: 0, fingerprint: "" }),
    );
    const handler = async ({ queue, id, payload }: Delivery<unknown>): Promise<void> => {
      await gauge.job();
      await (isEndless(queue) ? client.publish(queue, payload) : started.push(id));
    };
    const handlers = byName(() => handler);
    const worker = new Worker({ client });
    void worker.implement(makeRouter(client, queues), handlers, { concurrency: 4 }).run();
    await worker.ready;
    return client;
  };
  const clients = await Promise.all(gauges.map(startWorker));
  const deadline = AbortSignal.timeout(WAIT_MS);
  while ((started.length < 580 || gauges.some(({ peak }) => peak < 4)) && !deadline.aborted) {
    await sleep(10);
  }
  await Promise.all(clients.map((client) => client.close()));

  assert.deepEqual([started.length, new Set(started).size], [580, 580]);
  assert.deepEqual(new Set(gauges.map(({ peak }) => peak)), new Set([4]));
});
