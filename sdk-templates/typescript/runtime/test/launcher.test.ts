// The application that a client reports when a launcher, such as `next` or `pm2`, runs it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

import { ScriptedBroker } from "./support/broker.js";
import { test } from "./support/patience.js";

const LAUNCHER = "global/node_modules/launch/bin/launch.mjs";
const PROGRAM = "repo/my apps/shop/main.mjs";

const FILES = {
  "global/node_modules/launch/package.json": `{ "name": "launch" }`,
  [LAUNCHER]: `await import(process.argv[2]);`,
  "repo/package.json": `{ "name": "monorepo" }`,
  "repo/my apps/shop/package.json": `{ "name": "storefront" }`,
  [PROGRAM]: `
    import { connectClient } from "${new URL("../src/index.js", import.meta.url).href}";
    await connectClient(process.env.BROKER, JSON.parse(process.env.OPTIONS));
    process.exit();`,
};

interface Start {
  main?: string;
  folder?: string;
  options?: object;
  serviceName?: string;
}

/** Starts the program, and returns the client name and the application of its HELLO. */
async function identity(root: string, start: Start): Promise<string[]> {
  const broker = await ScriptedBroker.listen();
  try {
    const ended = promisify(execFile)(
      process.execPath,
      [join(root, start.main ?? LAUNCHER), join(root, PROGRAM)],
      {
        cwd: join(root, start.folder ?? dirname(PROGRAM)),
        env: {
          BROKER: broker.address,
          OPTIONS: JSON.stringify(start.options ?? {}),
          OTEL_SERVICE_NAME: start.serviceName,
        },
      },
    );
    const greeted = broker.peers.take().then((peer) => peer.hello());
    const [hello] = await Promise.all([greeted, ended]);
    return [hello.clientName, hello.application];
  } finally {
    await broker.close();
  }
}

test("a_launched_program_reports_its_package_as_the_application", async (t) => {
  const root = await mkdtemp(join(tmpdir(), "qwerq-launcher-"));
  t.after(() => rm(root, { recursive: true }));
  for (const [name, text] of Object.entries(FILES)) {
    await mkdir(dirname(join(root, name)), { recursive: true });
    await writeFile(join(root, name), text);
  }

  const cases: [Start, string[]][] = [
    [{}, ["launch", "storefront"]],
    [{ folder: "repo" }, ["launch", "storefront"]],
    [{ folder: "global" }, ["launch", "storefront"]],
    [{ main: PROGRAM, folder: "repo" }, ["storefront", ""]],
    [{ options: { clientName: "billing" } }, ["billing", ""]],
    [{ serviceName: "billing" }, ["billing", ""]],
  ];
  for (const [start, expected] of cases) {
    assert.deepEqual(await identity(root, start), expected, JSON.stringify(start));
  }
});
