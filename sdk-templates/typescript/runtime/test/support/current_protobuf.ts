// Makes later imports of protobuf-es load its current version. Without this module, they load the
// oldest version that the client supports. package.json pins both.

import { type ResolveHook, register } from "node:module";
import { isMainThread } from "node:worker_threads";

export const resolve: ResolveHook = (specifier, context, next) =>
  next(specifier.replace(/^@bufbuild\/protobuf(?=\/|$)/, "protobuf-es-current"), context);

// Node loads this module again on the thread that runs the hook.
if (isMainThread) {
  register(import.meta.url);
}
