// Which address to dial next: the leader that was named, then the seeds in random order, each once. Knows no connection and no time.

/** Redirects that are followed in one round at most: nodes that name each other must not keep a client busy. */
const HOPS_MAX = 3;

/** One round through the addresses. */
export class Route {
  #waiting: string[];
  readonly #dialled: string[] = [];
  #hops = 0;

  /** A round that begins with the leader, if there is one. */
  constructor(leader: string | undefined, seeds: readonly string[]) {
    const order = [...(leader === undefined ? [] : [leader]), ...shuffled(seeds)];
    this.#waiting = [...new Set(order)];
  }

  /** The next address. */
  next(): string | undefined {
    const address = this.#waiting.shift();
    if (address !== undefined) {
      this.#dialled.push(address);
    }
    return address;
  }

  /** A node named the leader: it is next, unless it was dialled before or there were too many such hops. */
  redirect(leader: string): void {
    if (this.#hops < HOPS_MAX && !this.#dialled.includes(leader)) {
      this.#hops += 1;
      this.#waiting = [leader, ...this.#waiting.filter((address) => address !== leader)];
    }
  }
}

/** What begins the address of a broker that speaks TLS. */
const TLS = "qwerqs://";

/** The addresses of a list such as `a:9876,b:9876`, or of several. When one is for TLS, those without a scheme are too. */
export function addressesOf(address: string | readonly string[]): string[] {
  const all = String(address).split(",").map((one) => one.trim()).filter(Boolean);
  return all.some(isTls) ? all.map((one) => (isTls(one) ? one : TLS + one)) : all;
}

/** Whether the address is for TLS. */
export function isTls(address: string): boolean {
  return address.startsWith(TLS);
}

/** Where a node that was reached at `address` says that the leader is: browsers get the address of its HTTP port. */
export function leaderAddress(address: string, details: Readonly<Record<string, string>>): string | undefined {
  const { leader } = details;
  if (!/^wss?:/.test(address)) {
    return leader && isTls(address) ? TLS + leader : leader;
  }
  const http = details["leader_http"];
  if (!http) {
    return undefined;
  }
  const url = new URL(address);
  return `${url.protocol}//${http}${url.pathname === "/" ? "" : url.pathname}`;
}

function shuffled(addresses: readonly string[]): string[] {
  const drawn = addresses.map((address) => ({ address, lot: Math.random() }));
  return drawn.sort((a, b) => a.lot - b.lot).map(({ address }) => address);
}

/** An address as errors name it: without user, password and query. */
export function shown(address: string): string {
  return address.replace(/^([a-z]+:\/\/)?.*@/is, "$1[hidden]@").replace(/\?.*/s, "?[hidden]");
}
