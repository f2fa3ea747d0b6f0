// The compiler must report each marked line, and no other.

import * as loose from "./queues/index.js";
import * as strict from "./strict/index.js";

const resize = (): { url: string } => ({ url: "" });
const erase = (): void => {};

export function withoutStrict(q: loose.Queues, worker: loose.Worker): void {
  // @ts-expect-error a handler is missing
  worker.implement(q.photos, { resize });
  // @ts-expect-error there is no such job
  worker.implement(q.photos, { resize, erase, crop: erase });
  // @ts-expect-error the result has the wrong type
  worker.implement(q.photos, { resize: async () => ({ url: 1 }), erase });
  // @ts-expect-error the result has the wrong field
  worker.implement(q.photos, { resize: async () => ({ link: "" }), erase });
  // @ts-expect-error the field belongs to another job
  worker.implement(q.photos, { resize, erase: ({ body }) => body.width });
  // @ts-expect-error the options are for no job
  worker.implement(q.photos, { resize, erase }, { jobs: { crop: {} } });
}

export function withStrict(
  q: strict.Queues,
  worker: strict.Worker,
  all: strict.PhotosHandlers,
): void {
  worker.implement(q.photos, all, { group: "default" });
  worker.implement(q.photos, {
    resize: async ({ body }) => ({ url: `${body.width}` }),
    erase: ({ body }) => ({ ignored: body.photoId }),
  });

  // @ts-expect-error a handler is missing
  worker.implement(q.photos, { resize });
  // @ts-expect-error the result lacks a field
  worker.implement(q.photos, { resize: async () => ({}), erase });
  // @ts-expect-error the result has an unknown field
  worker.implement(q.photos, { resize: async ({ id }) => ({ url: id, size: 1 }), erase });
  // @ts-expect-error the field is outside the subset
  worker.implement(q.photos, { resize: ({ body }) => ({ url: body.photoId }), erase });
  // @ts-expect-error the group is not declared
  worker.implement(q.photos, all, { group: "other" });
  // @ts-expect-error the group is not declared
  void q.photos.pause({ group: "other" });
}

export function withNamedHandlers(q: strict.Queues, worker: strict.Worker): void {
  const correct = {
    resize: async ({ body }) => ({ url: `${body.width}` }),
    erase,
  } satisfies strict.PhotosHandlers;
  worker.implement(q.photos, correct);

  const misspelled = {
    resize: async ({ id }) => ({ url: id, captoin: "" }),
    erase,
  } satisfies strict.PhotosHandlers;
  // @ts-expect-error the result has an unknown field
  worker.implement(q.photos, misspelled);

  class Misspelled implements strict.PhotosHandlers {
    resize = (): { url: string; captoin: string } => ({ url: "", captoin: "" });
    erase = erase;
  }
  // @ts-expect-error the result has an unknown field
  worker.implement(q.photos, new Misspelled());
}

export async function withListedSchedules(q: strict.Queues, plain: loose.Queues): Promise<void> {
  for (const schedule of await q.photos.erase.schedules()) {
    await q.photos.erase.upsertSchedule(schedule.name, schedule.body, { ...schedule, tz: "UTC" });
    await plain.photos.erase.upsertSchedule(schedule.name, schedule.body, schedule);
  }
}

export function withDerivedOptions(
  first: Parameters<strict.Queues["photos"]["erase"]["upsertSchedule"]>[2],
  second: Parameters<loose.Queues["photos"]["erase"]["upsertSchedule"]>[2],
): loose.ScheduleOptions[] {
  return [first, second];
}

const getFunds = (): { cents: number } => ({ cents: 1 });
const freeze = async (): Promise<void> => {};

export function service(q: loose.Queues, worker: loose.Worker): void {
  worker.implement(q.wallets, { getFunds: ({ id }) => ({ cents: id.length }), freeze });
  worker.serve(q.wallets.freeze, freeze);
  q.wallets.freeze.serve(() => ({}));

  // @ts-expect-error a method is missing
  worker.implement(q.wallets, { getFunds });
  // @ts-expect-error only an Empty reply may be left out
  worker.implement(q.wallets, { getFunds: freeze, freeze });
  // @ts-expect-error the reply has the wrong type
  worker.implement(q.wallets, { getFunds: () => ({ cents: "1" }), freeze });
}

/** Programs wrap the handlers of `serve`, so those always return a reply. */
export function singleMethod(q: loose.Queues): void {
  // @ts-expect-error only a worker's handler may leave out an Empty reply
  q.wallets.freeze.serve(freeze);
}

export function strictService(q: strict.Queues, worker: strict.Worker): void {
  worker.implement(q.wallets, { getFunds: ({ id }) => ({ cents: id.length }), freeze });
  worker.serve(q.wallets.freeze, freeze);
  q.wallets.freeze.serve(() => ({}));

  // @ts-expect-error a method is missing
  worker.implement(q.wallets, { freeze });
  // @ts-expect-error the reply lacks a field
  worker.implement(q.wallets, { getFunds: () => ({}), freeze });
  // @ts-expect-error the reply has an unknown field
  worker.implement(q.wallets, { getFunds: () => ({ cents: 1, euros: 0 }), freeze });
  // @ts-expect-error only an Empty reply may be left out
  worker.serve(q.wallets.getFunds, freeze);
}
