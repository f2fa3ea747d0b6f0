// Generated from wire.proto by `cargo xtask bless`.

import type { GenFile, GenMessage } from "@bufbuild/protobuf/codegenv2";
import { messageDesc } from "@bufbuild/protobuf/codegenv2";
import type { Message } from "@bufbuild/protobuf";

import { wireFile } from "./wire_file.js";
export const file_qwerq_v1_wire: GenFile = /*@__PURE__*/
  wireFile(`Header nameI valueI
PublishAck resultsK*.PublishResult durabilityM contractUnknownH
PublishResult idL seqD? schemaVersionM duplicateH errorK.Error deadLetteredH replacedH lateH resentH
Error codeM nameI messageI detailsK% retryAfterMsD subscriptionM? callNotStartedH
Deliver subscriptionM messagesK*.Delivered searchedK.Searched reportBegunH
Delivered leaseIdL seqD attemptM skippedD leaseMsD idL publishedAtMsD schemaVersionM headersK*.Header orderingKeyI laneI priorityM? delayKeyI payloadL15 lastAttemptH warningI followsD? unreadableH20
Searched readD unevaluatedD reasonI leftD
Progress leaseIdL confirmH percentM textI`);

export type Header = Message<"qwerq.v1.Header"> & {
  name: string;
  value: string;
};
export const HeaderSchema: GenMessage<Header> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 0);

export type PublishAck = Message<"qwerq.v1.PublishAck"> & {
  results: PublishResult[];
  durability: number;
  contractUnknown: boolean;
};
export const PublishAckSchema: GenMessage<PublishAck> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 1);

export type PublishResult = Message<"qwerq.v1.PublishResult"> & {
  id: Uint8Array;
  seq?: bigint | undefined;
  schemaVersion: number;
  duplicate: boolean;
  error?: Error | undefined;
  deadLettered: boolean;
  replaced: boolean;
  late: boolean;
  resent: boolean;
};
export const PublishResultSchema: GenMessage<PublishResult> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 2);

export type Error = Message<"qwerq.v1.Error"> & {
  code: number;
  name: string;
  message: string;
  details: { [key: string]: string };
  retryAfterMs: bigint;
  subscription?: number | undefined;
  callNotStarted: boolean;
};
export const ErrorSchema: GenMessage<Error> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 3);

export type Deliver = Message<"qwerq.v1.Deliver"> & {
  subscription: number;
  messages: Delivered[];
  searched?: Searched | undefined;
  reportBegun: boolean;
};
export const DeliverSchema: GenMessage<Deliver> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 4);

export type Delivered = Message<"qwerq.v1.Delivered"> & {
  leaseId: Uint8Array;
  seq: bigint;
  attempt: number;
  skipped: bigint;
  leaseMs: bigint;
  id: Uint8Array;
  publishedAtMs: bigint;
  schemaVersion: number;
  headers: Header[];
  orderingKey: string;
  lane: string;
  priority?: number | undefined;
  delayKey: string;
  payload: Uint8Array;
  lastAttempt: boolean;
  warning: string;
  follows?: bigint | undefined;
  unreadable: boolean;
};
export const DeliveredSchema: GenMessage<Delivered> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 5);

export type Searched = Message<"qwerq.v1.Searched"> & {
  read: bigint;
  unevaluated: bigint;
  reason: string;
  left: bigint;
};
export const SearchedSchema: GenMessage<Searched> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 6);

export type Progress = Message<"qwerq.v1.Progress"> & {
  leaseId: Uint8Array;
  confirm: boolean;
  percent: number;
  text: string;
};
export const ProgressSchema: GenMessage<Progress> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 7);

