// Seeded random models, each with a function that draws its values.

import { z } from "zod";

interface Kind {
  model: z.ZodType;
  draw: () => unknown;
}

let state = 20_270_105;

/** Returns a number below `limit`, from Lehmer's generator. */
function below(limit: number): number {
  state = (state * 48_271) % 2_147_483_647;
  return state % limit;
}

function pick<T>(values: readonly T[]): T {
  return values[below(values.length)] as T;
}

function oneOf(model: z.ZodType, ...values: unknown[]): Kind {
  return { model, draw: () => pick(values) };
}

const TEXTS = ["", "a", "0", "null", "\ufeffa", "é\0"];
const SCALARS = [
  oneOf(z.boolean(), false, true),
  oneOf(z.int(), 0, -1, 120, Number.MAX_SAFE_INTEGER),
  oneOf(z.number(), 0, 0.1, 2 ** 60, 1e300),
  oneOf(z.string(), ...TEXTS),
  oneOf(z.enum(["a", "b"]), "a", "b"),
  oneOf(z.iso.datetime(), "2026-01-31T09:30:00.5Z"),
  oneOf(z.union([z.int(), z.string()]), 0, "", "7"),
  oneOf(z.json(), null, 0, "", false, [], {}, { a: [null] }),
];

function orElse(kind: Kind, model: z.ZodType, ...others: unknown[]): Kind {
  return { model, draw: () => (below(5) < 3 ? kind.draw() : pick(others)) };
}

function randomKind(depth: number): Kind {
  const shape = pick(["scalar", "scalar", "array", "record", "nullable", "object"]);
  if (depth === 0 || shape === "scalar") {
    return pick(SCALARS);
  }
  if (shape === "object") {
    return randomObject(3, depth - 1);
  }

  const inner = randomKind(depth - 1);
  const items = (): unknown[] => Array.from({ length: below(3) }, inner.draw);
  if (shape === "array") {
    return { model: z.array(inner.model), draw: items };
  }
  if (shape === "record") {
    return {
      model: z.record(z.string(), inner.model),
      draw: () => Object.fromEntries(items().map((item) => [pick(TEXTS), item])),
    };
  }
  return orElse(inner, inner.model.nullable(), null);
}

/** Returns a property that is required, may be omitted, or has a default. */
function randomProperty(depth: number): Kind {
  const kind = randomKind(depth);
  return pick([
    kind,
    orElse(kind, kind.model.optional(), undefined),
    orElse(kind, kind.model.nullish(), undefined, null),
    orElse(kind, kind.model.default(kind.model.parse(kind.draw())), undefined),
  ]);
}

function randomObject(size: number, depth: number): Kind {
  const kinds = Array.from({ length: size }, (_, at) => [`f${at}`, randomProperty(depth)] as const);
  const entries = (): (readonly [string, unknown])[] =>
    kinds.map(([key, { draw }]) => [key, draw()] as const);
  return {
    model: z.object(Object.fromEntries(kinds.map(([key, { model }]) => [key, model]))),
    draw: () => Object.fromEntries(entries().filter(([, value]) => value !== undefined)),
  };
}

export const kinds: Kind[] = Array.from({ length: 12 }, () => randomObject(10, 3));

export const models: Record<string, [z.ZodType, unknown[]]> = Object.fromEntries(
  kinds.map(({ model }, at) => [`Model${at}`, [model, []]]),
);
