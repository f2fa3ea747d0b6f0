// The runtime as users see it. Generated code sits on `makeQueue`, `makeResultQueue` and `makeService`.

export { Admin, type DeadLetterChoice, type QueueOptionsInit } from "./admin.js";
export type { ReconnectOptions } from "./backoff.js";
export {
  type AnyClient,
  type CallOptions,
  Client,
  type ClientFor,
  type ConnectOptions,
  type FetchOptions,
  type GeneratedFor,
  type Handler,
  type Replied,
  type Settlement,
  VERSION,
  connectClient,
} from "./client.js";
export { DeadLetter, type DeadLetterFilter, type DeadLetterReason } from "./dead_letters.js";
export { Delivery, type NackOptions, StoredMessage } from "./delivery.js";
export type { ConnectionState } from "./connection.js";
export {
  AbortedError,
  BatchError,
  type BrokenRule,
  ClosedError,
  ConnectError,
  DecodeError,
  DisconnectedError,
  type ErrorCode,
  FaultError,
  ProtocolError,
  QwerqError,
  RefusedError,
  UnavailableError,
} from "./errors.js";
export type { Cancellation, HandlerLimit } from "./handlers.js";
export { type Attempt, type HookFunctions, Hooks, type Publishing } from "./hooks.js";
export type { Warner } from "./log.js";
export type { MessageInput } from "./message_input.js";
export type { OutboxOptions } from "./outbox_row.js";
export type { Part, PartCounts, Parts, PartsOptions, PublishedParts } from "./parts.js";
export type { Progress } from "./progress.js";
export type { HeadersInit, Published, PublishOptions } from "./publish.js";
export type { OutMessage, Receipt } from "./publisher.js";
export { type BatchItem, type ContractInfo, Queue, ResultQueue, makeQueue, makeResultQueue } from "./queue.js";
export type { PauseOptions, QueueCounts, RedriveResult, ResumeOptions } from "./queue_controls.js";
export { type QueueOutbox, makeOutbox } from "./queue_outbox.js";
export { type CallContext, CallError, Responder, type ServeOptions } from "./responder.js";
export type { Processed } from "./results.js";
export { type JobRouter, type RouterCounts, makeRouter } from "./router.js";
export type { HandlersOf, ImplementOptions } from "./router_handlers.js";
export type { Schedule, ScheduleOptions } from "./schedules.js";
export { Service, makeService } from "./service.js";
export type { Status, StatusOptions } from "./status.js";
export type { InputOf, StrictOutbox, StrictQueue, StrictResultQueue, StrictService } from "./strict.js";
export type { SubsetOf } from "./strict_fields.js";
export { type ConsumeOptions, type Opened, type StartAt, Subscription } from "./subscription.js";
export type { Transaction as OutboxTransaction } from "./transaction.js";
export { type Dial, type Transport, type TransportEvents, dial } from "./transport.js";
export { checkValueRules } from "./value_rules.js";
export {
  type BatchOptions,
  type HandleOptions,
  type HandlerContext,
  RejectError,
  RetryError,
  SharedLimit,
  SnoozeError,
  Worker,
  type WorkerOptions,
  isSnooze,
} from "./worker.js";
