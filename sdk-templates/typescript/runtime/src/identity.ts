// Who this program is: the name and version that the broker shows for its connections, and its token, where the environment tells.
//
// Nothing here is of Node alone: where there are no files and no environment, as in browsers, there is less to say.

import { builtin } from "./builtin.js";

interface Process {
  readonly argv?: readonly string[];
  readonly env?: Readonly<Record<string, string | undefined>>;
  cwd(): string;
}

interface Files {
  readFile(path: string, encoding: "utf8"): Promise<string>;
}

/** What is known of the program. */
export interface Identity {
  clientName?: string | undefined;
  clientVersion?: string | undefined;
  /** The application, if `clientName` is that of its launcher. */
  application?: string | undefined;
  token?: string | undefined;
}

/** Matches a file of a dependency. A program that starts in one is a launcher, such as `next` or `pm2`. */
const INSTALLED = /[/\\]node_modules[/\\]/;

/** Matches a link to a globally installed program. */
const LINKED = /\/bin\/[^/.]+$/;

/** Captures the absolute path or file URL in a line of a stack trace. */
const FRAME = /(?:at (?:async )?|\()((?:file:|\/|[A-Za-z]:\\).*):\d+:\d+\)?$/gm;

let known: Promise<Identity> | undefined;

/** `OTEL_SERVICE_NAME`, or what package.json says, or the program's file; of a page its host. */
export function programIdentity(): Promise<Identity> {
  known ??= identify();
  return known;
}

async function identify(): Promise<Identity> {
  const { process, location, Deno } = globalThis as { process?: Process; location?: { hostname?: string }; Deno?: unknown };
  const file = process?.argv?.[1];
  if (file === undefined || Deno !== undefined) {
    // Deno would ask its user for each file and variable.
    return { clientName: location?.hostname || undefined };
  }
  // The callers are on the stack only until the first `await`.
  const { stack } = new Error();
  const { name, version } = await packageOf(file);
  const chosen = process?.env?.["OTEL_SERVICE_NAME"];
  const clientName = chosen || name || file.replace(/.*[/\\]/, "");
  const isLaunched = !chosen && (INSTALLED.test(file) || (!name && LINKED.test(file)));
  const application = isLaunched ? await applicationOf(process, `${stack}`) : undefined;
  // A file that it was read from may have begun with a mark and ended in a line end.
  const token = process?.env?.["QWERQ_AUTH_TOKEN"]?.replace(/^\uFEFF|[\r\n]+$/g, "");
  return { clientName, clientVersion: version, application: application === clientName ? undefined : application, token };
}

/**
 * Returns the name of the package that a launcher runs: the one in the working directory, unless the code that connects is in a package
 * below that directory, as in a monorepo. If the working directory has no package, that code's package counts wherever it is.
 */
async function applicationOf(process: Process | undefined, stack: string): Promise<string | undefined> {
  try {
    const folder = `${process?.cwd()}/`.replaceAll("\\", "/");
    const { fileURLToPath } = await builtin<{ fileURLToPath(url: string): string }>("url");
    const frames = [...stack.matchAll(FRAME)].map(([, path = ""]) => (path.startsWith("file:") ? fileURLToPath(path) : path));
    const caller = frames.filter((path) => !INSTALLED.test(path)).pop()?.replaceAll("\\", "/") ?? folder;
    const [first, second] = caller.startsWith(folder) ? [caller, folder] : [folder, caller];
    return (await packageOf(first)).name ?? (await packageOf(second)).name;
  } catch {
    // The working directory was deleted.
    return undefined;
  }
}

/** The name and version in the package.json that the file belongs to: the first one above it that has a name. */
async function packageOf(file: string): Promise<{ name?: string; version?: string | undefined }> {
  try {
    const { readFile } = await builtin<Files>("fs/promises");
    const folders = file.split(/[/\\]/).slice(0, -1);
    for (; folders.length > 0; folders.pop()) {
      const text = await readFile([...folders, "package.json"].join("/"), "utf8").catch(() => "{}");
      const { name, version } = JSON.parse(text.replace(/^\uFEFF/, "")) as { name?: unknown; version?: unknown };
      if (name) {
        return { name: `${name}`, version: version ? `${version}` : undefined };
      }
    }
  } catch {
    // No files, or one that is no JSON: the program goes by its file.
  }
  return {};
}
