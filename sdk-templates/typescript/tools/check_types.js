// Type-checks the given JavaScript and TypeScript files in strict mode, for `cargo xtask check`.
//
// Unlike tsc, it does not report errors in the files that they import, which may be exempt. It
// also tolerates imports that exist only while a test runs, such as generated code.

import { execFileSync } from "node:child_process";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { serverFS } from "typescript-7/fs";
import * as ts from "typescript-7/sync";

/** The code of the error "Cannot find module". */
const MISSING_MODULE = 2307;

/** The errors that a missing module causes in correct code. */
const CAUSED_BY_MISSING_MODULE = new Set([
  MISSING_MODULE,
  2347, // type arguments for an untyped function
  2578, // an expected error that did not occur
  7006, // a callback's parameter has no type
  7019, // the same for a rest parameter
  7031, // the same for a destructured parameter
  18046, // `instanceof` did not narrow an unknown value
]);

/** @type {Parameters<ts.API["createProgram"]>[1]} */
const options = {
  strict: true,
  allowJs: true,
  checkJs: true,
  noEmit: true,
  jsx: ts.JsxEmit.Preserve,
  target: ts.ScriptTarget.ESNext,
  module: ts.ModuleKind.Preserve,
  moduleDetection: ts.ModuleDetectionKind.Force,
  experimentalDecorators: true,
  types: ["node"],
  typeRoots: [fileURLToPath(new URL("../runtime/node_modules/@types", import.meta.url))],
};

/**
 * @param {ts.Program} program
 * @param {string} path
 * @returns {ts.Diagnostic[]}
 */
function errorsIn(program, path) {
  if (program.getSourceFile(path) === undefined) {
    throw new Error(`cannot read ${path}`);
  }

  const errors = [
    ...program.getSyntacticDiagnostics(path),
    ...program.getSemanticDiagnostics(path),
  ];
  if (errors.some((error) => error.code === MISSING_MODULE)) {
    return errors.filter((error) => !CAUSED_BY_MISSING_MODULE.has(error.code));
  }
  return errors;
}

/**
 * Returns the files that Git does not ignore. Imports resolve only to these and to packages, so
 * that code which an earlier test has generated cannot change the result.
 *
 * @returns {Set<string>}
 */
function repositoryFiles() {
  const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
  const listed = execFileSync("git", args, { encoding: "utf8", maxBuffer: Infinity });
  return new Set(listed.split("\0").map((path) => resolve(path)));
}

const paths = process.argv.slice(2).map((path) => resolve(path));
const visible = repositoryFiles();
using api = new ts.API({
  fs: {
    fileExists: (path) => (path.includes("node_modules/") || visible.has(path)) && serverFS.useOS,
    directoryExists: serverFS.useOS,
    getAccessibleEntries: serverFS.useOS,
    readFile: serverFS.useOS,
    realpath: serverFS.useOS,
    stat: serverFS.useOS,
    writeFile: serverFS.error,
    removeFile: serverFS.error,
  },
});
const program = api.createProgram(paths, options);
const errors = [
  ...program.getProgramDiagnostics(),
  ...program.getGlobalDiagnostics(),
  ...paths.flatMap((path) => errorsIn(program, path)),
];
process.stdout.write(ts.formatDiagnostics(errors, api));
process.exitCode = errors.length > 0 ? 1 : 0;
