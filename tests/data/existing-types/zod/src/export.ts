// Prints each model's name, schema and samples as a line of JSON.

import { z } from "zod";

import { models } from "./models.js";

for (const [name, [model, samples]] of Object.entries(models)) {
  const parsed = samples.map((sample) => model.parse(sample));
  console.log(JSON.stringify({ name, schema: z.toJSONSchema(model), samples: parsed }));
}
