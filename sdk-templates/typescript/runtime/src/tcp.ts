// TCP by node:net and TLS by node:tls, which Node, Deno and Bun have.

import { onAbort } from "./abort.js";
import { isTls } from "./addresses.js";
import { builtin } from "./builtin.js";
import type { Transport, TransportEvents } from "./transport.js";

const DEFAULT_PORT = 9876;

/** Names the PEM file with the authorities that are trusted, instead of the system's. */
const CA_SETTING = "QWERQ_TLS_CA";

/** What to do about a certificate that is refused, by the codes that Node's errors have. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/SIGNED|ISSUER|VERIFY/, `name the file with the certificate of the authority that signed it in ${CA_SETTING}`],
  [/ALTNAME/, "connect to a name that it has"],
  [/^CERT_/, "renew it where the broker runs, or correct the clock of this machine"],
];

/** As much of node:net as is used, so that no project needs its types. */
interface Socket {
  write(bytes: Uint8Array): boolean;
  end(): void;
  destroy(): void;
  setNoDelay(on: boolean): void;
  unref(): void;
  on(event: string, listener: (...args: never[]) => void): void;
}

interface Net {
  connect(options: { host: string; port: number; ca?: string; servername?: string }): Socket;
}

interface Files {
  readFile(path: string, encoding: "utf8"): Promise<string>;
}

interface Crypto {
  readonly X509Certificate: new (pem: string) => unknown;
}

/** Connects to `host:port`, `host`, or `tcp://host:port`; by TLS to `qwerqs://host:port`. */
export async function dialTcp(address: string, events: TransportEvents, signal: AbortSignal): Promise<Transport> {
  const target = parseAddress(address);
  const tls = isTls(address);
  const socket = (await load<Net>(tls ? "tls" : "net")).connect(tls ? { ...target, ...serverName(target.host), ...(await authority()) } : target);
  return new Promise((resolve, reject) => {
    let last: unknown = new Error("the broker closed the connection");
    let open = false;
    const close = (): void => {
      // A peer that does not answer must not keep the program alive.
      socket.end();
      socket.unref();
    };
    const abort = (): void => {
      socket.destroy();
      reject(signal.reason);
    };
    const forget = onAbort(signal, abort);
    socket.setNoDelay(true);
    socket.on(tls ? "secureConnect" : "connect", () => {
      open = true;
      forget();
      resolve({ write: (frames) => socket.write(frames), close, destroy: () => socket.destroy(), unref: () => socket.unref() });
    });
    socket.on("data", (chunk: Uint8Array) => events.received(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)));
    socket.on("drain", () => events.drained());
    socket.on("error", (error: Error) => {
      last = tls ? explained(error, target.host) : error;
    });
    socket.on("close", () => {
      forget();
      if (open) {
        events.ended(last);
      } else {
        reject(last);
      }
    });
    if (signal.aborted) {
      abort();
    }
  });
}

/** Proxies route by this name (SNI), and Node sends none by itself. TLS allows neither an IP address there nor a dot at the end. */
function serverName(host: string): { servername?: string } {
  return /^[\d.]+$|:/.test(host) ? {} : { servername: host.replace(/\.$/, "") };
}

/** Whom to trust, if the environment says so. The file is read each time, so a renewed one needs no restart. */
async function authority(): Promise<{ ca?: string }> {
  const { process } = globalThis as { process?: { env?: Readonly<Record<string, string | undefined>> } };
  const file = process?.env?.[CA_SETTING];
  if (!file) {
    return {};
  }
  const { readFile } = await load<Files>("fs/promises");
  const saved = await readFile(file, "utf8").catch((cause: unknown) => {
    throw new Error(`${CA_SETTING}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
  });
  const text = saved.replace(/^\s*#.*/gm, "");
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  if (blocks.length === 0 || text.includes("\0")) {
    throw new Error(`${CA_SETTING}: ${file} has no certificate (-----BEGIN CERTIFICATE-----), or is not in UTF-8`);
  }

  // Node would skip a damaged certificate, and all that follow it.
  const { X509Certificate } = await load<Crypto>("crypto");
  const damaged = `${CA_SETTING}: ${file} has a damaged or unsupported certificate`;
  if (text.split("CERTIFICATE--").length - 1 !== 2 * blocks.length) {
    throw new Error(damaged);
  }
  try {
    blocks.forEach((block) => new X509Certificate(block));
  } catch (cause) {
    throw new Error(damaged, { cause });
  }
  return { ca: blocks.join("\n") };
}

/** Whose certificate is not trusted, why, and what to do. */
function explained(error: Error & { code?: string }, host: string): Error {
  const { code = "", message } = error;
  const remedy = REMEDIES.find(([codes]) => codes.test(code))?.[1];
  if (remedy !== undefined) {
    return new Error(`the certificate that ${host} shows is refused: ${message}; ${remedy}`, { cause: error });
  }
  const isPlain = /WRONG_VERSION|PACKET_LENGTH/.test(code);
  const text = `it does not speak TLS (${message}); start the broker with --tls-cert, or connect without qwerqs://`;
  return isPlain ? new Error(text, { cause: error }) : error;
}

async function load<Module>(name: string): Promise<Module> {
  try {
    return await builtin<Module>(name);
  } catch (cause) {
    throw new Error("there is no TCP here; connect to ws://host:9877", { cause });
  }
}

/** The host and port of an address. */
export function parseAddress(address: string): { host: string; port: number } {
  if (/[@?]/.test(address)) {
    throw new TypeError("an address has no user, password or query; write HOST:PORT, and give the token by QWERQ_AUTH_TOKEN");
  }
  const match = /^(?:(?:tcp|qwerqs):\/\/)?(?:\[([^\]]+)\]|([^:]+?))(?::(\d{1,5}))?\/?$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3] ?? DEFAULT_PORT);
  if (host === undefined || port > 65_535) {
    throw new TypeError(`${JSON.stringify(address)} is no address; write host:port, [::1]:port or ws://host:port`);
  }
  return { host, port };
}
