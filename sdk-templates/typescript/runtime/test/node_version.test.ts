// The client refuses an old Node, but no runtime that only imitates one.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

import { test } from "./support/patience.js";

/** Connects in a process that has these versions and this user agent, and returns the outcome. */
function connectIn(versions: object, userAgent: string | undefined): string {
  const program = `
    import { connectClient } from ${JSON.stringify(import.meta.resolve("../src/index.js"))};
    import { TestBroker } from ${JSON.stringify(import.meta.resolve("../src/testing.js"))};
    const { versions, userAgent } = JSON.parse(process.argv[1]);
    Object.defineProperty(process, "versions", { value: versions });
    Object.defineProperty(globalThis, "navigator", { value: userAgent && { userAgent } });
    try {
      await (await connectClient("test", { dial: new TestBroker().dial })).close();
      console.log("connected");
    } catch (error) {
      console.log(error.message);
    }`;
  const host = JSON.stringify({ versions, userAgent });
  return execFileSync(process.execPath, ["--input-type=module", "--eval", program, host], {
    encoding: "utf8",
  });
}

test("an_old_node_is_refused_with_the_required_version", () => {
  assert.match(
    connectIn({ node: "24.1.0" }, "Node.js/24"),
    /needs Node 26 or later, and this is Node 24\.1\.0/,
  );
  assert.match(connectIn({ node: "20.9.0" }, undefined), /needs Node 26 or later/);
});

test("a_later_node_deno_bun_workers_and_browsers_connect", () => {
  const hosts: [object, string | undefined][] = [
    [{ node: "100.0.0" }, "Node.js/100"],
    [{ node: "22.0.0", deno: "2.5.0" }, undefined],
    [{ node: "22.0.0", bun: "1.3.0" }, undefined],
    [{ node: "22.0.0" }, "Cloudflare-Workers"],
    [{}, "Mozilla/5.0"],
  ];
  for (const [versions, userAgent] of hosts) {
    assert.equal(connectIn(versions, userAgent), "connected\n", JSON.stringify(versions));
  }
});
