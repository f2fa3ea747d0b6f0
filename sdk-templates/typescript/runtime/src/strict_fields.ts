// The compile-time checks of an output with `strict = true`.
//
// TypeScript reports unknown keys only in an object literal that is written inside the call. So a
// strict method infers its argument's type and compares it with the message. If that finds a
// problem, the method's `this` type becomes a string such as "unknown field: lines.price", which
// the compiler prints. Changing the argument's type instead would cost completions in editors, and
// print the whole argument.

import type { Message } from "@bufbuild/protobuf";

import type { FieldInput, FieldsOf, IsStruct, Scalar } from "./message_input.js";
import type { TemporalDuration, Time } from "./time.js";

/** Marks a constraint, which the compiler falls back to if an argument does not satisfy it. */
declare const NOT_INFERRED: unique symbol;

/** The constraint for the inferred type of a message `M`. It checks the types of the values. */
export type Input<M> = FieldsOf<M> & { [NOT_INFERRED]?: never };

/**
 * `unknown` if `V` is a valid message `M`, and otherwise its problems. `R` maps each message's name
 * to its required fields.
 */
export type Check<V, M, R> = [Problems<Inferred<V>, M, R>] extends [never]
  ? unknown
  : Sentence<Problems<Inferred<V>, M, R>>;

/** Excludes the fallback, for which the compiler reports the wrong value by itself. */
export type Inferred<V> = V extends unknown
  ? typeof NOT_INFERRED extends keyof V
    ? never
    : V
  : never;

type Problem<Kind extends string = string, Path extends string = string> = [Kind, Path];

type Sentence<P> = P extends Problem ? (P[1] extends "" ? P[0] : `${P[0]}: ${P[1]}`) : never;

type Below<Key, P> = P extends Problem
  ? Problem<P[0], P[1] extends "" ? Key & string : `${Key & string}.${P[1]}`>
  : never;

/** Counts down the levels of nested messages, so that the check of a recursive type ends. */
type Shallower = [0, 0, 1, 2, 3, 4, 5, 6, 7];

/**
 * The unknown and missing fields of `V`. The `infer` gives this type a simple constraint. Without
 * it, the compiler overflows its stack when it compares two queue types.
 */
type Problems<V, F, R, Depth extends number = 8> =
  ValueProblems<V, F, R, Depth> extends infer P extends Problem ? P : never;

/** A value of type `any` is only checked at run time. */
type ValueProblems<V, F, R, Depth extends number> = unknown extends V | F
  ? never
  : Depth extends 0
    ? never
    : V extends Scalar | Time | TemporalDuration | null | void
      ? never
      : FieldProblems<V, F, R, Depth>;

type FieldProblems<V, F, R, Depth extends number> = F extends Scalar
  ? never
  : F extends readonly unknown[]
    ? V extends readonly unknown[]
      ? Problems<V[number], F[number], R, Depth>
      : never
    : F extends Message
      ? MessageProblems<V, F, R, Shallower[Depth]>
      : number extends keyof F
        ? IsStruct<F> extends true
          ? never
          : Problems<V[keyof V], F[keyof F], R, Depth>
        : CaseProblems<V, F, R, Depth>;

type CaseProblems<V, F, R, Depth extends number> = F extends { case: string; value: unknown }
  ? V extends { case: F["case"]; value: unknown }
    ? Below<F["case"], Problems<V["value"], F["value"], R, Depth>>
    : never
  : never;

type MessageProblems<V, M extends Message, R, Depth extends number> = string extends keyof V
  ? Problem<"the fields are not known", "">
  : "$unread" extends keyof V
    ? Problem<"a subset is not a whole message", "">
    : KeyProblems<V, M, R, Depth, keyof V> | Missing<V, M, RequiredKeys<M, R>>;

type KeyProblems<V, M, R, Depth extends number, K extends keyof V> = K extends
  "$typeName" | "$unknown" | symbol
  ? never
  : K extends keyof M
    ? Below<K, Problems<V[K], M[K], R, Depth>>
    : IsIgnored<V[K]> extends true
      ? never
      : Problem<"unknown field", `${K & (string | number)}`>;

/** Methods and keys that are always undefined hold no data. */
type IsIgnored<V> = unknown extends V
  ? false
  : [V] extends [undefined | ((...args: never[]) => unknown)]
    ? true
    : false;

type RequiredKeys<M extends Message, R> = R[M["$typeName"] & keyof R] & keyof M;

type Missing<V, M, K extends keyof M> = K extends string
  ? V extends Given<M, K>
    ? never
    : Problem<"missing field", K>
  : never;

/** A message field may be explicitly undefined, and a decoded message may lack it. */
type Given<M, K extends keyof M> =
  Partial<Pick<M, K>> extends Pick<M, K>
    ? Record<K, unknown> | Message
    : Record<K, NonNullable<unknown>>;

/** The fields of the message `M`, of which those listed in `R` are required. */
export type Complete<M extends Message, R> = {
  // Only a type that is mapped over `keyof` keeps the fields' declarations for an editor.
  [K in keyof Required<M> as K & RequiredKeys<M, R>]: CompleteField<M[K], R>;
} & {
  [K in keyof M as Exclude<K, RequiredKeys<M, R> | keyof Message>]?:
    CompleteField<M[K], R> | undefined;
};

type CompleteField<F, R> = F extends Scalar | Message<`google.protobuf.${string}`>
  ? FieldInput<F>
  : F extends readonly (infer Element)[]
    ? readonly CompleteField<Element, R>[]
    : F extends Message
      ? F | Complete<F, R>
      : IsStruct<F> extends true
        ? FieldInput<F>
        : { [K in keyof F]: CompleteField<F[K], R> };

/** The part of the message `M` that `Paths` select, such as `"id" | "lines.article"`. */
export type SubsetOf<M, Paths extends string> = {
  [K in keyof M as K & Head<Paths>]: Selected<M[K], K, Paths>;
} & {
  /** The fields that the payload had, but that were not decoded. */
  readonly $unread?: readonly string[];
};

type Head<Path> = Path extends `${infer First}.${string}` ? First : Path;

type Tail<Path, Key> = Path extends `${Key & string}.${infer Rest}` ? Rest : never;

type Selected<F, Key, Paths> = Key extends Paths ? F : FieldSubset<F, Tail<Paths, Key>>;

type FieldSubset<F, Paths extends string> = F extends Scalar | { case: undefined }
  ? F
  : F extends Message
    ? SubsetOf<F, Paths>
    : F extends { case: string; value: unknown }
      ? F["case"] extends Head<Paths>
        ? { case: F["case"]; value: Selected<F["value"], F["case"], Paths> }
        : never
      : { [K in keyof F]: FieldSubset<F[K], Paths> };
