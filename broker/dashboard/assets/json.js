// Reads and writes JSON without changing what the visitor has typed.

/**
 * The parts of JSON that TypeScript does not declare yet. Older browsers lack them.
 * @type {{ rawJSON?: (text: string) => unknown, isRawJSON?: (value: unknown) => boolean }}
 */
const raw = /** @type {object} */ (JSON);

/** JSON text that `encoded` passes on as it is, so that the broker judges exactly that text. */
export class Verbatim {
  /** @param {string} text Throws unless it is one JSON value. */
  constructor(text) {
    JSON.parse(text);
    this.text = text.trim();
  }
}

/**
 * Returns a message as the `body` of a request. Throws unless it is JSON, and also for `null`,
 * which in a request means that there is no `body`.
 * @param {string} text
 */
export function messageOf(text) {
  if (text.trim() === "null") throw new Error("`null` is not a message. An empty one is `{}`.");
  try {
    return new Verbatim(text);
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new Error(`This is not JSON: ${why}.`, { cause });
  }
}

/**
 * Serializes a value. The value itself and its direct members may be `Verbatim`.
 * @param {unknown} value
 * @returns {string}
 */
export function encoded(value) {
  if (value instanceof Verbatim) return value.text;
  const members = value instanceof Object ? Object.entries(value) : [];
  if (!members.some(([, member]) => member instanceof Verbatim)) return JSON.stringify(value);
  return objectOf(members.filter(([, member]) => member !== undefined)).text;
}

/**
 * Returns an object with these members, including those that share a name.
 * @param {Array<[string, unknown]>} members
 */
export function objectOf(members) {
  const texts = members.map(([name, value]) => `${JSON.stringify(name)}:${encoded(value)}`);
  return new Verbatim(`{${texts.join(",")}}`);
}

/**
 * Parses JSON, preserving numbers as written, because a JavaScript number cannot hold every 64-bit
 * integer. Throws if an object has a key twice, because only one would be kept.
 * @param {string} text
 * @returns {unknown}
 */
export function json(text) {
  /** @type {unknown} */
  const value = JSON.parse(text, preserved);
  if (keyCount(text) !== keyCount(JSON.stringify(value))) throw new Error("a key appears twice");
  return value;
}

/**
 * Returns the text of a number that `json` has preserved, or undefined for any other value.
 * @param {unknown} value
 */
export function numberText(value) {
  return raw.isRawJSON?.(value) ? JSON.stringify(value) : undefined;
}

/**
 * @param {string} _key
 * @param {unknown} value
 * @param {{ source: string }} [context]
 */
function preserved(_key, value, context) {
  if (typeof value !== "number") return value;
  if (context && raw.rawJSON) return raw.rawJSON(context.source);
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) {
    throw new Error("put a number as large as this into quotes");
  }
  return value;
}

/** @param {string} text Valid JSON. */
function keyCount(text) {
  const strings = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"\s*:?/g) ?? [];
  return strings.filter((string) => string.endsWith(":")).length;
}
