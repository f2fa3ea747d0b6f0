//! `qwer-q outbox sql`: prints the statements that create or migrate the tables.

use clap::Args;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::output::Output;

use crate::TABLES;
use crate::database::quote_identifier;

/// Text that `--help` prints after the flags.
pub(crate) const EXAMPLES: &str = "\
The statements also migrate existing tables, and keep their rows.

Examples:
  qwer-q outbox sql > migrations/0007_outbox.sql
  qwer-q outbox sql | psql \"$DATABASE_URL\"
  qwer-q outbox sql --schema qwerq";

#[derive(Debug, Args)]
pub(crate) struct SqlArgs {
    /// Create this schema, and the tables in it [default: the user's search path]
    #[arg(long, value_name = "NAME", env = "QWERQ_DATABASE_SCHEMA", hide_env_values = true)]
    schema: Option<String>,
}

pub(crate) fn run(args: &SqlArgs) -> Result<(), Failure> {
    let schema = args.schema.as_deref().filter(|schema| !schema.is_empty());
    let statements = schema.map_or_else(|| TABLES.to_owned(), in_schema);

    let mut output = Output::stdout();
    output.bytes(statements.as_bytes())?;
    output.flush()
}

/// Qualifies the table names. Setting `search_path` instead would affect the rest of a migration.
fn in_schema(name: &str) -> String {
    let schema = quote_identifier(name);
    let tables = ["create table if not exists ", "alter table "]
        .iter()
        .fold(TABLES.to_owned(), |sql, verb| sql.replace(verb, &format!("{verb}{schema}.")));

    // Creating a schema needs a privilege on the database, even if the schema exists.
    if name == "public" {
        return tables;
    }
    format!("create schema if not exists {schema};\n\n{tables}")
}
