// A list for values that come and go with each message. A Set would cost several microseconds for that, because it builds its table again and again.

/** A place in a chain. */
export class Link<T> {
  #before: Link<T> = this;
  #after: Link<T> = this;
  readonly #value: T | undefined;

  /** A link without a value is the head of a chain. */
  constructor(value?: T) {
    this.#value = value;
  }

  get isAlone(): boolean {
    return this.#after === this;
  }

  /** Puts a value at the end of the chain that this link heads. */
  add(value: T): Link<T> {
    const link = new Link(value);
    link.#before = this.#before;
    link.#after = this;
    this.#before.#after = link;
    this.#before = link;
    return link;
  }

  /** Leaves the chain, if it is still in it. */
  remove(): void {
    this.#before.#after = this.#after;
    this.#after.#before = this.#before;
    this.#before = this.#after = this;
  }

  /** The values of the chain that this link heads. */
  values(): T[] {
    const values: T[] = [];
    for (let link = this.#after; link !== this; link = link.#after) {
      values.push(link.#value as T);
    }
    return values;
  }
}
