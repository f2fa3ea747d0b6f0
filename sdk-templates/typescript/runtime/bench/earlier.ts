// Builds the client of an earlier commit, for comparisons.

import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { pathToFileURL } from "node:url";

import { build } from "esbuild";

import type * as current from "../src/index.js";

export type Runtime = typeof current;

/** Takes the client's sources from Git, compiles them, and returns the main module's URL. */
export async function buildRuntime(commit: string): Promise<string> {
  const folder = "build/earlier";
  const archive = execFileSync("git", ["archive", commit, "src"], { maxBuffer: Infinity });
  mkdirSync(folder, { recursive: true });
  execFileSync("tar", ["-x", "-C", folder], { input: archive });

  await build({ entryPoints: [`${folder}/src/*.ts`], outdir: folder, format: "esm" });
  return pathToFileURL(`${folder}/index.js`).href;
}
