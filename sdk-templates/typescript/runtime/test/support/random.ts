// Seeded random values and valid messages for property tests.

import { type DescField, type DescMessage, type JsonValue, ScalarType } from "@bufbuild/protobuf";

/** A deterministic source of test data. */
export class Random {
  #state: number;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e3779b1);
  }

  /** Returns an integer from 0 to `limit - 1`. */
  below(limit: number): number {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * limit);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  /** Returns some fields of a message, nested at most `depth` levels deep. */
  message(schema: DescMessage, depth = 3): Record<string, unknown> {
    const message: Record<string, unknown> = {};
    for (let left = this.below(depth * 6); left > 0; left -= 1) {
      const field = this.pick(schema.fields);
      const value = (): unknown => this.#value(field, depth - 1);
      if (field.fieldKind === "list") {
        message[field.localName] = this.#several(value);
      } else if (field.fieldKind === "map") {
        message[field.localName] = Object.fromEntries(
          this.#several(() => [this.scalar(field.mapKey), value()]),
        );
      } else if (field.oneof !== undefined) {
        message[field.oneof.localName] = { case: field.localName, value: value() };
      } else {
        message[field.localName] =
          field.message?.name === "Int64Value" ? this.scalar(ScalarType.INT64) : value();
      }
    }
    return message;
  }

  /** Returns a valid value. Integers and lengths lie near the boundaries of their encodings. */
  scalar(type: ScalarType): unknown {
    switch (type) {
      case ScalarType.BOOL:
        return this.pick([true, false]);
      case ScalarType.STRING:
        return (
          "a".repeat(this.pick([0, 1, 47, 127, 128, 16_383])) +
          this.pick(["", "z", "é", "\ufffd", "😀"])
        );
      case ScalarType.BYTES:
        return new Uint8Array(this.pick([0, 1, 127, 128, 5000])).fill(this.below(256));
      case ScalarType.FLOAT:
      case ScalarType.DOUBLE:
        return this.pick([0, -0, 0.19, -1e30, NaN, Infinity, this.below(1e6) / 7]);
      default: {
        const name = ScalarType[type];
        const bits = name.endsWith("64") ? 64 : 32;
        const offset = this.pick([-1, 0, 1, this.below(2 ** 32)]);
        const near = (this.pick([1n, -1n, 0n]) << BigInt(this.below(bits))) + BigInt(offset);
        const integer = /^(U|F)/.test(name)
          ? BigInt.asUintN(bits, near)
          : BigInt.asIntN(bits, near);
        return bits === 64 ? integer : Number(integer);
      }
    }
  }

  #value(field: DescField, depth: number): unknown {
    if (field.message?.name === "Timestamp") {
      return {
        seconds: BigInt(this.below(2 ** 32) - 2 ** 31),
        nanos: this.pick([0, 1, 999_999_999]),
      };
    }
    if (field.message !== undefined) {
      return field.message.name === "Struct"
        ? { fields: this.#json(), a: this.#json() }
        : this.message(field.message, depth);
    }
    return field.enum === undefined
      ? this.scalar(field.scalar)
      : this.pick(field.enum.values).number;
  }

  #json(): JsonValue {
    switch (this.below(5)) {
      case 0:
        return this.#several(() => this.#json());
      case 1:
        // This is JSON, although it looks like a Value message.
        return { kind: { case: "boolValue", value: this.#json() } };
      default:
        return this.pick([null, true, false, 0, 1.5, "", "é", {}]);
    }
  }

  #several<T>(make: () => T): T[] {
    return Array.from({ length: this.below(4) }, make);
  }
}
