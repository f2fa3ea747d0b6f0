//! The table names, and the check of the user's privileges on them.
//!
//! The check runs before any work. A relay that could publish but not delete would resend rows
//! forever, and row security hides rows without an error.

use qwerq_cli_support::failure::Failure;
use tokio_postgres::types::Type;

use super::Database;
use super::problem::{CREATE_TABLES, NAME_PRIMARY, Problem};

/// One of the tables of `tables.sql`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Table {
    Outbox,
    Refused,
    Lease,
}

/// The privileges that a command needs on each table, separated by `, `.
pub(crate) type Needs = &'static [(Table, &'static str)];

/// The table names, as written in statements.
#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) outbox: String,
    pub(crate) refused: String,
    pub(crate) lease: String,
}

impl Tables {
    /// Returns the table names in `schema`, or on the search path.
    pub(super) fn of(schema: Option<&str>) -> Tables {
        let outbox = schema.map_or_else(String::new, |schema| quote_identifier(schema) + ".")
            + "qwerq_outbox";
        Tables { refused: format!("{outbox}_refused"), lease: format!("{outbox}_lease"), outbox }
    }

    fn name(&self, table: Table) -> &str {
        match table {
            Table::Outbox => &self.outbox,
            Table::Refused => &self.refused,
            Table::Lease => &self.lease,
        }
    }
}

/// Quotes a name for use in a statement.
pub(crate) fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Finds the first usable schema of a search path that has the outbox. A name matches as it is
/// written, or else in lower case.
const FIND_SCHEMA: &str = "\
    select nspname::text from unnest($1) with ordinality as path (name, place)
    join pg_namespace on nspname in (name, lower(name), replace(name, '$user', current_user))
    join pg_class on relnamespace = pg_namespace.oid and relname = 'qwerq_outbox'
    where has_schema_privilege(pg_namespace.oid, 'usage')
    order by place, nspname <> name limit 1";

/// Resolves the tables on a search path from the URL. Setting it in the session instead would not
/// work behind PgBouncer.
pub(super) async fn find(database: &Database, search_path: &[String]) -> Result<Tables, Problem> {
    let rows = database.query(FIND_SCHEMA, &[(&search_path, Type::TEXT_ARRAY)]).await?;
    let found: Option<&str> = rows.first().map(|row| row.try_get(0)).transpose()?;
    Ok(Tables::of(found.or(search_path.first().map(String::as_str))))
}

const TABLE_ACCESS: &str = "\
    select quote_ident(current_user), current_database()::text, current_setting('transaction_read_only') = 'on', found is not null,
        coalesce(row_security_active(found), false),
        array_to_string(array(select kind from unnest(string_to_array($2, ', ')) kind where not has_table_privilege(found, kind)), ', ')
    from to_regclass($1) found";

/// Fails unless the tables exist, the user has the privileges and can see all rows, and the server
/// is writable if `needs` includes writes.
pub(super) async fn check(database: &Database, needs: Needs) -> Result<(), Problem> {
    let mut grants = Vec::new();
    for (table, privileges) in needs {
        let name = database.tables.name(*table);
        for row in
            database.query(TABLE_ACCESS, &[(&name, Type::TEXT), (privileges, Type::TEXT)]).await?
        {
            let user: &str = row.try_get(0)?;
            let catalog: &str = row.try_get(1)?;
            let missing: &str = row.try_get(5)?;
            let is_read_only: bool = row.try_get(2)?;
            let exists: bool = row.try_get(3)?;
            let hides_rows: bool = row.try_get(4)?;
            if is_read_only && *privileges != "select" {
                return Err(Problem::transient(
                    Failure::failed("the database is read-only").next_step(NAME_PRIMARY),
                ));
            }

            if !exists {
                let failure = Failure::failed(format!(
                    "the user {user} cannot find the table {name} in the database {catalog}"
                ));
                return Err(Problem::permanent(failure.next_step(CREATE_TABLES)));
            }

            if hides_rows {
                let failure = Failure::failed(format!(
                    "row security may hide rows of {name} from the user {user}"
                ));
                let step = format!(
                    "run `alter role {user} bypassrls` or `alter table {name} disable row level \
                     security`"
                );
                return Err(Problem::permanent(failure.next_step(step)));
            }

            if !missing.is_empty() {
                grants.push(format!("grant {missing} on {name} to {user};"));
            }
        }
    }

    if grants.is_empty() {
        return Ok(());
    }
    let failure = Failure::failed("the user lacks privileges on the outbox tables");
    Err(Problem::permanent(
        failure.next_step(format!("run this as their owner: {}", grants.join(" "))),
    ))
}
