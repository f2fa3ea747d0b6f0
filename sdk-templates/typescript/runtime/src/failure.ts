// What a failure is called in a dead letter, in the log, or in the answer to a call: its message and those of its causes, and its stack.

/** As much as the broker keeps of it, in bytes. */
const REASON_BYTES_MAX = 4096;

/** As much as a dead letter keeps of a stack, in bytes. */
const STACK_BYTES_MAX = 4096;

/** A chain is followed so far: one that leads back to itself has no end. */
const CAUSES_MAX = 16;

/** The search for wrapped errors ends after so many. */
const WRAPPED_MAX = 1_000;

/**
 * The message of whatever was thrown, with the messages of its causes: `the charge failed: connect ECONNREFUSED`. It is as long as the broker keeps
 * it. Never throws.
 */
export function reasonOf(thrown: unknown): string {
  return readable(thrown, false);
}

/** As `reasonOf`, with the type of each error that is no plain `Error`: `ConnectionError: refused`. */
export function typedReasonOf(thrown: unknown): string {
  return readable(thrown, true);
}

/** The stack of an error without its message, one call in each text. Never throws. */
export function framesOf(thrown: unknown): string[] {
  try {
    const stack = isError(thrown) ? (thrown.stack?.replace(thrown.message, "") ?? "") : "";
    // V8 writes `at place`, other engines `function@place`.
    return stack.split("\n").filter((line) => /^\s+at |@.*:\d/.test(line)).map((line) => line.trim());
  } catch {
    return [];
  }
}

/** What was thrown, and the errors that it wraps, outermost first. Never throws. */
export function errorsIn(thrown: unknown): unknown[] {
  const found = new Set([thrown]);
  for (const error of found) {
    try {
      if (isError(error) && found.size < WRAPPED_MAX) {
        // An AggregateError has `errors`. A SuppressedError has `suppressed` and `error`.
        const { cause, errors, suppressed, error: later } = error as Error & { errors?: unknown; suppressed?: unknown; error?: unknown };
        [cause, suppressed, later, errors].flat().filter(isError).forEach((inner) => found.add(inner));
      }
    } catch {
      // A getter may throw.
    }
  }
  return [...found];
}

/** Where an error and its causes arose, for a dead letter: the innermost calls of each, without those of the runtime. Never throws. */
export function stackOf(thrown: unknown): string {
  // In a bundle the runtime has no files of its own.
  const own = /([^ (@]+[/\\])failure\.[jt]s:/.exec(framesOf(new Error())[0] ?? "")?.[1];
  const isOwn = (frame: string): boolean => frame.includes("node:") || (own !== undefined && frame.includes(own));
  const stacks = errorsIn(thrown).slice(0, CAUSES_MAX).map((error, at) => {
    const frames = framesOf(error).filter((frame) => !isOwn(frame));
    return frames.length === 0 ? "" : [...(at === 0 ? [] : ["caused by:"]), ...frames].join("\n");
  }).filter(Boolean);
  return stacks.map((stack) => limited(stack, Math.floor(STACK_BYTES_MAX / stacks.length) - 1)).join("\n");
}

function readable(thrown: unknown, typed: boolean): string {
  try {
    return limited(withCauses(thrown, typed), REASON_BYTES_MAX);
  } catch {
    // It may be an object that leads back to itself, or have a getter that throws.
    return `unreadable ${typeof thrown}`;
  }
}

function withCauses(thrown: unknown, typed: boolean): string {
  const texts: string[] = [];
  let causes = 0;
  for (let cause = thrown; cause !== undefined && cause !== null && causes < CAUSES_MAX; cause = causeOf(cause)) {
    const [text, type] = [textOf(cause), typed ? typeOf(cause) : "Error"];
    // Many errors repeat the message of their cause.
    if (text !== "" && !texts.some((before) => before.includes(text))) {
      texts.push(type === "Error" || text.startsWith(type) ? text : `${type}: ${text}`);
    }
    causes += 1;
  }
  return texts.join(": ") || plain(thrown);
}

/** A class need not set the name of its errors. */
function typeOf(thrown: unknown): string {
  return (isError(thrown) && (thrown.name === "Error" ? thrown.constructor.name : thrown.name)) || "Error";
}

/** Under Jest the errors of Node's own modules are of another `Error`. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Object.prototype.toString.call(thrown) === "[object Error]";
}

/** The beginning of a text that has at most so many bytes. */
export function limited(text: string, bytesMax: number): string {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(bytesMax));
  return text.slice(0, read);
}

function causeOf(thrown: unknown): unknown {
  return isError(thrown) ? thrown.cause : undefined;
}

function textOf(thrown: unknown): string {
  if (!isError(thrown)) {
    return plain(thrown);
  }
  const several = thrown instanceof AggregateError ? thrown.errors.slice(0, CAUSES_MAX).map(textOf) : [];
  return [thrown.message, several.join("; ")].filter((text) => text !== "").join(": ") || thrown.name;
}

function plain(thrown: unknown): string {
  return typeof thrown === "object" ? JSON.stringify(thrown) : String(thrown);
}
