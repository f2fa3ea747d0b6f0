// Varied models, each with samples that survive a round trip unchanged.

import { z } from "zod";

import { Signup } from "./signup.js";

const Address = z.object({ street: z.string(), "zip-code": z.int() }).meta({ id: "Address" });

const Folder = z.object({
  size: z.int(),
  get children() {
    return z.array(Folder);
  },
});

const Event = z.discriminatedUnion("type", [
  z.object({ type: z.literal("click"), x: z.number() }),
  z.object({ type: z.literal("key"), code: z.string() }),
]);

const Trace = z.object({
  id: z.uuid().describe("The trace's ID.\nIt is unique."),
  at: z.iso.datetime({ local: true }),
  level: z.enum(["debug", "in-progress"]).nullish(),
  version: z.literal([1, 2]),
  user_id: z.string(),
  userId: z.boolean(),
  home: Address,
  offices: z.record(z.string(), Address),
  counts: z.record(z.string(), z.int()),
  event: Event,
  point: z.tuple([z.number(), z.string()]),
  matrix: z.array(z.array(z.int())),
  gaps: z.array(z.string().nullable()),
  input: z.json(),
  metadata: z.record(z.string(), z.unknown()),
  loose: z.looseObject({ known: z.string() }),
  both: z.object({ a: z.int() }).and(z.object({ b: z.string() })),
  empty: z.object({}),
});

const home = { street: "", "zip-code": 0 };
const trace: z.infer<typeof Trace> = {
  id: "7c9e6679-7425-40de-944b-e07fc1f90ae7",
  at: "2026-01-31T09:30:00",
  version: 2,
  user_id: "17",
  userId: false,
  home,
  offices: { north: home },
  counts: { large: Number.MAX_SAFE_INTEGER },
  event: { type: "key", code: "a" },
  point: [0.5, "m"],
  matrix: [[1], []],
  gaps: ["a", null],
  input: null,
  metadata: { nothing: null },
  loose: { known: "", other: 1 },
  both: { a: -1, b: "" },
  empty: {},
};

export const models: Record<string, [z.ZodType, unknown[]]> = {
  Signup: [Signup, []],
  Folder: [Folder, [{ size: 1, children: [{ size: 0, children: [] }] }]],
  Event: [Event, [{ type: "click", x: 1 }]],
  Trace: [Trace, [trace, { ...trace, level: "in-progress", input: { a: [1] } }]],
};
