// Modules of Node, which Deno and Bun have too. They are loaded when they are needed, so that bundlers for browsers can read every file.

/** Loads `node:NAME`. Rejects where there is no such module. */
export async function builtin<Module>(name: string): Promise<Module> {
  // Not a literal, so that bundlers for browsers leave it alone.
  const specifier = `node:${name}`;
  // Jest refuses `import()` in CommonJS. Older releases of Deno and Bun lack `getBuiltinModule`.
  const { process } = globalThis as { process?: { getBuiltinModule?(name: string): unknown } };
  return (process?.getBuiltinModule?.(specifier) ?? (await import(/* @vite-ignore */ /* webpackIgnore: true */ specifier))) as Module;
}
