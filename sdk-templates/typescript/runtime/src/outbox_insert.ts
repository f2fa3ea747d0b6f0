// Inserts outbox rows, and verifies that they were inserted within a transaction.

import { invalid } from "./errors.js";
import { type Driver, refuseIf } from "./transaction.js";

const INSERT =
  "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n";

/**
 * Holds if an earlier statement has given the transaction an ID, which is never so in autocommit
 * mode. Otherwise it assigns an ID, so that it holds for the transaction's next statement.
 */
const IN_TRANSACTION = `case when pg_current_xact_id_if_assigned() is not null then true
  when pg_current_xact_id() is not null
  then set_config('qwerq.skipped', cast($1 as text), true) is null end`;

/** Holds if `IN_TRANSACTION` has skipped these rows. */
const WAS_SKIPPED = `pg_current_xact_id_if_assigned() is null
  or current_setting('qwerq.skipped', true) = cast($1 as text)`;

/** Inserts the `count` rows in `parameter`. Rejects if the driver reports fewer, or autocommits. */
export async function insertRows(driver: Driver, parameter: string, count: number): Promise<void> {
  const statement = INSERT.replace("qwerq_outbox", tableName);
  const inserted = driver.needsCheck
    ? await insertChecked(driver, statement, parameter)
    : rowCount(await driver.execute(statement, parameter));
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
  const insertIf = async (condition: string): Promise<number | undefined> => {
    const ending = `where (select ${condition}) order by n returning 1 as inserted`;
    const conditional = statement.replace(/order by n$/, () => ending);
    const result = await driver.execute(conditional, parameter);
    return rowCount(result) ?? returnedRows(result);
  };

  const first = await insertIf(IN_TRANSACTION);
  if (first === undefined) {
    // The driver hides the result, so nothing can be verified. The rows must still be inserted.
    await insertIf(WAS_SKIPPED);
    return undefined;
  }
  const inserted = first > 0 ? first : await insertIf(IN_TRANSACTION);
  refuseIf(inserted === 0, "a pool or a client without a transaction", "the transaction itself");
  return inserted;
}

/** Reads the row count from a result of pg or postgres.js. */
function rowCount(result: unknown): number | undefined {
  const fields = (result ?? {}) as { rowCount?: unknown; count?: unknown };
  const count = fields.rowCount ?? fields.count;
  return typeof count === "number" ? count : undefined;
}

/** Counts the rows of the `returning` clause, for libraries that report no row count. */
function returnedRows(result: unknown): number | undefined {
  const rows = (result as { rows?: unknown } | undefined)?.rows ?? result;
  const isReturned = (row: unknown): boolean =>
    typeof row === "object" && row !== null && "inserted" in row;
  return Array.isArray(rows) && rows.every(isReturned) ? rows.length : undefined;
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
