// Hooks that write a line for each publish and each call of a handler: `connect(address, { hooks: [logging(console)] })`.

import { QwerqError } from "./errors.js";
import { reasonOf } from "./failure.js";
import { Hooks } from "./hooks.js";
import { isSnooze } from "./verdicts.js";

/** `console`, or whatever writes a line and its fields. */
export interface Logger {
  debug(line: string, fields: Readonly<Record<string, unknown>>): void;
  warn(line: string, fields: Readonly<Record<string, unknown>>): void;
}

/** `published`, `handled` and `snoozed` at the level debug, `publish failed` and `not handled` at the level warn. */
export function logging(logger: Logger): Hooks {
  return new Hooks({
    publish({ queue }) {
      const began = performance.now();
      return (result) => {
        const fields = { queue, duration_ms: since(began) };
        if (result instanceof QwerqError) {
          logger.warn("publish failed", { ...fields, code: result.code, error: result.message });
        } else {
          logger.debug("published", { ...fields, id: result.id, seq: result.seq });
        }
      };
    },
    async handle({ queue, group, messages }, next) {
      const [first] = messages;
      const which = messages.length === 1 ? { id: first?.id, seq: first?.seq, attempt: first?.attempt } : { count: messages.length };
      const began = performance.now();
      try {
        await next();
      } catch (error) {
        const fields = { queue, group, ...which, duration_ms: since(began) };
        if (isSnooze(error)) {
          logger.debug("snoozed", fields);
        } else {
          logger.warn("not handled", { ...fields, error: reasonOf(error) });
        }
        throw error;
      }
      logger.debug("handled", { queue, group, ...which, duration_ms: since(began) });
    },
  });
}

function since(began: number): number {
  return Math.round((performance.now() - began) * 10) / 10;
}
