// The frame codec and the messages against docs/reference/protocol.md and its test vectors: every vector both ways, every refusal, every opcode.

import { equals, fromBinary, fromJson, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, JsonObject } from "@bufbuild/protobuf";
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { QwerqError } from "../src/errors.js";
import { FrameDecoder, encodeFrame } from "../src/frame.js";
import * as Opcode from "../src/opcode.js";
import * as ofBrokers from "../src/wire_broker_pb.js";
import * as wire from "../src/wire_pb.js";
import { decodeSuccessors } from "../src/successors.js";
import { opcodeName } from "./support/opcode_name.js";

// From build/test/ to the root of the repository.
const page = readFileSync(new URL("../../../../../docs/reference/protocol.md", import.meta.url), "utf8");
const vectors = readFileSync(new URL("../../../../../proto/tests/vectors.md", import.meta.url), "utf8");

/** The message that each opcode carries, from the table. */
const carried: ReadonlyMap<string, string> = new Map(
  [...page.matchAll(/^\| 0x[0-9a-f]{2} \| ([A-Z_]+) \| \w+ \| `(\w+)` \|/gm)].map((row) => [row[1] ?? "", row[2] ?? ""]),
);

/** The values of enums, which are numbers to this client. */
const values: ReadonlyMap<string, string> = new Map(
  [...page.matchAll(/^\| (\d+) \| `([A-Z_]+)` \|/gm)].map(([, number = "", name = ""]) => [name, number]),
);

/** What this client has no descriptors of. */
const FOREIGN =
  /^((Audit|Backup|Change|Client|Cluster|Control|History|Lane|Message(?!Status)|Record|Retrying|Schedule|Status|Stored|Token)\w*|DeadLetterKinds|Defined?|Dump|Find|Found|Parts|PeekDelayed|QueueCopy|QueuePurge|Refusals|SchemaChanged|SchemaCounts|SetRelease)$/;

const generator = readFileSync(new URL("../../../../../codegen/tests/typescript.rs", import.meta.url), "utf8");
const unusedTable = /^const UNUSED_FIELDS.*?^\];/ms.exec(generator)?.[0] ?? "";

/** The fields that its descriptors leave out, by message. The program that writes them has the list. */
const unused: ReadonlyMap<string, string[]> = new Map(
  [...unusedTable.matchAll(/^ +\(\s*"(\w+)",\s+&(\[[^\]]*\]),?\s*\),$/gm)].map(
    ([, message = "", fields = ""]) => [message, JSON.parse(fields.replace(/,\s*\]/, "]")) as string[]],
  ),
);

/** Deletes those fields from a message in JSON, and says whether it had any. */
function deleteUnused(schema: DescMessage, json: JsonObject): boolean {
  const own = (unused.get(schema.name) ?? []).filter((name) => name in json && delete json[name]);
  const inner = schema.fields.flatMap(({ name, message }) =>
    [json[name] ?? []].flat().filter((value) => message !== undefined && deleteUnused(message, value as JsonObject)),
  );
  return own.length + inner.length > 0;
}

function schemaOf(opcode: string): DescMessage {
  const schema = ({ ...wire, ...ofBrokers } as unknown as Record<string, DescMessage>)[`${carried.get(opcode)}Schema`];
  assert.ok(schema, `the page says what ${opcode} carries`);
  return schema;
}

function bytesOf(hex: string): Uint8Array {
  return Uint8Array.from(hex.replace(/\s/g, "").match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
}

function blocks(kind: string): { attributes: Map<string, string>; text: string }[] {
  return [...vectors.matchAll(new RegExp(`^\`\`\`${kind} (.*)\\n([^]*?)^\`\`\`$`, "gm"))].map(([, head = "", text = ""]) => ({
    attributes: new Map(head.split(" ").map((pair) => pair.split("=") as [string, string])),
    text,
  }));
}

test("the_opcode_table_agrees", () => {
  const rows = [...page.matchAll(/^\| 0x([0-9a-f]{2}) \| ([A-Z_]+) \|/gm)];
  assert.equal(rows.length, Object.keys(Opcode).length);
  for (const [, number = "", name] of rows) {
    assert.equal(opcodeName(Number.parseInt(number, 16)), name);
  }
});

test("every_error_code_of_the_broker_is_in_the_type", () => {
  const index = readFileSync(new URL("../../../../../docs/errors/README.md", import.meta.url), "utf8");
  const rows = [...index.matchAll(/^\| \d{4} \| \[([a-z-]+)\]/gm)].map((row) => row[1]);
  const source = readFileSync(new URL("../../src/codes.ts", import.meta.url), "utf8");
  const codes = [...source.matchAll(/^  \| "([a-z-]+)"/gm)].map((line) => line[1]);
  assert.deepEqual(codes, rows);
});

test("every_vector_reads_and_writes_as_it_says", () => {
  const frames = blocks("vector");
  assert.ok(frames.length >= Object.keys(Opcode).length, `${frames.length} vectors`);
  for (const { attributes, text } of frames) {
    const name = attributes.get("name");
    const split = text.indexOf("\n\n");
    const opcode = attributes.get("opcode") ?? "";
    if (FOREIGN.test(carried.get(opcode) ?? "")) {
      continue;
    }
    const schema = schemaOf(opcode);
    const json = text.slice(0, split).replace(/"([A-Z]+_[A-Z_]+)"/g, (word, name: string) => values.get(name) ?? word);
    const fields = JSON.parse(json) as JsonObject;
    const hasUnused = deleteUnused(schema, fields);
    const expected = fromJson(schema, fields);
    const bytes = bytesOf(text.slice(split));
    const decoder = new FrameDecoder(16 * 1024 * 1024);
    decoder.push(bytes);
    const frame = decoder.next();
    assert.ok(frame, name);
    assert.equal(opcodeName(frame.opcode), opcode, name);
    const correlated = attributes.get("correlated");
    assert.equal(frame.requestId, correlated === undefined ? undefined : Number(correlated), name);
    assert.ok(equals(schema, fromBinary(schema, frame.payload), expected), name);
    const payload = hasUnused ? toBinary(schema, fromBinary(schema, frame.payload, { readUnknownFields: false })) : frame.payload;
    assert.deepEqual(toBinary(schema, expected), Uint8Array.from(payload), name);
    assert.deepEqual(encodeFrame(frame.opcode, frame.requestId, frame.payload), bytes, name);
    assert.equal(decoder.next(), undefined, name);
  }
});

test("the_other_nodes_of_a_cluster_are_read_as_the_page_says", () => {
  const text = blocks("vector").find(({ attributes }) => attributes.get("name") === "cluster-status-response")?.text ?? "";
  const split = text.indexOf("\n\n");
  const status = JSON.parse(text.slice(0, split)) as { node_id: string; members: { id: string; client_address?: string; http_address?: string }[] };
  const decoder = new FrameDecoder(16 * 1024 * 1024);
  decoder.push(bytesOf(text.slice(split)));
  const others = status.members.filter(({ id }) => id !== status.node_id);
  assert.ok(others.length > 0);
  assert.deepEqual(
    decodeSuccessors(decoder.next()?.payload ?? new Uint8Array(0)),
    others.map(({ client_address: leader = "", http_address = "" }) => ({ leader, leader_http: http_address })),
  );
});

test("a_frame_is_read_whatever_pieces_it_comes_in", () => {
  const frames = blocks("vector").map(({ text }) => bytesOf(text.slice(text.indexOf("\n\n"))));
  for (const step of [1, 5, 7, 64]) {
    const decoder = new FrameDecoder(16 * 1024 * 1024);
    const got: Uint8Array[] = [];
    const stream = Uint8Array.from(frames.flatMap((frame) => [...frame]));
    for (let at = 0; at < stream.length; at += step) {
      decoder.push(stream.slice(at, at + step));
      for (let frame = decoder.next(); frame !== undefined; frame = decoder.next()) {
        got.push(encodeFrame(frame.opcode, frame.requestId, frame.payload));
      }
    }
    assert.deepEqual(got, frames);
  }
});

test("bytes_that_are_no_frame_are_refused_by_their_header", () => {
  for (const { attributes, text } of blocks("refused")) {
    const decoder = new FrameDecoder(Number(attributes.get("limit")));
    decoder.push(bytesOf(text));
    assert.throws(
      () => decoder.next(),
      (error) => error instanceof QwerqError && error.code === attributes.get("error"),
      attributes.get("name"),
    );
  }
});
