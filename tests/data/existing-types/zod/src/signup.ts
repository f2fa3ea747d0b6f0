import { z } from "zod";

export const Signup = z.object({
  email: z.email(),
  seats: z.int(),
  referrer: z.string().nullish(),
  tags: z.array(z.string()).optional(),
});
