// Who this program is: the name and version that the broker shows for its connections, and its token, where the environment tells.
//
// Nothing here is of Node alone: where there are no files and no environment, as in browsers, there is less to say.

import { builtin } from "./builtin.js";

interface Process {
  readonly argv?: readonly string[];
  readonly env?: Readonly<Record<string, string | undefined>>;
}

interface Files {
  readFile(path: string, encoding: "utf8"): Promise<string>;
}

/** What is known of the program. */
export interface Identity {
  clientName?: string | undefined;
  clientVersion?: string | undefined;
  token?: string | undefined;
}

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
  const { name, version } = await packageOf(file);
  const clientName = process?.env?.["OTEL_SERVICE_NAME"] || name || file.replace(/.*[/\\]/, "");
  // A file that it was read from may have begun with a mark and ended in a line end.
  const token = process?.env?.["QWERQ_AUTH_TOKEN"]?.replace(/^\uFEFF|[\r\n]+$/g, "");
  return { clientName, clientVersion: version, token };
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
