//! `qwer-q outbox relay`: the flags, and the loop that connects and reconnects.
//!
//! `rounds.rs` processes the queues while `lease.rs` holds the lease. `rows.rs` has the statements,
//! `listing.rs` reads a backlog, `keys.rs` deduplicates resends, `message.rs` turns a row into a
//! message, and `batch.rs` publishes. `monitor.rs` serves the metrics that `backlog.rs` samples.
//! `options.rs` and `contracts.rs` read the JSON columns, and `coercion.rs` converts SQL's value
//! formats for them.

mod backlog;
mod batch;
mod coercion;
mod contracts;
mod keys;
mod lease;
mod listing;
mod message;
mod monitor;
mod options;
mod rounds;
mod rows;

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use clap::Args;
use qwerq::{Client, ConnectionState};
use qwerq_cli_support::broker::{BrokerArgs, block_on};
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::input::interruption::Interruption;
use qwerq_cli_support::output::{log, say};
use qwerq_proto::duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::binding;
use crate::database::{Database, DatabaseArgs, Needs, Problem, Settings, Table, shape};
use backlog::Sampler;
use batch::Destination;
use lease::Lease;
use monitor::Metrics;
use rounds::Rounds;

/// Text that `--help` prints after the flags.
pub(crate) const EXAMPLES: &str = "Several relays can run at once: one is active, and a standby \
    takes over if it stops. At startup, a wrong password or missing table makes the relay exit; \
    after that, it retries until the problem is fixed.

The first relay binds the outbox to its broker or cluster. A relay for another broker needs \
    --rebind.

Examples:
  qwer-q outbox relay --database-url postgres://shop@localhost/shop
  qwer-q outbox relay --broker node1,node2,node3 --bind 0.0.0.0";

const NEEDS: Needs = &[
    (Table::Outbox, "select, update, delete"),
    (Table::Refused, "insert"),
    (Table::Lease, "select, insert, update"),
];

/// The initial and maximum delay before the relay reconnects.
const RETRY: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(2);

/// How often the log repeats a warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A statement may take as long as the lease lasts, and at least this long.
const STATEMENT_TIMEOUT_MIN: Duration = Duration::from_secs(3);

/// How long the last batch may take after a signal. Container engines kill a process after 10 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);

#[derive(Debug, Args)]
pub(crate) struct RelayArgs {
    /// How often to look for new rows
    #[arg(long, value_name = "DURATION", env = "QWERQ_OUTBOX_POLL", default_value = "20ms", hide_env_values = true,
          value_parser = |text: &str| within(text, 1..=60_000))]
    poll: Duration,
    /// How long standby relays wait before taking over from a failed relay
    #[arg(long, value_name = "DURATION", env = "QWERQ_OUTBOX_LEASE", default_value = "10s", hide_env_values = true,
          value_parser = |text: &str| within(text, 1_000..=lease::LENGTH_MS_MAX))]
    lease: Duration,
    /// Bind the outbox to this broker at startup, even if it is bound to another one
    #[arg(long)]
    rebind: bool,
    /// Address to listen on for /metrics, /readyz and /healthz
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "QWERQ_BIND",
        default_value = "127.0.0.1",
        hide_env_values = true
    )]
    bind: IpAddr,
    /// TCP port for /metrics, /readyz and /healthz; 0 lets the system choose [default: 9879, or any
    /// port if that one is taken]
    #[arg(long, value_name = "PORT", env = "QWERQ_METRICS_PORT", hide_env_values = true)]
    metrics_port: Option<u16>,
    #[command(flatten)]
    database: DatabaseArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// A parser for a duration within a range of milliseconds.
fn within(text: &str, range_ms: RangeInclusive<u64>) -> Result<Duration, String> {
    match duration::parse_ms(text)? {
        ms if range_ms.contains(&ms) => Ok(Duration::from_millis(ms)),
        _ => Err(format!(
            "use {} to {}",
            duration::format_ms(*range_ms.start()),
            duration::format_ms(*range_ms.end())
        )),
    }
}

pub(crate) fn run(args: &RelayArgs) -> Result<(), Failure> {
    let settings = args.database.settings()?;
    log::to_stderr()?;
    let stop = Interruption::catch_within(
        STOP_TIMEOUT,
        "the last batch did not finish in time; the next relay will resend it",
    );
    block_on(async {
        let metrics = Arc::new(Metrics::default());
        let address = monitor::serve(args.bind, args.metrics_port, Arc::clone(&metrics)).await?;
        say(format!("the relay has started: http {address}"))?;
        let lease = Lease::new(args.lease, args.rebind);
        let rounds = Rounds::new(args.poll, Arc::clone(&metrics));
        Relay {
            args,
            settings,
            stop,
            metrics,
            lease,
            rounds,
            sampler: Sampler::new(),
            database: None,
            broker: None,
            has_worked: false,
            warned: None,
        }
        .run()
        .await
    })
}

/// Which connection has failed.
enum Lost {
    Database(Problem),
    Broker(Problem),
}

impl From<Problem> for Lost {
    fn from(problem: Problem) -> Lost {
        Lost::Database(problem)
    }
}

impl From<qwerq::Error> for Lost {
    fn from(error: qwerq::Error) -> Lost {
        Lost::Broker(match error {
            qwerq::Error::Closed | qwerq::Error::Disconnected { .. } => {
                Problem::transient(Failure::unreachable("the connection to the broker is lost"))
            }
            qwerq::Error::Refused(_) => Problem::permanent(error.into()),
            _ => Problem::transient(error.into()),
        })
    }
}

struct Relay<'a> {
    args: &'a RelayArgs,
    settings: Settings,
    stop: Interruption,
    metrics: Arc<Metrics>,
    lease: Lease,
    rounds: Rounds,
    sampler: Sampler,
    database: Option<Database>,
    /// The client does not reconnect automatically, because it could resend a batch after the lease
    /// has expired.
    broker: Option<Client>,
    /// Whether the settings have worked once. From then on, the relay retries instead of exiting.
    has_worked: bool,
    /// The last connection warning and its time. It is cleared once the relay has worked for a
    /// while.
    warned: Option<(String, Instant)>,
}

impl Relay<'_> {
    async fn run(mut self) -> Result<(), Failure> {
        let stop = self.stop.clone();
        let mut wait = *RETRY.start();
        let outcome = loop {
            let connected = tokio::select! {
                biased;
                () = stop.happened() => break Ok(()),
                connected = self.connect() => connected,
            };
            let worked = if connected.is_ok() { self.work().await } else { connected };
            let Err(lost) = worked else { break Ok(()) };
            let problem = self.close(lost).await;
            if problem.is_permanent && !self.has_worked {
                break Err(problem.failure);
            }

            wait =
                if self.warned.is_none() { *RETRY.start() } else { (wait * 2).min(*RETRY.end()) };
            self.warn(&problem.failure);
            tokio::select! {
                () = stop.happened() => break Ok(()),
                () = sleep(wait) => {}
            }
        };
        self.release_lease().await;
        outcome
    }

    async fn connect(&mut self) -> Result<(), Lost> {
        if self.database.is_none() {
            let database =
                Database::open(&self.settings, NEEDS, self.args.lease.max(STATEMENT_TIMEOUT_MIN))
                    .await?;
            for warning in &database.warnings {
                tracing::warn!("{warning}");
            }
            shape::check(&database).await?;
            tracing::info!(server = %database.address(), "connected to the database");
            self.database = Some(database);
            self.metrics.has_database.store(true, Relaxed);
        }
        if self.broker.is_none() {
            let broker = self.connect_broker().await?;
            tracing::info!(broker_id = broker.broker_id(), "connected to the broker");
            self.broker = Some(broker);
        }
        Ok(())
    }

    /// Connects to the broker, and keeps the metrics current while that takes time.
    async fn connect_broker(&mut self) -> Result<Client, Lost> {
        let database = self.database.as_ref().expect("the database connects first");
        let mut connecting = pin!(self.args.broker.builder().name("qwer-q-outbox").connect());
        loop {
            self.sampler.sample(database, &self.metrics, None).await?;
            if let Ok(connected) = timeout_at(self.sampler.due(), &mut connecting).await {
                return Ok(connected?);
            }
        }
    }

    /// Relays rows, or waits for the lease, until a signal arrives or a connection fails.
    async fn work(&mut self) -> Result<(), Lost> {
        let (database, broker) =
            self.database.as_ref().zip(self.broker.as_ref()).expect("it has connected");
        let began = Instant::now();
        let mut next_step = began;
        loop {
            if broker.state() == ConnectionState::Closed {
                return Err(qwerq::Error::Closed.into());
            }
            self.sampler.sample(database, &self.metrics, self.rounds.measured_at()).await?;
            if self.lease.due() <= Instant::now() {
                let broker_id = binding::id_of(broker).map_err(Lost::Broker)?;
                self.lease.renew(database, &broker_id, &self.rounds.held_queues()).await?;
                // A broker counts for readiness only once it is known to be the right one.
                self.metrics.has_broker.store(true, Relaxed);
                self.metrics.is_active.store(self.lease.until().is_some(), Relaxed);
            }

            match self.lease.until() {
                Some(until) if next_step <= Instant::now() => {
                    let target = Destination { broker, until };
                    let wait = self.rounds.step(database, target).await?;
                    next_step = Instant::now() + wait;
                }
                Some(_) => {}
                None => {
                    self.rounds.suspend();
                    next_step = self.lease.due();
                }
            }

            self.has_worked = true;
            if began.elapsed() > *RETRY.end() {
                self.warned = None;
            }
            let wake = next_step.min(self.lease.due()).min(self.sampler.due());
            tokio::select! {
                biased;
                () = self.stop.happened() => return Ok(()),
                // A timer would round up to the next millisecond.
                () = std::future::ready(()), if wake <= Instant::now() => {}
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Drops the connection that has failed.
    async fn close(&mut self, lost: Lost) -> Problem {
        self.metrics.is_active.store(false, Relaxed);
        self.rounds.suspend();
        match lost {
            Lost::Database(problem) => {
                self.database = None;
                self.metrics.has_database.store(false, Relaxed);
                self.lease.invalidate();
                problem
            }
            Lost::Broker(problem) => {
                self.broker = None;
                self.metrics.has_broker.store(false, Relaxed);
                // Another relay may reach the broker.
                self.release_lease().await;
                problem
            }
        }
    }

    async fn release_lease(&mut self) {
        if let Some(database) = &self.database {
            self.lease.release(database).await;
        }
    }

    fn warn(&mut self, failure: &Failure) {
        let sentence = failure.sentence();
        if self
            .warned
            .as_ref()
            .is_none_or(|(last, at)| *last != sentence || at.elapsed() >= WARNING_INTERVAL)
        {
            tracing::warn!("the relay will retry: {sentence}");
            self.warned = Some((sentence, Instant::now()));
        }
    }
}
