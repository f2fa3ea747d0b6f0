// A growing buffer for the protobuf wire format. It does not check values; `scalars` does.

const INITIAL_BYTES = 4096;
const VARINT_BYTES_MAX = 10;

/** Up to this length, copying ASCII in a loop is faster than calling TextEncoder. */
const SHORT_TEXT_MAX = 48;

const UTF8 = /*@__PURE__*/ new TextEncoder();

/** Writes protobuf values into one buffer, which can be reused after `finish`. */
export class Writer {
  /** The number of bytes written. */
  length = 0;
  #bytes = new Uint8Array(INITIAL_BYTES);
  #view = new DataView(this.#bytes.buffer);

  /** Returns a copy of the written bytes, and empties the writer. */
  finish(): Uint8Array {
    const bytes = this.#bytes.slice(0, this.length);
    this.length = 0;
    return bytes;
  }

  /** Writes an unsigned 32-bit varint. */
  varint(value: number): void {
    this.#reserve(VARINT_BYTES_MAX);
    const bytes = this.#bytes;
    let at = this.length;
    for (; value > 0x7f; value >>>= 7) {
      bytes[at++] = value | 0x80;
    }
    bytes[at] = value;
    this.length = at + 1;
  }

  /** Writes a 64-bit varint, in two's complement if the value is negative. */
  varint64(value: bigint): void {
    this.#reserve(VARINT_BYTES_MAX);
    this.#view.setBigUint64(this.length, value, true);
    let low = this.#view.getUint32(this.length, true);
    let high = this.#view.getUint32(this.length + 4, true);
    for (; high > 0; high >>>= 7) {
      this.#bytes[this.length++] = low | 0x80;
      low = ((low >>> 7) | (high << 25)) >>> 0;
    }
    this.varint(low);
  }

  fixed32(value: number): void {
    const at = this.#advance(4);
    this.#view.setUint32(at, value, true);
  }

  fixed64(value: bigint): void {
    const at = this.#advance(8);
    this.#view.setBigUint64(at, value, true);
  }

  float(value: number): void {
    const at = this.#advance(4);
    this.#view.setFloat32(at, value, true);
  }

  double(value: number): void {
    const at = this.#advance(8);
    this.#view.setFloat64(at, value, true);
  }

  /** Writes bytes without a length prefix. */
  raw(bytes: Uint8Array): void {
    const at = this.#advance(bytes.length);
    this.#bytes.set(bytes, at);
  }

  /** Writes a string with its length prefix, and returns its size in UTF-8. */
  text(text: string): number {
    const start = this.begin();
    // A UTF-16 unit takes at most three bytes.
    this.#reserve(text.length * 3);
    const bytes = this.#bytes;

    let size = 0;
    if (text.length <= SHORT_TEXT_MAX) {
      for (; size < text.length && text.charCodeAt(size) < 0x80; size += 1) {
        bytes[start + size] = text.charCodeAt(size);
      }
    }
    if (size < text.length) {
      size = UTF8.encodeInto(text, bytes.subarray(start)).written;
    }

    this.length += size;
    this.end(start);
    return size;
  }

  /** Starts a length-delimited value. Pass the returned position to `end`. */
  begin(): number {
    return this.#advance(1) + 1;
  }

  /** Fills in the length prefix, and moves the value if the prefix needs more than one byte. */
  end(start: number): void {
    const size = this.length - start;
    if (size < 0x80) {
      this.#bytes[start - 1] = size;
      return;
    }

    const extra = Math.floor((31 - Math.clz32(size)) / 7);
    this.#reserve(extra);
    this.#bytes.copyWithin(start + extra, start, this.length);
    this.length = start - 1;
    this.varint(size);
    this.length += size;
  }

  #advance(size: number): number {
    this.#reserve(size);
    this.length += size;
    return this.length - size;
  }

  #reserve(size: number): void {
    if (this.length + size > this.#bytes.length) {
      const grown = new Uint8Array(this.#bytes.length * 2 + size);
      grown.set(this.#bytes);
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
  }
}
