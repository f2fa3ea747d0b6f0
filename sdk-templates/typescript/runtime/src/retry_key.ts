// Keys of a client's own, for publishes that may have to go out twice: the broker may be gone with the answer on its way.
//
// The broker tells such keys from the users' and keeps them in another memory: a few for each client instead of one for each message.
// docs/reference/protocol.md has their form. The caller's own idempotency keys are not this file's.

/** What such a key begins with. */
const MARK = "\u0001";

/** Random bytes that name a client, in eight characters. */
const CLIENT_BYTES = 6;

/** The broker keeps so many of a client's latest numbers at most; what is older may be stored twice. */
const NUMBERS_KEPT = 65_536;

/** How long a publish whose connection was lost is retried. The broker remembers its key for longer. */
export const RETRY_BUDGET_MS = 120_000;

const DIGIT_ZERO = 0x30;
const DOT = 0x2e;

/** The key of one publish. It writes its own bytes, because a string for each message would slow publishing by a tenth. */
export class RetryKey {
  readonly number: number;
  /** Its length in bytes. */
  readonly size: number;
  readonly #prefix: Uint8Array;
  readonly #back: number;

  constructor(prefix: Uint8Array, number: number, back: number) {
    this.number = number;
    this.size = prefix.length + digits(number) + 1 + digits(back);
    this.#prefix = prefix;
    this.#back = back;
  }

  get text(): string {
    const bytes = new Uint8Array(this.size);
    this.writeAtEnd(bytes);
    return String.fromCharCode(...bytes);
  }

  /** Writes the key into the last `size` bytes. */
  writeAtEnd(bytes: Uint8Array): void {
    const dot = writeDigits(bytes, bytes.length, this.#back) - 1;
    bytes[dot] = DOT;
    writeDigits(bytes, dot, this.number);
    bytes.set(this.#prefix, bytes.length - this.size);
  }
}

function digits(number: number): number {
  let count = 1;
  for (let limit = 10; limit <= number; limit *= 10) {
    count += 1;
  }
  return count;
}

/** Writes a decimal number that ends before `end`, and returns where it starts. */
function writeDigits(bytes: Uint8Array, end: number, number: number): number {
  let at = end;
  for (let rest = number; rest > 0 || at === end; rest = Math.floor(rest / 10)) {
    at -= 1;
    bytes[at] = DIGIT_ZERO + (rest % 10);
  }
  return at;
}

/** Numbers a client's publishes. */
export class RetryKeys {
  /** The mark and the client's random id. */
  readonly #prefix: Uint8Array;
  /** The first number that is not settled, and for each from there on whether it is. */
  #first = 1;
  #settled: boolean[] = [];
  /** Entries of `#settled` before the first number: they are taken out now and then. */
  #gone = 0;

  constructor() {
    const { crypto } = globalThis as unknown as { crypto: { getRandomValues(into: Uint8Array): Uint8Array } };
    const random = crypto.getRandomValues(new Uint8Array(CLIENT_BYTES));
    this.#prefix = new TextEncoder().encode(MARK + btoa(String.fromCharCode(...random)).replace(/\W/g, "_"));
  }

  /** The next key. It says how far back the oldest publish is whose outcome is open, so that the broker can forget those before it. */
  take(): RetryKey {
    const back = this.#settled.length - this.#gone;
    const number = this.#first + back;
    this.#settled.push(false);
    return new RetryKey(this.#prefix, number, back);
  }

  /** Its outcome is known: it will never be sent again. */
  settle(number: number): void {
    this.#settled[number - this.#first + this.#gone] = true;
    while (this.#settled[this.#gone] === true) {
      this.#gone += 1;
      this.#first += 1;
    }
    if (this.#gone * 2 > this.#settled.length) {
      this.#settled.splice(0, this.#gone);
      this.#gone = 0;
    }
  }

  /** Whether the broker still knows the number, if it ever saw it. */
  isKept(number: number): boolean {
    return this.next - number <= NUMBERS_KEPT;
  }

  /** The number of the next key. */
  get next(): number {
    return this.#first + this.#settled.length - this.#gone;
  }
}
