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

const Member = z.object({ note: z.string().nullable(), roles: z.array(z.string()).optional() });

// Everything that protobuf reads as absent or empty.
const Update = z.object({
  roles: z.array(z.string()).optional(),
  cc: z.array(z.email()).min(1).optional(),
  owners: z.array(z.string()).nullable(),
  required: z.array(z.string()),
  channels: z.array(z.string()).default(["mail"]),
  labels: z.record(z.string(), z.string()).optional(),
  note: z.string().nullable(),
  count: z.int().nullable(),
  title: z.string().optional(),
  referrer: z.string().nullish(),
  cleared: z.string().nullable().default(null),
  days: z.int().default(30),
  either: z.union([z.string(), z.null()]),
  lead: Member.nullable(),
  deputy: z.lazy(() => Member).optional(),
  team: z.array(Member).readonly(),
  byCity: z.record(z.string(), Member),
  both: Member.and(z.object({ age: z.int().nullable() })),
  full: Member.required(),
  choice: z.union([Member, z.array(z.int())]).nullable(),
});

const nobody = { note: null };
const sparse: z.infer<typeof Update> = {
  owners: null,
  required: [],
  channels: [],
  note: null,
  count: null,
  cleared: null,
  days: 0,
  either: null,
  lead: null,
  team: [nobody],
  byCity: { oslo: nobody },
  both: { note: null, age: null },
  full: { note: null, roles: [] },
  choice: null,
};
const filled: z.infer<typeof Update> = {
  ...sparse,
  roles: ["admin"],
  cc: ["ada@example.com"],
  owners: ["ada"],
  labels: { a: "" },
  note: "",
  count: 0,
  title: "",
  lead: nobody,
  deputy: nobody,
  choice: { note: null, roles: [] },
};

export const models: Record<string, [z.ZodType, unknown[]]> = {
  Signup: [Signup, []],
  Folder: [Folder, [{ size: 1, children: [{ size: 0, children: [] }] }]],
  Update: [Update, [sparse, filled, { ...sparse, choice: [] }]],
  Event: [Event, [{ type: "click", x: 1 }]],
  Trace: [Trace, [trace, { ...trace, level: "in-progress", input: { a: [1] } }]],
};
