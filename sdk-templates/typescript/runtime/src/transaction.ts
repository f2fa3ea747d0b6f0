// The transactions of PostgreSQL's drivers. They are recognised by their members, so that no driver is a dependency.

import { invalid } from "./errors.js";

/** Runs a statement with one parameter, `$1`, which is text. Resolves with the row count, or with the driver's result. */
export type Execute = (statement: string, parameter: string) => PromiseLike<unknown>;

/** An open transaction: a client of pg, the argument of a transaction of postgres.js, Drizzle, Prisma, Knex, TypeORM or pg-promise, or a function for any other library. */
export type Transaction =
  | { query(statement: string, parameters: string[]): PromiseLike<unknown> }
  | { unsafe(statement: string, parameters: string[]): PromiseLike<unknown> }
  | { readonly _: { readonly session: object }; rollback(): unknown }
  | { $executeRawUnsafe(statement: string, parameter: string): PromiseLike<unknown> }
  | { raw(statement: string, bindings: { rows: string }): PromiseLike<unknown>; rollback(): unknown }
  | Execute;

/** Runs statements in the caller's transaction. */
export interface Driver {
  readonly execute: Execute;
  /** Whether only the server can tell if a transaction is open. */
  readonly needsCheck: boolean;
  /** Whether a result without a row count is an error. */
  readonly mustCount?: boolean;
  /** Whether the library vouches for the transaction, so that the server only has to count the rows. */
  readonly isOpen?: boolean;
  /** Gives the transaction an ID, so that the check takes one attempt. Set for real drivers only, since a test double expects one statement. */
  readonly assignId?: (() => PromiseLike<unknown>) | undefined;
}

const ASSIGN_ID = "select cast(pg_current_xact_id() as text)";

/** What any of them may have. */
interface Members {
  readonly [name: string]: unknown;
  readonly _?: { readonly session?: { readonly client?: Transaction } };
  query?(statement: string, parameters: string[]): PromiseLike<unknown>;
  raw?(statement: string, bindings: { rows: string }): PromiseLike<unknown>;
  getTransactionStatus?(): string | null;
  readonly queryRunner?: Members;
  readonly ctx?: { readonly inTransaction?: unknown; readonly finish?: unknown };
  unsafe?(statement: string, parameters: string[]): PromiseLike<unknown>;
  $executeRawUnsafe?(statement: string, parameter: string): PromiseLike<unknown>;
}

/** How a statement runs in the transaction. Refuses what would commit the statement by itself. */
export function driverOf(transaction: Transaction): Driver {
  const given = (transaction ?? {}) as Members;
  const has = (method: string): boolean => typeof given[method] === "function";
  // Prisma comes first, because it has a member for each table, whatever its name.
  if (has("$executeRawUnsafe")) {
    refuseIf(has("$connect"), "Prisma's client", "the argument of `prisma.$transaction(async (tx) => ...)`");
    return { execute: async (statement, parameter) => ({ command: "INSERT", rowCount: await given.$executeRawUnsafe!(statement, parameter) }), needsCheck: false };
  }
  // Neon has both methods, and its `unsafe` only builds a fragment.
  if (has("unsafe") && !has("query")) {
    refuseIf(has("begin") && !has("savepoint") && !has("release"), "a pool", "the argument of `sql.begin(async (tx) => ...)`");
    const assignId = typeof transaction === "function" && (has("savepoint") || has("release")) ? () => given.unsafe!(ASSIGN_ID, []) : undefined;
    return { execute: (statement, parameter) => given.unsafe!(statement, [parameter]), needsCheck: true, assignId };
  }
  if (has("query")) {
    refuseIf(typeof transaction === "function" && has("unsafe") && has("transaction"), "Neon's HTTP driver", "a client of its `Pool` after `begin`");
    refuseIf("idleCount" in given, "a pool", "a client of `pool.connect()` after `begin`");
    refuseIf(has("getTransactionStatus") && (given.getTransactionStatus!() ?? "I") === "I", "a client without a transaction", 'it after `await client.query("begin")`');
    // TypeORM and pg-promise track their transactions. Older versions of pg do not.
    const isOpen = (given.queryRunner ?? given)["isTransactionActive"] === true || (given.ctx?.inTransaction === true && !given.ctx.finish);
    const assignId = "connectionParameters" in given ? () => given.query!(ASSIGN_ID, []) : undefined;
    return { execute: (statement, parameter) => given.query!(statement, [parameter]), needsCheck: !has("getTransactionStatus"), isOpen, assignId };
  }
  if (has("raw") && has("transaction")) {
    return { execute: (statement, rows) => given.raw!(statement.replace(/\$1/g, ":rows"), { rows }), needsCheck: true, isOpen: given["isTransaction"] === true };
  }
  const client = given._?.session?.client;
  if (client !== undefined) {
    refuseIf(!has("rollback"), "Drizzle's database", "the argument of `db.transaction(async (tx) => ...)`");
    return driverOf(client);
  }
  // Query builders can be functions too, and would take the statement for the name of a table.
  if (typeof transaction === "function" && !has("raw")) {
    return { execute: transaction, needsCheck: true, mustCount: true };
  }
  throw new TypeError("pass a transaction of pg, postgres.js, Drizzle, Prisma, Knex, TypeORM or pg-promise first, or a function `(statement, parameter) => ...` that runs the statement in one and returns its row count");
}

/** Throws the error for a publish outside a transaction. */
export function refuseIf(commitsAlone: boolean, what: string, instead: string): void {
  if (commitsAlone) {
    throw invalid(`the outbox got ${what}, which would commit the message by itself; pass ${instead}`);
  }
}
