// The other nodes of a cluster, as CLUSTER_STATUS_RESPONSE lists them: where another leader may be while the one that led does not answer.

import type { BinaryReader } from "@bufbuild/protobuf/wire";

import { hasField, readPayload } from "./wire_codec.js";

/** Where a node serves clients if it leads, as `leaderAddress` takes it. */
export type Successor = { leader: string; leader_http: string };

// Field numbers times eight, plus the wire type: 0 for varints, 2 for what has a length.
const NODE_ID = 0x10;
const MEMBERS = 0x62;
const MEMBER_ID = 0x08;
const MEMBER_CLIENT_ADDRESS = 0x1a;
const MEMBER_HTTP_ADDRESS = 0x22;

/** All nodes but the one that answers. */
export function decodeSuccessors(payload: Uint8Array): Successor[] {
  return readPayload(payload, readSuccessors);
}

function readSuccessors(reader: BinaryReader): Successor[] {
  const successors = new Map<number, Successor>();
  let self = 0;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag === NODE_ID) {
      self = Number(reader.uint64());
    } else if (tag === MEMBERS) {
      readMember(reader, successors);
    } else {
      reader.skip(tag & 7);
    }
  }
  successors.delete(self);
  return [...successors.values()];
}

function readMember(reader: BinaryReader, members: Map<number, Successor>): void {
  const member = { leader: "", leader_http: "" };
  const end = reader.uint32() + reader.pos;
  while (hasField(reader, end)) {
    const tag = reader.uint32();
    if (tag === MEMBER_ID) {
      members.set(Number(reader.uint64()), member);
    } else if (tag === MEMBER_CLIENT_ADDRESS) {
      member.leader = reader.string();
    } else if (tag === MEMBER_HTTP_ADDRESS) {
      member.leader_http = reader.string();
    } else {
      reader.skip(tag & 7);
    }
  }
}
