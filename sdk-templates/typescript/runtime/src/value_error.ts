// The error for a value that cannot be encoded unchanged. Its path is built while the encoder
// unwinds, so valid messages pay nothing for it.

/** Keys can come from user input, so their length in errors is limited. */
export const PATH_BYTES_MAX = 200;

/** A value that does not fit its field. The message never quotes it, since it may be a secret. */
export class ValueError extends Error {
  /** The path below the outermost message, such as `.lines[2].price`. */
  path = "";
}

/** Prepends a step to the path of a ValueError. Other errors are returned as they are. */
export function below(step: string, error: unknown): unknown {
  if (error instanceof ValueError) {
    error.path = step + error.path;
  }
  return error;
}

/** Returns the error for a value of the wrong type. */
export function mismatch(expected: string, value: unknown): ValueError {
  const found = typeof value === "object" ? classOf(value) : typeof value;
  return new ValueError(`expected ${expected}, got ${value === null ? "null" : found}`);
}

/** Returns the built-in class, such as `Date`. Unlike `instanceof`, this works across realms. */
export function classOf(value: unknown): string {
  const isThenable = typeof (value as { then?: unknown } | undefined)?.then === "function";
  return isThenable ? "Promise" : Object.prototype.toString.call(value).slice(8, -1);
}
