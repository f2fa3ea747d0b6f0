// Asks TypeScript's language server about each marked field of editor.ts, as an editor does.
// Prints the fields for which a feature fails, and then the number of fields.

import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";

/** @typedef {{ line: number, character: number }} Position */
/** @typedef {{ uri: string, range: { start: Position } }} Location */

const HEADER_END = "\r\n\r\n";
const SEVERITY_ERROR = 1;

const compilerOptions = {
  strict: true,
  skipLibCheck: true,
  module: "nodenext",
  target: "es2022",
  lib: ["es2022", "esnext.disposable"],
  types: ["node"],
};
writeFileSync("tsconfig.json", JSON.stringify({ compilerOptions, files: ["src/editor.ts"] }));

const server = spawn("node_modules/.bin/tsc", ["--lsp", "--stdio"], {
  stdio: ["pipe", "pipe", "inherit"],
});

/** @param {object} message */
function send(message) {
  const body = JSON.stringify({ jsonrpc: "2.0", ...message });
  server.stdin.write(`Content-Length: ${Buffer.byteLength(body)}${HEADER_END}${body}`);
}

/** Yields the messages that the server sends. */
async function* readMessages() {
  let pending = Buffer.alloc(0);
  for await (const chunk of server.stdout) {
    pending = Buffer.concat([pending, chunk]);
    while (pending.includes(HEADER_END)) {
      const start = pending.indexOf(HEADER_END) + HEADER_END.length;
      const end = start + Number(/\d+/.exec(pending.toString("utf8", 0, start)));
      if (pending.length < end) {
        break;
      }
      yield JSON.parse(pending.toString("utf8", start, end));
      pending = pending.subarray(end);
    }
  }
}

const messages = readMessages();
let lastId = 0;

/**
 * Sends a request, and returns its result. The server's own requests get an empty result.
 *
 * @param {string} method
 * @param {object} [params]
 */
async function request(method, params) {
  send({ id: ++lastId, method, params });
  while (true) {
    const { value: message, done } = await messages.next();
    if (done || message.error) {
      throw new Error(`${method} failed: ${message?.error.message ?? "the server has exited"}`);
    }
    if (message.method === undefined) {
      return message.result;
    }
    if (message.id !== undefined) {
      send({ id: message.id, result: null });
    }
  }
}

const file = new URL("editor.ts", import.meta.url);
const text = readFileSync(file, "utf8");
const textDocument = { uri: file.href };

await request("initialize", { processId: process.pid, rootUri: null, capabilities: {} });
send({ method: "initialized", params: {} });
send({
  method: "textDocument/didOpen",
  params: { textDocument: { ...textDocument, languageId: "typescript", version: 1, text } },
});

const marks = [...text.matchAll(/\/\*(\?|def)\*\/ (\w+)/g)];
for (const { 0: match, 1: mark, 2: name, index } of marks) {
  const before = text.slice(0, index + match.length - name.length);
  const line = before.split("\n").length - 1;
  const character = before.length - before.lastIndexOf("\n") - 1;
  const field = { textDocument, position: { line, character } };

  /** @type {Location[] | null} */
  const definitions = await request("textDocument/definition", field);
  const declared = definitions?.find(({ uri }) => uri.endsWith("_pb.ts"));
  /** @type {Location[] | null | undefined} */
  const uses =
    declared &&
    (await request("textDocument/references", {
      textDocument: { uri: declared.uri },
      position: declared.range.start,
      context: { includeDeclaration: true },
    }));
  /** @type {string} */
  const hover = (await request("textDocument/hover", field))?.contents.value ?? "";

  const features = {
    definition: declared,
    reference: uses?.some(
      ({ uri, range: { start } }) =>
        uri === file.href && start.line === line && start.character === character,
    ),
    // The server appends the comment to the type, and then the tags.
    comment: mark === "def" || /\.\n\n@generated/.test(hover),
    deprecation: mark === "def" || name !== "coupon" || hover.includes("@deprecated"),
  };
  for (const [feature, works] of Object.entries(features)) {
    if (!works) {
      console.log(`line ${line + 1}: ${name} has no ${feature}`);
    }
  }
}

/** @type {{ items: { severity: number }[] }} */
const { items } = await request("textDocument/diagnostic", { textDocument });
const errors = items.filter(({ severity }) => severity === SEVERITY_ERROR);
console.log(`${marks.length} fields, ${errors.length} errors`);

await request("shutdown");
server.stdin.end();
