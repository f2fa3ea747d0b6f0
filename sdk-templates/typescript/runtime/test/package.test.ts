// What package.json promises.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";

import { VERSION } from "../src/index.js";

interface Manifest {
  readonly version: string;
  readonly typesVersions: { readonly "*": Readonly<Record<string, readonly string[]>> };
  readonly types: string;
  readonly exports: Readonly<Record<string, { readonly require: string; readonly default: string }>>;
}

const home = new URL("../../", import.meta.url);
const manifest = JSON.parse(readFileSync(new URL("package.json", home), "utf8")) as Manifest;

test("the_runtime_tells_the_version_of_its_package", () => {
  assert.equal(VERSION, manifest.version);
});

test("every_module_of_the_package_has_a_source", () => {
  for (const [name, places] of Object.entries(manifest.exports)) {
    const module = name === "." ? "index" : name.slice(2);
    assert.deepEqual(places, { require: `./dist/cjs/${module}.js`, default: `./dist/esm/${module}.js` });
    // `moduleResolution: node10` does not read `exports`.
    assert.equal(name === "." ? manifest.types : manifest.typesVersions["*"][module]?.[0], `./dist/cjs/${module}.d.ts`);
    assert.ok(existsSync(new URL(`src/${module}.ts`, home)), name);
  }
});
