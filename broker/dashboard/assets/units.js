// Lengths of time and sizes as people write them, as the numbers that the API takes. `none` is 0.

const DURATIONS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const SIZES = { "": 1, B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3, TiB: 1024 ** 4 };

function parsed(text, units, example) {
  const written = text.trim();
  if (written === "none" || written === "0") return 0;
  const [, number, unit] = /^(\d+)\s*([A-Za-z]*)$/.exec(written) ?? [];
  const factor = units[unit];
  if (number === undefined || factor === undefined) throw new Error(`${JSON.stringify(text)} is written as ${example}`);
  return Number(number) * factor;
}

/** Milliseconds. */
export const duration = (text) => parsed(text, DURATIONS, "500ms, 30s, 5m, 2h, 7d or none");

/** Bytes. */
export const size = (text) => parsed(text, SIZES, "64KiB, 1MiB, 10GiB, plain bytes or none");

/** A number of things. */
export function number(text) {
  const written = text.trim().replaceAll(",", "");
  if (written === "none") return 0;
  if (written === "auto") return written;
  if (!/^\d+$/.test(written)) throw new Error(`${JSON.stringify(text)} is not a number`);
  return Number(written);
}

/** The priority of a message. */
export function priority(text) {
  if (!/^\d$/.test(text.trim())) throw new Error(`${JSON.stringify(text)} is not a priority; use 0 to 9, where 9 goes first`);
  return Number(text);
}

/** A value in JSON. A number stays as it is written, because a JavaScript number cannot hold every 64-bit integer. */
export function json(text) {
  return JSON.parse(text, (_, value, context) => {
    if (typeof value !== "number") return value;
    if (context && JSON.rawJSON) return JSON.rawJSON(context.source);
    if (Number.isInteger(value) && !Number.isSafeInteger(value)) throw new Error("put a number as large as this into quotes");
    return value;
  });
}

/** A rate such as `10/s`. The broker reads it, and says what is wrong with its numbers. */
export function rate(text) {
  if (!/^\d+\/\d*[a-z]+$/.test(text)) throw new Error(`${JSON.stringify(text)} is not a rate; write 10/s, 100/m or 500/h`);
  return text;
}
