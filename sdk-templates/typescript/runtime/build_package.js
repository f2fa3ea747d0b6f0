// Builds what the npm package holds: every module as an ES module and as CommonJS, with its types. `npm pack` calls it.

import { execFileSync } from "node:child_process";
import { copyFileSync, cpSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

process.chdir(fileURLToPath(new URL(".", import.meta.url)));
rmSync("dist", { recursive: true, force: true });

const tsc = fileURLToPath(new URL("bin/tsc", import.meta.resolve("typescript/package.json")));
execFileSync(process.execPath, [tsc, "--project", "tsconfig.package.json"], { stdio: "inherit" });

const sources = readdirSync("src").map((name) => `src/${name}`);
await build({ entryPoints: sources, outdir: "dist/cjs", format: "cjs", platform: "node", target: "node26" });
cpSync("dist/esm", "dist/cjs", { recursive: true, filter: (path) => !path.endsWith(".js") });
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
// npm leaves links out.
copyFileSync("../../../LICENSE", "LICENSE");
