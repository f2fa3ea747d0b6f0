// Opcodes as docs/reference/protocol.md writes them.

import * as Opcode from "../../src/opcode.js";

const NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(Opcode).map(([name, opcode]) => [opcode, name.replace(/(?<=[a-z])(?=[A-Z])/g, "_").replace("Go_A", "GoA").toUpperCase()]),
);

/** `PUBLISH_ACK` for 2; `undefined` for a number that the client does not know. */
export function opcodeName(opcode: number): string | undefined {
  return NAMES.get(opcode);
}
