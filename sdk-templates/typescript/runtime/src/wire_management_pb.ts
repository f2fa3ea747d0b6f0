// Generated from wire.proto by `cargo xtask bless`.

import type { GenFile, GenMessage } from "@bufbuild/protobuf/codegenv2";
import { messageDesc } from "@bufbuild/protobuf/codegenv2";
import type { Message } from "@bufbuild/protobuf";

import { wireFile } from "./wire_file.js";
export const file_qwerq_v1_wire: GenFile = /*@__PURE__*/
  wireFile(`Header nameI valueI
PublishItem payloadL headersK*.Header orderingKeyI ttlMsD7? laneI9 priorityM?
Done droppedD? removedD? repeatedD?
QueueOptions modeI? visibilityTimeoutMsD? maxDeliveriesM? onFailureI? retryBackoffFirstMsD? retryBackoffMaxMsD? schemaModeI? onInvalidI? compatibilityI? maxMessagesD? maxBytesD? maxAgeMsD? onFullI? dedupWindowMsD? dedupMaxKeysD? messageTtlMsD? onExpiryI? delayMsD? maxMessageBytesD? groupExpiryMsD? maxUnsettledD? laneByI? laneMaxMessagesD? maxInFlightD? rateI? laneMaxInFlightD? laneRateI? rulesI? groupsI? deadLetterQueueI? onUnmatchedI? keepFinishedMsD? keepFinishedBytesD? findByI? burstM? laneBurstM? onIncompatibleI38? uniqueUntilI?
QueueCopy nameI originI withGroupsH
QueueName nameI
QueueInfo optionsK2.QueueOptions depthD readyD5 delayedD backingOffD inFlightD
Control queueI groupI laneI? pauseK.PauseFor|change resumeH|change
PauseFor forMsD?
Controlled pauseK.Pause
Pause groupI untilMsD?
Controls pauseK2.Pause
ScheduleSet queueI nameI cronI? everyMsD? tzI? missedI? payloadL? headersK*.Header replacesHeadersH orderingKeyI? laneI? priorityM? ttlMsD? jitterMsD? fromCodeH contractL descriptorsL
ScheduleName queueI nameI contractL
ScheduleList queueI afterI
ScheduleListResponse schedulesK*.ScheduleInfo nextI
ScheduleInfo nameI2 cronI everyMsD tzI missedI messageK.PublishItem pausedH nextK*.ScheduleTime lastRunK.ScheduleRun jitterMsD20 fromCodeH contractWarningI
ScheduleTime atMsD localI
ScheduleRun scheduledForK.ScheduleTime publishedAtK.ScheduleTime seqD`);

export type Header = Message<"qwerq.v1.Header"> & {
  name: string;
  value: string;
};
export const HeaderSchema: GenMessage<Header> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 0);

export type PublishItem = Message<"qwerq.v1.PublishItem"> & {
  payload: Uint8Array;
  headers: Header[];
  orderingKey: string;
  ttlMs?: bigint | undefined;
  lane: string;
  priority?: number | undefined;
};
export const PublishItemSchema: GenMessage<PublishItem> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 1);

export type Done = Message<"qwerq.v1.Done"> & {
  dropped?: bigint | undefined;
  removed?: bigint | undefined;
  repeated?: bigint | undefined;
};
export const DoneSchema: GenMessage<Done> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 2);

export type QueueOptions = Message<"qwerq.v1.QueueOptions"> & {
  mode?: string | undefined;
  visibilityTimeoutMs?: bigint | undefined;
  maxDeliveries?: number | undefined;
  onFailure?: string | undefined;
  retryBackoffFirstMs?: bigint | undefined;
  retryBackoffMaxMs?: bigint | undefined;
  schemaMode?: string | undefined;
  onInvalid?: string | undefined;
  compatibility?: string | undefined;
  maxMessages?: bigint | undefined;
  maxBytes?: bigint | undefined;
  maxAgeMs?: bigint | undefined;
  onFull?: string | undefined;
  dedupWindowMs?: bigint | undefined;
  dedupMaxKeys?: bigint | undefined;
  messageTtlMs?: bigint | undefined;
  onExpiry?: string | undefined;
  delayMs?: bigint | undefined;
  maxMessageBytes?: bigint | undefined;
  groupExpiryMs?: bigint | undefined;
  maxUnsettled?: bigint | undefined;
  laneBy?: string | undefined;
  laneMaxMessages?: bigint | undefined;
  maxInFlight?: bigint | undefined;
  rate?: string | undefined;
  laneMaxInFlight?: bigint | undefined;
  laneRate?: string | undefined;
  rules?: string | undefined;
  groups?: string | undefined;
  deadLetterQueue?: string | undefined;
  onUnmatched?: string | undefined;
  keepFinishedMs?: bigint | undefined;
  keepFinishedBytes?: bigint | undefined;
  findBy?: string | undefined;
  burst?: number | undefined;
  laneBurst?: number | undefined;
  onIncompatible?: string | undefined;
  uniqueUntil?: string | undefined;
};
export const QueueOptionsSchema: GenMessage<QueueOptions> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 3);

export type QueueCopy = Message<"qwerq.v1.QueueCopy"> & {
  name: string;
  origin: string;
  withGroups: boolean;
};
export const QueueCopySchema: GenMessage<QueueCopy> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 4);

export type QueueName = Message<"qwerq.v1.QueueName"> & {
  name: string;
};
export const QueueNameSchema: GenMessage<QueueName> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 5);

export type QueueInfo = Message<"qwerq.v1.QueueInfo"> & {
  options?: QueueOptions | undefined;
  depth: bigint;
  ready: bigint;
  delayed: bigint;
  backingOff: bigint;
  inFlight: bigint;
};
export const QueueInfoSchema: GenMessage<QueueInfo> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 6);

export type Control = Message<"qwerq.v1.Control"> & {
  queue: string;
  group: string;
  lane?: string | undefined;
  change: {
    value: PauseFor;
    case: "pause";
  } | {
    value: boolean;
    case: "resume";
  } | { case: undefined; value?: undefined };
};
export const ControlSchema: GenMessage<Control> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 7);

export type PauseFor = Message<"qwerq.v1.PauseFor"> & {
  forMs?: bigint | undefined;
};
export const PauseForSchema: GenMessage<PauseFor> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 8);

export type Controlled = Message<"qwerq.v1.Controlled"> & {
  pause?: Pause | undefined;
};
export const ControlledSchema: GenMessage<Controlled> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 9);

export type Pause = Message<"qwerq.v1.Pause"> & {
  group: string;
  untilMs?: bigint | undefined;
};
export const PauseSchema: GenMessage<Pause> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 10);

export type Controls = Message<"qwerq.v1.Controls"> & {
  pause?: Pause | undefined;
};
export const ControlsSchema: GenMessage<Controls> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 11);

export type ScheduleSet = Message<"qwerq.v1.ScheduleSet"> & {
  queue: string;
  name: string;
  cron?: string | undefined;
  everyMs?: bigint | undefined;
  tz?: string | undefined;
  missed?: string | undefined;
  payload?: Uint8Array | undefined;
  headers: Header[];
  replacesHeaders: boolean;
  orderingKey?: string | undefined;
  lane?: string | undefined;
  priority?: number | undefined;
  ttlMs?: bigint | undefined;
  jitterMs?: bigint | undefined;
  fromCode: boolean;
  contract: Uint8Array;
  descriptors: Uint8Array;
};
export const ScheduleSetSchema: GenMessage<ScheduleSet> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 12);

export type ScheduleName = Message<"qwerq.v1.ScheduleName"> & {
  queue: string;
  name: string;
  contract: Uint8Array;
};
export const ScheduleNameSchema: GenMessage<ScheduleName> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 13);

export type ScheduleList = Message<"qwerq.v1.ScheduleList"> & {
  queue: string;
  after: string;
};
export const ScheduleListSchema: GenMessage<ScheduleList> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 14);

export type ScheduleListResponse = Message<"qwerq.v1.ScheduleListResponse"> & {
  schedules: ScheduleInfo[];
  next: string;
};
export const ScheduleListResponseSchema: GenMessage<ScheduleListResponse> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 15);

export type ScheduleInfo = Message<"qwerq.v1.ScheduleInfo"> & {
  name: string;
  cron: string;
  everyMs: bigint;
  tz: string;
  missed: string;
  message?: PublishItem | undefined;
  paused: boolean;
  next: ScheduleTime[];
  lastRun?: ScheduleRun | undefined;
  jitterMs: bigint;
  fromCode: boolean;
  contractWarning: string;
};
export const ScheduleInfoSchema: GenMessage<ScheduleInfo> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 16);

export type ScheduleTime = Message<"qwerq.v1.ScheduleTime"> & {
  atMs: bigint;
  local: string;
};
export const ScheduleTimeSchema: GenMessage<ScheduleTime> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 17);

export type ScheduleRun = Message<"qwerq.v1.ScheduleRun"> & {
  scheduledFor?: ScheduleTime | undefined;
  publishedAt?: ScheduleTime | undefined;
  seq: bigint;
};
export const ScheduleRunSchema: GenMessage<ScheduleRun> = /*@__PURE__*/ messageDesc(file_qwerq_v1_wire, 18);

