//! Elects the active relay through a lease row. An advisory lock would not survive PgBouncer.
//!
//! Expiry uses the database's clock. The holder starts its own timer before requesting the lease,
//! so it stops before the lease expires.

use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::types::Type;

use super::Lost;
use crate::binding;
use crate::database::{Database, Parameters};

/// The maximum lease length. A lease that expires much later than this is ignored, because the
/// clock must have been set back.
pub(super) const LENGTH_MS_MAX: u64 = 60_000;

/// How often per lease length the holder renews the lease and standby relays try to take it.
const ATTEMPTS: u32 = 5;

pub(super) struct Lease {
    /// A unique, human-readable name for this process.
    holder: String,
    length: Duration,
    due: Instant,
    /// When the lease expires, or `None` if this relay does not hold it.
    until: Option<Instant>,
    /// The last logged state: whether this relay is active.
    logged_active: Option<bool>,
    /// Whether the next renewal first binds the outbox to this relay's broker.
    rebind: bool,
}

impl Lease {
    pub(super) fn new(length: Duration, rebind: bool) -> Lease {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let holder =
            format!("{host}, process {} ({:08x})", std::process::id(), rand::random::<u32>());
        Lease { holder, length, due: Instant::now(), until: None, logged_active: None, rebind }
    }

    /// Returns when to renew the lease, or to try to take it again.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Returns the time until which this relay may publish.
    pub(super) fn until(&self) -> Option<Instant> {
        self.until
    }

    /// Renews the lease, or takes it if it is free. `outbox status` shows `held_queues`.
    ///
    /// Fails if the outbox is bound to another broker than `broker_id`.
    pub(super) async fn renew(
        &mut self,
        database: &Database,
        broker_id: &str,
        held_queues: &str,
    ) -> Result<(), Lost> {
        if self.rebind {
            binding::replace(database, broker_id).await?;
        }
        self.rebind = false;

        let asked = Instant::now();
        let seconds = self.length.as_secs_f64();
        let parameters: &Parameters<'_> = &[
            (&self.holder, Type::TEXT),
            (&seconds, Type::FLOAT8),
            (&held_queues, Type::TEXT),
            (&broker_id, Type::TEXT),
        ];
        let is_active = database.execute(&statement(database), parameters).await? > 0;
        if !is_active
            && let Some(bound) = binding::read(database).await?
            && bound != broker_id
        {
            return Err(Lost::Broker(binding::mismatch(&bound, broker_id)));
        }

        self.until = is_active.then(|| asked + self.length);
        self.due = asked + self.length / ATTEMPTS;
        match (self.logged_active.replace(is_active) != Some(is_active), is_active) {
            (true, true) => tracing::info!(name = %self.holder, "this relay is active"),
            (true, false) => {
                tracing::info!(name = %self.holder, "another relay is active; this one stands by")
            }
            (false, _) => {}
        }
        Ok(())
    }

    /// Forgets the lease after a lost connection. The next connection may reach another server, so
    /// the lease must be requested again.
    pub(super) fn invalidate(&mut self) {
        self.until = None;
        self.due = Instant::now();
    }

    /// Lets another relay take over at once.
    pub(super) async fn release(&mut self, database: &Database) {
        if self.until.is_some() {
            let statement =
                format!("update {} set until = now() where holder = $1", database.tables.lease);
            // If this fails, the lease still expires.
            let _ = database.execute(&statement, &[(&self.holder, Type::TEXT)]).await;
        }
        self.invalidate();
    }
}

/// Returns the statement that takes the lease and binds an unbound outbox, atomically.
fn statement(database: &Database) -> String {
    let columns = "holder, until, held_queues, broker_id";
    let values = "$1, now() + make_interval(secs => $2), $3, $4";
    format!(
        "insert into {} as lease (only_row, {columns}) values (true, {values})
        on conflict (only_row) do update set ({columns}) = ({values})
        where (lease.broker_id is null or lease.broker_id = $4)
            and (lease.holder = $1 or lease.until <= now()
                or lease.until > now() + interval '{} milliseconds')",
        database.tables.lease,
        2 * LENGTH_MS_MAX
    )
}
