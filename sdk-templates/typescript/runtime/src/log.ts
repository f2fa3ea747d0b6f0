// What a client says about things that go wrong. Repeats are folded, and text from outside cannot begin a line. `logging` has the hooks that
// write a line for every message.

import { framesOf, typedReasonOf } from "./failure.js";
import { background } from "./shutdown.js";

/** Repeats of a line are counted for so long. */
export const FOLD_MS = 10_000;

/** Different lines that are counted at once. Further ones are folded by their event alone. */
const LINES_MAX = 256;

/** Where the lines go. */
export interface Warner {
  warn(line: string): void;
}

/** What a line is about. */
export interface About {
  readonly queue?: string;
  /** The message's id. */
  readonly id?: string | undefined;
  readonly attempt?: number | undefined;
  /** The cause, in words. */
  readonly why?: string;
  /** What was thrown. The line has its stack. */
  readonly thrown?: unknown;
  /** The line is no repeat of one about another message. */
  readonly unique?: boolean;
}

interface Folded {
  readonly line: string;
  repeats: number;
  timer: ReturnType<typeof setTimeout>;
}

/** The log of one client. */
export class Log {
  readonly #warner: Warner;
  readonly #folded = new Map<string, Folded>();
  readonly #said = new Set<string>();

  constructor(warner: Warner) {
    this.#warner = warner;
  }

  /** Writes the first of like lines at once, and later their count. `event` is a constant. Lines are alike if only messages and numbers differ. */
  warn(event: string, about: About = {}): void {
    const { queue, id, attempt } = about;
    const why = "thrown" in about ? typedReasonOf(about.thrown) : about.why;
    let key = [event, queue, about.unique === true ? id : "", why?.replace(/\d+/g, "")].join();
    if (!this.#folded.has(key) && this.#folded.size >= LINES_MAX) {
      key = event;
    }
    const known = this.#folded.get(key);
    if (known !== undefined) {
      known.repeats += 1;
      return;
    }
    const facts = [queue && `queue ${queue}`, id && `message ${id}`, attempt && `attempt ${attempt}`].filter(Boolean).join(", ");
    const line = escaped(`qwerq: ${event}${facts && ` (${facts})`}${why ? `: ${why}` : ""}`);
    this.#folded.set(key, { line: key === event ? `qwerq: ${event}` : line, repeats: 0, timer: background(() => this.#count(key), FOLD_MS) });
    this.#write([line, ...framesOf(about.thrown).map(escaped)].join("\n    "));
  }

  /** Writes a line only the first time. */
  warnOnce(event: string, about: About): void {
    if (!this.#said.has(event)) {
      this.#said.add(event);
      this.warn(event, about);
    }
  }

  /** Writes each distinct line once. Beyond `LINES_MAX` of them, further ones are folded instead. */
  warnDistinct(event: string, queue: string, why: string): void {
    const line = `qwerq: ${event} (queue ${queue}): ${why}`;
    if (this.#said.has(line)) {
      return;
    }
    if (this.#said.size < LINES_MAX) {
      this.#said.add(line);
      this.#write(escaped(line));
    } else {
      this.warn(event, { queue, why });
    }
  }

  /** Writes a warning that the broker has sent, if any, once. */
  warnFromBroker(queue: string, text: string | undefined): void {
    if (text) {
      this.warnDistinct("a warning from the broker", queue, text);
    }
  }

  /** Writes the counts that are still open. */
  flush(): void {
    for (const folded of this.#folded.values()) {
      clearTimeout(folded.timer);
      this.#writeRepeats(folded);
    }
    this.#folded.clear();
  }

  #count(key: string): void {
    const folded = this.#folded.get(key);
    if (folded === undefined || folded.repeats === 0) {
      this.#folded.delete(key);
      return;
    }
    folded.timer = background(() => this.#count(key), FOLD_MS);
    this.#writeRepeats(folded);
  }

  #writeRepeats(folded: Folded): void {
    const { line, repeats } = folded;
    folded.repeats = 0;
    if (repeats > 0) {
      this.#write(`${line} [and ${repeats} more like it]`);
    }
  }

  #write(text: string): void {
    try {
      this.#warner.warn(text);
    } catch {
      // A broken logger must not keep a message from being settled.
    }
  }
}

/** Logs a warning immediately, without folding it into similar ones. */
export function warnNow(logger: Warner, event: string, about: About): void {
  const log = new Log(logger);
  log.warn(event, about);
  log.flush();
}

/** Says that the broker does not know the contract that the program was generated from. */
export function warnOfContract(log: Log, queue: string): void {
  const why = "run `qwer-q apply`, or run `qwer-q gen` again";
  log.warnDistinct("the broker does not know the contract of this program", queue, why);
}

/** A length of time for a line. */
export function seconds(ms: number): string {
  return `${Math.round(ms / 100) / 10} s`;
}

function escaped(text: string): string {
  return text.replace(/[\p{Cc}\p{Zl}\p{Zp}]/gu, (odd) => (odd === "\n" ? "\\n" : `\\u${odd.charCodeAt(0).toString(16).padStart(4, "0")}`));
}
