// What a failure is called in a dead letter, in the log, or in the answer to a call: its message and those of its causes.

/** As much as the broker keeps of it, in bytes. */
const REASON_BYTES_MAX = 4096;

/** A chain is followed so far: one that leads back to itself has no end. */
const CAUSES_MAX = 16;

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

function readable(thrown: unknown, typed: boolean): string {
  try {
    return limited(withCauses(thrown, typed));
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

function limited(reason: string): string {
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(REASON_BYTES_MAX));
  return reason.slice(0, read);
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
