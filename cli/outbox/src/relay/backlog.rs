//! Samples the tables for the metrics. Every relay that is connected to the database does this,
//! even on standby or while the broker is down.

use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::types::Type;

use super::monitor::Metrics;
use super::rows::READ_SETTINGS;
use crate::database::{Database, Problem};
use crate::status::ms_since;

const INTERVAL: Duration = Duration::from_secs(2);

/// Counting stops at this limit, so that sampling cannot hold up relaying for long.
const REFUSED_ROWS_MAX: u32 = 100_000;

/// Samples the age of the oldest row and the number of refused rows.
pub(super) struct Sampler {
    due: Instant,
    has_warned: bool,
}

impl Sampler {
    pub(super) fn new() -> Sampler {
        Sampler { due: Instant::now(), has_warned: false }
    }

    /// Returns the time of the next sample.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Updates the metrics if a sample is due. `measured_at` is when a round last set the age of the
    /// oldest row. Reading it again would visit all sent rows that are not vacuumed yet.
    pub(super) async fn sample(
        &mut self,
        database: &Database,
        metrics: &Metrics,
        measured_at: Option<Instant>,
    ) -> Result<(), Problem> {
        if Instant::now() < self.due {
            return Ok(());
        }
        if measured_at.is_none_or(|at| at.elapsed() >= INTERVAL)
            && let Some(ms) = oldest_ms(database).await?
        {
            metrics.oldest_ms.set(ms);
        }
        if let Some(rows) = self.refused_rows(database).await? {
            metrics.refused_backlog.set(rows);
        }
        self.due = Instant::now() + INTERVAL;
        Ok(())
    }

    /// Counts the refused rows. The privilege to read them is optional for a relay.
    async fn refused_rows(&mut self, database: &Database) -> Result<Option<u64>, Problem> {
        let table = &database.tables.refused;
        let may_read = "select 1 where has_table_privilege($1, 'select')";
        if database.query(may_read, &[(table, Type::TEXT)]).await?.is_empty() {
            if !std::mem::replace(&mut self.has_warned, true) {
                tracing::warn!(
                    "the metric qwerq_relay_refused_backlog_rows is absent; grant select on \
                     {table} to the relay's user"
                );
            }
            return Ok(None);
        }
        let count =
            format!("select count(*) from (select from {table} limit {REFUSED_ROWS_MAX}) refused");
        read_number(database, &count).await
    }
}

/// Returns the age of the oldest row, or 0. It reads only the first row of each queue.
async fn oldest_ms(database: &Database) -> Result<Option<u64>, Problem> {
    let rows = format!("select queue, created_at from {}", database.tables.outbox);
    let query = format!(
        "with recursive head as (
            ({rows} order by queue, id limit 1)
            union all
            select later.* from head,
                lateral ({rows} where queue > head.queue order by queue, id limit 1) later
        )
        select {} from head",
        ms_since("min(created_at)")
    );
    read_number(database, &query).await
}

/// Runs a query for one number. Returns `None` if the table is locked.
async fn read_number(database: &Database, query: &str) -> Result<Option<u64>, Problem> {
    let statements = format!("{READ_SETTINGS} set local lock_timeout = 10; {query}");
    match database.first_row_of(&statements).await {
        Err(problem) if problem.is_row_level => Ok(None),
        row => Ok(row?.and_then(|row| row.get(0)?.parse().ok())),
    }
}
