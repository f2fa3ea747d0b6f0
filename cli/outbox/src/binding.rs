//! Binds an outbox to one broker or cluster, so that a stray relay cannot drain it elsewhere.
//!
//! The lease row stores the broker's id. The first relay sets it when it takes the lease.

use qwerq::Client;
use qwerq_cli_support::failure::Failure;
use qwerq_proto::excerpt;
use tokio_postgres::types::Type;

use crate::database::{Database, Problem};

/// Returns the id of the connected broker. No row is sent to a broker that reports none, because it
/// could be the wrong one.
pub(crate) fn id_of(broker: &Client) -> Result<String, Problem> {
    broker.broker_id().ok_or_else(|| Problem::transient(Failure::failed("the broker has no id")))
}

/// Returns the id of the broker that the outbox is bound to.
pub(crate) async fn read(database: &Database) -> Result<Option<String>, Problem> {
    let table = &database.tables.lease;
    let statement = format!("select broker_id from {table}");
    match database.query(&statement, &[]).await?.first() {
        Some(row) => Ok(row.try_get(0)?),
        None => Ok(None),
    }
}

/// Binds the outbox to another broker.
pub(crate) async fn replace(database: &Database, broker_id: &str) -> Result<(), Problem> {
    let table = &database.tables.lease;
    let statement =
        format!("update {table} set broker_id = $1 where broker_id is distinct from $1");
    if database.execute(&statement, &[(&broker_id, Type::TEXT)]).await? > 0 {
        tracing::warn!(broker_id, "moved the outbox to this broker; remove --rebind now");
    }
    Ok(())
}

/// Returns the error for a relay whose broker is not the `bound` one.
pub(crate) fn mismatch(bound: &str, broker_id: &str) -> Problem {
    let failure = Failure::failed(format!(
        "this outbox is bound to broker {}, but the relay is connected to broker {}",
        excerpt(bound),
        excerpt(broker_id)
    ));
    Problem::permanent(failure.next_step(
        "check --broker and the database URL; to send the rows to this broker from now on, start \
         the relay once with --rebind",
    ))
}
