// Parses human-readable durations and sizes into the numbers that the API takes. `none` is 0.

// In nanoseconds. The syntax is that of `proto/src/duration.rs`.
const DURATIONS = { ns: 1, us: 1e3, "\u00b5s": 1e3, "\u03bcs": 1e3, ms: 1e6, s: 1e9, m: 60e9, h: 3600e9, d: 86_400e9 };
const DURATION_TERM = /(\d+(?:\.\d*)?|\.\d+)\s*(ns|[u\u00b5\u03bc]s|ms|s|m|h|d)/gy;
const SIZES = { "": 1, B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3, TiB: 1024 ** 4 };

/** Parses a duration into milliseconds, rounding up. */
export function duration(text) {
  const written = text.trim().replace(/^\+/, "");
  if (written === "none" || written === "0") return 0;
  if (/^\d+$/.test(written)) throw new Error(`${written} needs a unit, as in ${written}ms or ${written}s`);

  const terms = [...written.matchAll(DURATION_TERM)];
  if (terms.length === 0 || terms.map(([term]) => term).join("") !== written) {
    throw new Error(`${JSON.stringify(text)} is written as 500ms, 30s, 5m, 2h, 7d or none`);
  }
  const nanos = terms.reduce((sum, [, number, unit]) => sum + Math.round(Number(number) * DURATIONS[unit]), 0);
  return Math.ceil(nanos / 1e6);
}

/** Parses a size into bytes. */
export function size(text) {
  const written = text.trim();
  if (written === "none") return 0;

  const [, number, unit] = /^(\d+)\s*([A-Za-z]*)$/.exec(written) ?? [];
  const factor = SIZES[unit];
  if (number === undefined || factor === undefined) {
    throw new Error(`${JSON.stringify(text)} is written as 64KiB, 1MiB, 10GiB, plain bytes or none`);
  }
  return integer(BigInt(number) * BigInt(factor));
}

/** Parses a count. */
export function number(text) {
  const written = text.trim().replaceAll(",", "");
  if (written === "none") return 0;
  if (written === "auto") return written;
  if (!/^\d+$/.test(written)) throw new Error(`${JSON.stringify(text)} is not a number`);
  return integer(BigInt(written));
}

/**
 * Returns a value that serializes as exactly this integer.
 * @param {bigint} value
 */
function integer(value) {
  return Number.isSafeInteger(Number(value)) ? Number(value) : json(String(value));
}

/** Parses a message priority. */
export function priority(text) {
  if (!/^\d$/.test(text.trim())) throw new Error(`${JSON.stringify(text)} is not a priority; use 0 to 9, where 9 goes first`);
  return Number(text);
}

/** Parses JSON, preserving numbers as written, because a JavaScript number cannot hold every 64-bit integer. */
export function json(text) {
  return JSON.parse(text, (_, value, context) => {
    if (typeof value !== "number") return value;
    if (context && JSON.rawJSON) return JSON.rawJSON(context.source);
    if (Number.isInteger(value) && !Number.isSafeInteger(value)) throw new Error("put a number as large as this into quotes");
    return value;
  });
}

/**
 * Returns the text of a number that `json` has preserved, or undefined for any other value.
 * @param {unknown} value
 * @returns {string | undefined}
 */
export function numberText(value) {
  return JSON.isRawJSON?.(value) ? value.rawJSON : undefined;
}

/** Checks the syntax of a rate such as `10/s`. The broker validates its numbers. */
export function rate(text) {
  if (!/^\d+\/[\d.a-z\u00b5\u03bc]*[a-z]$/.test(text)) throw new Error(`${JSON.stringify(text)} is not a rate; write 10/s, 100/m or 500/h`);
  return text;
}

/**
 * Returns the milliseconds between two messages at a valid rate.
 * @param {string} text
 */
export function intervalMs(text) {
  const [count, period] = text.split("/");
  return duration(/^[\d.]/.test(period) ? period : `1${period}`) / Number(count);
}
