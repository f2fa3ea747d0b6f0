// The queue options that the test broker applies. `qwer-q` reads them from qwerq.toml.

import { builtin } from "./builtin.js";

interface ChildProcess {
  spawnSync(
    program: string,
    args: string[],
    options: { encoding: "utf8" },
  ): { error?: Error; status: number | null; stdout: string; stderr: string };
}

/** The options of a qwerq.toml. Until `load` is called, every queue has the defaults. */
export class DeclaredOptions {
  readonly #maxDeliveries: number;
  /** By `QUEUE NAME` or `QUEUE:GROUP NAME`. */
  readonly #values = new Map<string, string>();

  /** `maxDeliveries` applies to the queues that declare none. */
  constructor(maxDeliveries: number) {
    this.#maxDeliveries = maxDeliveries;
  }

  /** Reads the file with `qwer-q` from the PATH, or with the program in `QWERQ_BINARY`. */
  async load(config: string): Promise<void> {
    const { process } = globalThis as { process?: { env?: Record<string, string | undefined> } };
    const binary = process?.env?.["QWERQ_BINARY"] ?? "qwer-q";
    const children = await builtin<ChildProcess>("child_process");
    const args = ["apply", "--print-options", `--config=${config}`];
    const { error, status, stdout, stderr } = children.spawnSync(binary, args, {
      encoding: "utf8",
    });
    if (error !== undefined) {
      const text = `cannot run ${binary} to read ${config}; put it on the PATH, or set QWERQ_BINARY`;
      throw new Error(text, { cause: error });
    }
    if (status !== 0) {
      throw new Error(`cannot read ${config}: ${stderr.trim()}`);
    }

    for (const [, key = "", value = ""] of stdout.matchAll(/^(\S+ \S+) (.*)$/gm)) {
      this.#values.set(key, value);
    }
  }

  /** Returns an option by its name in wire.proto. The group's value overrides the queue's. */
  get(queue: string, name: string, group = ""): string | undefined {
    return this.#values.get(`${queue}:${group} ${name}`) ?? this.#values.get(`${queue} ${name}`);
  }

  /** Returns how many attempts a message gets, which may be infinite. */
  attempts(queue: string, group: string): number {
    return this.get(queue, "on_failure") === "retry-forever"
      ? Infinity
      : Number(this.get(queue, "max_deliveries", group) ?? this.#maxDeliveries);
  }
}
