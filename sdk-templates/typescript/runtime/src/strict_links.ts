// Lets an editor find the declaration, comment and references of a field in a strict argument.
//
// A strict method infers its argument's type `V`, whose fields are declared by the argument itself.
// So the parameter intersects `V` with a type that is mapped over the generated message. That type
// follows the shape of `V` and has `unknown` values, so it neither accepts nor refuses anything.

import type { Message } from "@bufbuild/protobuf";

import type { IsStruct, Scalar } from "./message_input.js";
import type { Inferred } from "./strict_fields.js";
import type { TemporalDuration, Time } from "./time.js";

/** An argument of type `V` for the message `M`. In a batch, it may be paired with options. */
export type Linked<V, M> = V extends unknown
  ? [Inferred<V>] extends [never]
    ? V
    : V extends readonly [infer First, infer Options]
      ? readonly [Linked<First, M>, Options]
      : V & Links<V, M>
  : never;

/** A handler's return type `V`, which is the message `M`, nothing, or a promise of either. */
export type LinkedReturn<V, M> =
  V extends Promise<infer Value> ? Promise<Linked<Value, M>> : Linked<V, M>;

/** Mirrors the value `V` of a field of type `F`. */
type Links<V, F> = unknown extends V
  ? unknown
  : V extends Scalar | Time | TemporalDuration | null | void
    ? unknown
    : ObjectLinks<V, NonNullable<F>>;

type ObjectLinks<V, F> = [F] extends [Message]
  ? { [K in keyof F]?: K extends keyof V ? Links<V[K], F[K]> : unknown }
  : [V, F] extends [readonly (infer Item)[], readonly (infer Declared)[]]
    ? { readonly [index: number]: Links<Item, Declared> }
    : [V, F] extends [{ case: infer Case; value: infer Value }, { case: unknown }]
      ? { value: Links<Value, CaseValue<F, Case>> }
      : number extends keyof F
        ? IsStruct<F> extends true
          ? unknown
          : { [K in keyof V]: Links<V[K], F[keyof F]> }
        : unknown;

type CaseValue<F, Case> = F extends { case: Case; value: infer Value } ? Value : never;
