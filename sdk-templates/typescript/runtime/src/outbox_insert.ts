// Inserts outbox rows, and verifies that they were inserted within a transaction.

import { invalid } from "./errors.js";
import { type Driver, refuseIf } from "./transaction.js";

const INSERT =
  "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n";

/** Identifies an insert by the ID of its first message. */
const KEY = "(cast(cast($1 as text) as json) -> 0 ->> 'id')";

/** The keys of the inserts in this transaction that await their second attempt. */
const DEFERRED = "coalesce(current_setting('qwerq.deferred', true), '')";

/**
 * Holds if an earlier statement has given the transaction an ID, which is never so in autocommit
 * mode. Otherwise, or if the insert would overtake a deferred one, the insert is deferred.
 */
const FIRST_ATTEMPT = `case when pg_current_xact_id_if_assigned() is not null and ${DEFERRED} = ''
  then true else set_config('qwerq.deferred', ${DEFERRED} || ${KEY}, true) is null end`;

/** Holds once for a deferred insert. In autocommit mode, a deferral ends with its statement. */
const SECOND_ATTEMPT = `case when strpos(${DEFERRED}, ${KEY}) > 0
  then set_config('qwerq.deferred', regexp_replace(${DEFERRED}, ${KEY}, ''), true) is not null
  else false end`;

/** Holds unless the first attempt has inserted the rows, even in autocommit mode. */
const UNVERIFIED_ATTEMPT = `${SECOND_ATTEMPT} or pg_current_xact_id_if_assigned() is null`;

/** Always returns a row, which tells a real driver's empty result from a test double's. */
const PROBE = "select 1 as inserted where cast($1 as text) is not null";

/** Inserts the `count` rows in `parameter`. Rejects if the driver reports fewer, or autocommits. */
export async function insertRows(driver: Driver, parameter: string, count: number): Promise<void> {
  const statement = INSERT.replace("qwerq_outbox", tableName);
  const inserted = driver.needsCheck
    ? await insertChecked(driver, statement, parameter)
    : insertedRows(await driver.execute(statement, parameter));
  if (inserted !== undefined && inserted < count) {
    throw invalid(
      `the outbox inserted ${String(inserted)} of ${String(count)} rows; roll back, and check ` +
        "the driver and the triggers of qwerq_outbox",
    );
  }
}

/** Lets the server verify the transaction, and returns the row count if the driver reports it. */
async function insertChecked(
  driver: Driver,
  statement: string,
  parameter: string,
): Promise<number | undefined> {
  const insertIf = async (condition: string): Promise<unknown> => {
    const ending = `where (select ${condition}) order by n returning 1 as inserted`;
    const conditional = statement.replace(/order by n$/, () => ending);
    const result = await driver.execute(conditional, parameter);
    const isReadable =
      driver.isOpen === true || (rowCount(result) ?? returnedRows(result)) !== undefined;
    return driver.mustCount || !isReadable ? counted(result) : result;
  };

  // Both statements are queued at once, so that the caller's next statement cannot come between.
  const assigned = Promise.resolve(driver.assignId?.());
  const [result] = await Promise.all([insertIf(driver.isOpen ? "true" : FIRST_ATTEMPT), assigned]);
  let first = rowCount(result) ?? returnedRows(result);

  if (first === 0 && !namesCommand(result)) {
    const probed = probedRows(await driver.execute(PROBE, parameter));
    if (probed === 0) {
      // Only a test double returns no row.
      return undefined;
    }
    first = probed === undefined ? undefined : 0;
  }
  if (driver.isOpen || (first !== undefined && first > 0)) {
    return first;
  }
  if (first === undefined) {
    // It reports 0 rows even for the probe, so nothing can be verified. Insert the rows anyway.
    await insertIf(UNVERIFIED_ATTEMPT);
    return undefined;
  }

  const second = await insertIf(SECOND_ATTEMPT);
  const inserted = rowCount(second) ?? returnedRows(second);
  const isSequelize = sequelizeRows(second) !== undefined;
  refuseIf(inserted === 0 && isSequelize, "Sequelize without a transaction", "`transaction` to it");
  refuseIf(inserted === 0, "a pool or a client without a transaction", "the transaction itself");
  return inserted;
}

/** Converts the result of a function or a wrapper to one of pg. Throws if it has no row count. */
function counted(result: unknown): unknown {
  const isNumber = typeof result === "number" || typeof result === "bigint";
  const count = isNumber ? Number(result) : (rowCount(result) ?? returnedRows(result));
  if (count === undefined) {
    throw invalid(
      "the outbox cannot verify the transaction, because its function returned no row count; " +
        "roll back, and return the count or the driver's result",
    );
  }
  return { command: "INSERT", rowCount: count };
}

/** Whether the result names its SQL command, as those of pg and postgres.js do. */
function namesCommand(result: unknown): boolean {
  return Boolean((result as { command?: unknown } | null | undefined)?.command);
}

/** Reads the row count from a result of pg or postgres.js. */
function rowCount(result: unknown): number | undefined {
  const fields = (result ?? {}) as { rowCount?: unknown; count?: unknown };
  const count = fields.rowCount ?? fields.count;
  return typeof count === "number" ? count : undefined;
}

/** Reads the row count of a plain insert. An empty result without a command is a test double's. */
function insertedRows(result: unknown): number | undefined {
  const count = rowCount(result);
  return count === 0 && !namesCommand(result) ? undefined : count;
}

/** Counts the rows that `PROBE` has returned. */
function probedRows(result: unknown): number | undefined {
  // A wrapper may count only changed rows, and report 0 for a query. So 0 alone proves nothing.
  const count = rowCount(result);
  return count === undefined || count === 0 ? returnedRows(result) : count;
}

/** Counts the returned rows, for libraries that report no row count. */
function returnedRows(result: unknown): number | undefined {
  const rows = sequelizeRows(result) ?? (result as { rows?: unknown } | null)?.rows ?? result;
  const isReturned = (row: unknown): boolean =>
    typeof row === "object" && row !== null && "inserted" in row;
  return Array.isArray(rows) && rows.every(isReturned) ? rows.length : undefined;
}

/** Returns the rows of a result in Sequelize's form, `[rows, metadata]`. */
function sequelizeRows(result: unknown): unknown[] | undefined {
  const [head] = Array.isArray(result) ? (result as unknown[]) : [];
  return Array.isArray(head) ? head : undefined;
}

/** Qualifies the table with the schema in `QWERQ_DATABASE_SCHEMA`, if that is set. */
function tableName(table: string): string {
  const { process } = globalThis as { process?: { env?: Record<string, string | undefined> } };
  try {
    const schema = process?.env?.["QWERQ_DATABASE_SCHEMA"] ?? "";
    return schema === "" ? table : `"${schema.replace(/"/g, '""')}".${table}`;
  } catch {
    // Deno throws if the program may not read the environment.
    return table;
  }
}
