//! Elects the active relay through a lease row. An advisory lock would not survive PgBouncer.
//!
//! Expiry uses the database's clock. The holder starts its own timer before requesting the lease,
//! so it stops before the lease expires.

use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::types::Type;

use crate::database::{Database, Problem};

/// The longest lease. One that ends much later than that is from a clock that was set back, and
/// does not count.
pub(super) const LENGTH_MS_MAX: u64 = 60_000;

/// How often the holder renews the lease, and the others ask for it, within its length.
const ATTEMPTS: u32 = 5;

pub(super) struct Lease {
    /// A unique, human-readable name for this process.
    holder: String,
    length: Duration,
    due: Instant,
    /// `None`: this relay does not have it.
    until: Option<Instant>,
    /// The last logged state: whether this relay is active.
    said: Option<bool>,
}

impl Lease {
    pub(super) fn new(length: Duration) -> Lease {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let holder =
            format!("{host}, process {} ({:08x})", std::process::id(), rand::random::<u32>());
        Lease { holder, length, due: Instant::now(), until: None, said: None }
    }

    /// When to renew it, or to ask for it again.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Until when this relay may publish.
    pub(super) fn until(&self) -> Option<Instant> {
        self.until
    }

    /// Renews the lease, or takes it if it is free. `outbox status` shows `held_queues`.
    pub(super) async fn renew(
        &mut self,
        database: &Database,
        held_queues: &str,
    ) -> Result<(), Problem> {
        let statement = format!(
            "insert into {} as lease (holder, until, held_queues) values ($1, now() + make_interval(secs => $2), $3)
            on conflict (only_row) do update set holder = $1, until = excluded.until, held_queues = $3
            where lease.holder = $1 or lease.until <= now() or lease.until > now() + interval '{} milliseconds'",
            database.tables.lease,
            2 * LENGTH_MS_MAX
        );
        let (asked, seconds) = (Instant::now(), self.length.as_secs_f64());
        let rows = database
            .execute(
                &statement,
                &[(&self.holder, Type::TEXT), (&seconds, Type::FLOAT8), (&held_queues, Type::TEXT)],
            )
            .await?;
        let works = rows > 0;
        self.until = works.then(|| asked + self.length);
        self.due = asked + self.length / ATTEMPTS;
        match (self.said.replace(works) != Some(works), works) {
            (true, true) => tracing::info!(name = %self.holder, "this relay is active"),
            (true, false) => {
                tracing::info!(name = %self.holder, "another relay is active; this one stands by")
            }
            (false, _) => {}
        }
        Ok(())
    }

    /// The connection is lost. The next one may lead to another server, which must be asked.
    pub(super) fn doubt(&mut self) {
        (self.until, self.due) = (None, Instant::now());
    }

    /// Lets another relay take over at once.
    pub(super) async fn give_up(&mut self, database: &Database) {
        if self.until.is_some() {
            let statement =
                format!("update {} set until = now() where holder = $1", database.tables.lease);
            // If this fails, the lease ends by itself.
            let _ = database.execute(&statement, &[(&self.holder, Type::TEXT)]).await;
        }
        self.doubt();
    }
}
