// The types of the values that `message_encoder` accepts.

import type {
  DescMessage,
  JsonObject,
  Message,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";

import type { TemporalDuration, Time } from "./time.js";

/**
 * A message to send, or some of its fields. A Timestamp may be a Date or a Temporal.Instant, a
 * Duration may be a Temporal.Duration, and a 64-bit integer may be a safe integer.
 */
export type MessageInput<D extends DescMessage> = MessageInitShape<D> | FieldsOf<MessageShape<D>>;

/** `void` if the reply `M` is `Empty`, whose handler need not return anything. */
export type VoidIfEmpty<M> = M extends Message<"google.protobuf.Empty"> ? void : never;

/** The return type of a handler that replies with `V`, an input for the message `M`. */
export type Replying<V, M> = V | VoidIfEmpty<M> | Promise<V | VoidIfEmpty<M>>;

/** The fields of the message `M`, all optional. */
export type FieldsOf<M> = {
  [K in keyof M]?: (K extends `$${string}` ? M[K] : FieldInput<M[K]>) | undefined;
};

/** The values accepted for a field that consumers read as `F`. */
export type FieldInput<F> = F extends bigint
  ? bigint | number
  : F extends Scalar
    ? F
    : F extends readonly (infer Item)[]
      ? readonly FieldInput<Item>[]
      : F extends Message<"google.protobuf.Timestamp">
        ? Time | FieldsOf<F>
        : F extends Message<"google.protobuf.Duration">
          ? TemporalDuration | FieldsOf<F>
          : F extends Message
            ? FieldsOf<F>
            : IsStruct<F> extends true
              ? JsonObjectInput
              : { [K in keyof F]: FieldInput<F[K]> };

/** A field type that has no fields of its own. */
export type Scalar = string | number | bigint | boolean | Uint8Array | undefined;

/** Whether `F` is the type that protobuf-es gives to a Struct field. */
export type IsStruct<F> = string extends keyof F ? (JsonObject extends F ? true : false) : false;

/** The JSON for a Struct. A time or a duration is sent as its ISO 8601 string. */
export interface JsonObjectInput {
  readonly [key: string]: JsonInput | undefined;
}

/** Any JSON value, a time or a duration. */
export type JsonInput =
  | string
  | number
  | boolean
  | null
  | Time
  | TemporalDuration
  | readonly JsonInput[]
  | JsonObjectInput;
