//! Binds an outbox to one broker or cluster, so that a stray relay cannot drain it elsewhere.
//!
//! The lease row stores the broker's id. The first relay sets it when it takes the lease.

use qwerq_cli_support::failure::Failure;
use qwerq_proto::excerpt;
use tokio_postgres::types::Type;

use crate::database::{Database, Problem};

/// Returns the id of the broker that the outbox is bound to.
pub(crate) async fn read(database: &Database) -> Result<Option<String>, Problem> {
    // The tables of 0.1.1 lack the column, so the statement cannot name it.
    let table = &database.tables.lease;
    let statement = format!("select to_json(lease) ->> 'broker_id' from {table} lease");
    match database.query(&statement, &[]).await?.first() {
        Some(row) => Ok(row.try_get(0)?),
        None => Ok(None),
    }
}

/// Binds the outbox to another broker. A broker without an id leaves it unbound.
pub(crate) async fn replace(database: &Database, broker_id: Option<&str>) -> Result<(), Problem> {
    let table = &database.tables.lease;
    let statement =
        format!("update {table} set broker_id = $1 where broker_id is distinct from $1");
    if database.execute(&statement, &[(&broker_id, Type::TEXT)]).await? > 0 {
        tracing::warn!(broker_id, "moved the outbox to this broker; remove --rebind now");
    }
    Ok(())
}

/// Returns the error for a relay whose broker is not the `bound` one.
pub(crate) fn mismatch(bound: &str, broker_id: Option<&str>) -> Problem {
    let connected = match broker_id {
        Some(id) => format!("broker {}", excerpt(id)),
        None => "a broker older than 0.1.2, which has no id".to_owned(),
    };
    let failure = Failure::failed(format!(
        "this outbox is bound to broker {}, but the relay is connected to {connected}",
        excerpt(bound)
    ));
    Problem::permanent(failure.next_step(
        "check --broker and the database URL; to send the rows to this broker from now on, start \
         the relay once with --rebind",
    ))
}
