// What a page has to load for the client.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

import { build } from "esbuild";

import { test } from "./support/patience.js";

const LIMIT_BYTES = 51_000;

// From the sources, which `qwer-q gen` copies.
const PAGE = `
import { connectClient } from "./src/index.js";
const client = await connectClient("ws://localhost:9877");
await client.publish("orders", new Uint8Array(1));
for await (const message of client.consume("orders")) message.ack();
`;

test("a_page_loads_less_than_51_kb_for_the_client", async () => {
  const bundle = await build({
    stdin: { contents: PAGE, resolveDir: new URL("../..", import.meta.url).pathname },
    bundle: true,
    minify: true,
    format: "esm",
    platform: "browser",
    external: ["node:*"],
    write: false,
  });
  const { length } = execFileSync("gzip", ["-9c"], { input: Buffer.concat(bundle.outputFiles.map(({ contents }) => contents)) });
  assert(length < LIMIT_BYTES, `${length} bytes, compressed`);
  assert(!bundle.outputFiles.some(({ text }) => text.includes("_zod")), "the zod reader is bundled");
});
