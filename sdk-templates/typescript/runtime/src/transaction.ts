// The transactions of PostgreSQL's drivers. They are recognised by their members, so that no driver is a dependency.

import { invalid } from "./errors.js";

/** Runs a statement with one parameter, `$1`, which is text. */
export type Execute = (statement: string, parameter: string) => PromiseLike<unknown>;

/** An open transaction: a client of pg, the argument of a transaction of postgres.js, Drizzle or Prisma, or a function for any other library. */
export type Transaction =
  | { query(statement: string, parameters: string[]): PromiseLike<unknown> }
  | { unsafe(statement: string, parameters: string[]): PromiseLike<unknown> }
  | { readonly _: { readonly session: object }; rollback(): unknown }
  | { $executeRawUnsafe(statement: string, parameter: string): PromiseLike<unknown> }
  | Execute;

/** What any of them may have. */
interface Members {
  readonly [name: string]: unknown;
  readonly _?: { readonly session?: { readonly client?: Transaction } };
  query?(statement: string, parameters: string[]): PromiseLike<unknown>;
  getTransactionStatus?(): string | null;
  unsafe?(statement: string, parameters: string[]): PromiseLike<unknown>;
  $executeRawUnsafe?(statement: string, parameter: string): PromiseLike<unknown>;
}

/** How a statement runs in the transaction. Refuses what would commit the statement by itself. */
export function executor(transaction: Transaction): Execute {
  const given = (transaction ?? {}) as Members;
  const has = (method: string): boolean => typeof given[method] === "function";
  // Prisma comes first, because it has a member for each table, whatever its name.
  if (has("$executeRawUnsafe")) {
    refuseIf(has("$connect"), "Prisma's client", "the argument of `prisma.$transaction(async (tx) => ...)`");
    return (statement, parameter) => given.$executeRawUnsafe!(statement, parameter);
  }
  if (has("unsafe")) {
    refuseIf(has("begin") && !has("savepoint") && !has("release"), "a pool", "the argument of `sql.begin(async (tx) => ...)`");
    return (statement, parameter) => given.unsafe!(statement, [parameter]);
  }
  if (has("query")) {
    refuseIf("idleCount" in given, "a pool", "a client of `pool.connect()` after `begin`");
    refuseIf(has("getTransactionStatus") && (given.getTransactionStatus!() ?? "I") === "I", "a client without a transaction", 'it after `await client.query("begin")`');
    return (statement, parameter) => given.query!(statement, [parameter]);
  }
  const client = given._?.session?.client;
  if (client !== undefined) {
    refuseIf(!has("rollback"), "Drizzle's database", "the argument of `db.transaction(async (tx) => ...)`");
    return executor(client);
  }
  // Knex's objects are functions too, and would take the statement for the name of a table.
  if (typeof transaction === "function" && !has("raw")) {
    return transaction;
  }
  throw new TypeError("pass a transaction of pg, postgres.js, Drizzle or Prisma first, or a function `(statement, parameter) => ...` that runs the statement in one");
}

function refuseIf(commitsAlone: boolean, what: string, instead: string): void {
  if (commitsAlone) {
    throw invalid(`the outbox got ${what}, which would commit the message by itself; pass ${instead}`);
  }
}
