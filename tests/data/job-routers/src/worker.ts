// Each resize lasts until a file named after its photo exists. The photo `late` then publishes.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { type PhotosHandlers, Worker, connect } from "./queues/index.js";

const q = await connect(process.env["QWERQ_BROKER"] ?? "", { worker: true });
const handlers = {
  async resize({ body: { photoId } }, { signal }) {
    console.log(`begins ${photoId}`);
    while (!existsSync(photoId)) {
      await sleep(10, undefined, { signal });
    }
    console.log(`ends ${photoId}`);
    if (photoId === "late") {
      await q.photos.erase.publish({ photoId });
    }
    return { url: `cdn/${photoId}` };
  },
  erase: ({ body }) => console.log(`erases ${body.photoId}`),
} satisfies PhotosHandlers;
await new Worker(q).implement(q.photos, handlers, { concurrency: 4 }).run();
