//! Checks that the tables have the columns that the relay depends on. A migration tool that
//! recreates them from a model may lose a type, a default or the primary key.

use qwerq_cli_support::failure::Failure;
use tokio_postgres::types::Type;

use super::{Database, Problem};

/// Column names with the types that work for them. The first type is the one in `tables.sql`.
type Columns = &'static [(&'static str, &'static [&'static str])];

const TEXT: &[&str] = &["text", "varchar"];
const JSON: &[&str] = &["json", "jsonb", "text", "varchar"];
const TIME: &[&str] = &["timestamptz", "timestamp"];

const MESSAGE: Columns = &[
    ("id", &["int8"]),
    ("queue", TEXT),
    ("message_id", &["uuid"]),
    ("payload", &["bytea"]),
    ("contract", &["bytea"]),
    ("body", JSON),
    ("options", JSON),
    ("created_at", TIME),
];
const OUTBOX: Columns = &[("sent_as", TEXT)];
const REFUSED: Columns = &[("refused_at", TIME), ("error_code", TEXT), ("error", TEXT)];
const LEASE: Columns =
    &[("only_row", &["bool"]), ("holder", TEXT), ("until", TIME), ("held_queues", TEXT)];

const DESCRIBE: &str = "\
    select attname::text, typname::text, attnotnull, atthasdef or attidentity <> '',
        exists (select from pg_index where indrelid = attrelid and indkey[0] = attnum)
    from pg_attribute join pg_type on pg_type.oid = atttypid
    where attrelid = to_regclass($1) and attnum > 0 and not attisdropped";

/// A column as the catalog describes it.
struct Column {
    name: String,
    type_name: String,
    is_required: bool,
    has_default: bool,
    leads_an_index: bool,
}

/// Fails if the tables still need the migration at the end of `tables.sql`.
pub(crate) async fn require_migrated(database: &Database) -> Result<(), Problem> {
    let lease = &database.tables.lease;
    let columns = describe(database, lease).await?;
    if columns.iter().any(|column| column.name == "broker_id") {
        return Ok(());
    }

    let cause = format!("the outbox tables need a migration: {lease} has no column broker_id");
    Err(Problem::permanent(
        Failure::failed(cause)
            .next_step("run the statements that `qwer-q outbox sql` prints; they keep all rows"),
    ))
}

/// Fails if the relay cannot work with the tables, and logs lesser deviations as warnings.
pub(crate) async fn check(database: &Database) -> Result<(), Problem> {
    require_migrated(database).await?;

    let tables = &database.tables;
    let mut defects = Vec::new();
    for (table, expected) in [
        (&tables.outbox, [MESSAGE, OUTBOX].concat()),
        (&tables.refused, [MESSAGE, REFUSED].concat()),
        (&tables.lease, LEASE.to_vec()),
    ] {
        let columns = describe(database, table).await?;
        for (name, types) in expected {
            let Some(column) = columns.iter().find(|column| column.name == name) else {
                defects.push(format!("{table} has no column {name}"));
                continue;
            };
            let found = column.type_name.as_str();
            if !types.contains(&found) {
                defects.push(format!("{table}.{name} is {found} instead of {}", types[0]));
            }
            if *table != tables.refused {
                defects.extend(column.defect().map(|defect| format!("{table}.{name} {defect}")));
                if let Some(risk) = column.risk() {
                    tracing::warn!("{table}.{name} {risk}; compare with `qwer-q outbox sql`");
                }
            }
        }
    }

    if defects.is_empty() {
        return Ok(());
    }

    let cause = format!("the outbox tables have the wrong shape: {}", defects.join("; "));
    Err(Problem::permanent(Failure::failed(cause).next_step(
        "alter them to match `qwer-q outbox sql`, and exclude them from your migration tool",
    )))
}

async fn describe(database: &Database, table: &str) -> Result<Vec<Column>, Problem> {
    let mut columns = Vec::new();
    for row in database.query(DESCRIBE, &[(&table, Type::TEXT)]).await? {
        columns.push(Column {
            name: row.try_get(0)?,
            type_name: row.try_get(1)?,
            is_required: row.try_get(2)?,
            has_default: row.try_get(3)?,
            leads_an_index: row.try_get(4)?,
        });
    }
    Ok(columns)
}

impl Column {
    /// Describes a deviation that would stall the relay or lose rows.
    fn defect(&self) -> Option<&'static str> {
        let is_filled = self.is_required || self.has_default;
        match self.name.as_str() {
            "id" if !is_filled => Some("is not an identity column"),
            // The broker would drop rows that share a value as duplicates.
            "sent_as" if is_filled => Some("must be nullable and have no default"),
            "only_row" if !self.leads_an_index => Some("is not the primary key"),
            _ => None,
        }
    }

    /// Describes a deviation with which the relay still works.
    fn risk(&self) -> Option<&'static str> {
        match self.name.as_str() {
            "queue" if !self.leads_an_index => {
                Some("lacks the primary key (queue, id), so each poll reads the whole table")
            }
            "queue" if !self.is_required => Some("allows null, and such rows are never sent"),
            "created_at" if !self.has_default => Some("has no default, so rows have no age"),
            _ => None,
        }
    }
}
