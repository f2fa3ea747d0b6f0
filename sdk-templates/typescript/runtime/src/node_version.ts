// Refuses a version of Node that is too old. A copied client has no package.json that could require
// a version, and npm only warns about the `engines` of a package.

import { invalid } from "./errors.js";

const NODE_MAJOR_MIN = 26;

/** The globals that identify a runtime. */
interface Host {
  readonly process?: { readonly versions?: Partial<Record<"node" | "deno" | "bun", string>> };
  readonly navigator?: { readonly userAgent?: string };
}

/** Throws if Node is too old. Deno, Bun and Workers also report a Node version, which is ignored. */
export function checkNodeVersion(): void {
  const { process, navigator } = globalThis as Host;
  const { node = "", deno, bun } = process?.versions ?? {};
  const isNode = !deno && !bun && (navigator?.userAgent ?? "Node.js").startsWith("Node.js");
  if (isNode && Number.parseInt(node, 10) < NODE_MAJOR_MIN) {
    throw invalid(`the client needs Node ${NODE_MAJOR_MIN} or later, and this is Node ${node}`);
  }
}
