//! The outbox under load: 16 writers with kills of relay, broker and database; large backlogs; and
//! the benchmark.
//!
//! `QWERQ_OUTBOX_TRANSACTIONS` replaces the 100,000 transactions of the largest test, and scales
//! the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use qwerq::{Client, ConsumeOptions};
use rustix::process::Signal;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::database::outbox::{Fixture, assert_numbers, connect, insert, insert_numbers};
use crate::support::patience::{awaited, until, until_count};
use crate::support::postgres::PgBouncer;
use crate::support::relay::Relay;
use crate::support::report::print_uncaptured;

const WRITERS: usize = 16;

/// The ordering keys. Each is an account, whose version counts its messages.
const ACCOUNTS: u64 = 200;

fn transactions() -> u64 {
    std::env::var("QWERQ_OUTBOX_TRANSACTIONS")
        .map_or(100_000, |count| count.parse().expect("a number of transactions"))
}

/// Writers that update an account and publish its new version. They roll back a tenth of their
/// transactions, and reconnect after a database crash.
struct Writers {
    /// A permit for each transaction that may begin.
    allowed: Arc<Semaphore>,
    ended: Arc<AtomicU64>,
    tasks: Vec<JoinHandle<()>>,
}

impl Writers {
    /// `queue` is an SQL expression of the account's `id` that names the queue for its messages.
    fn start(fixture: &Fixture, queue: &'static str) -> Writers {
        fixture.postgres.sql(&format!(
            "create table account (id int primary key, version int); insert into account select \
             generate_series(0, {ACCOUNTS} - 1), 0"
        ));
        let allowed = Arc::new(Semaphore::new(0));
        let begun = Arc::new(AtomicU64::new(0));
        let ended = Arc::new(AtomicU64::new(0));
        let writer = |_| {
            let url = fixture.postgres.url();
            let allowed = Arc::clone(&allowed);
            let begun = Arc::clone(&begun);
            let ended = Arc::clone(&ended);
            fixture.runtime.spawn(async move {
                let mut client = connect_again(&url).await;
                while let Ok(permit) = allowed.acquire().await {
                    permit.forget();
                    let number = begun.fetch_add(1, SeqCst);
                    // Consecutive transactions often contend for one account, and every account has
                    // rollbacks.
                    let id = number / 3 % ACCOUNTS;
                    let end = if number % 10 == 9 { "rollback" } else { "commit" };
                    let transaction = format!(
                        "begin; with changed as (update account set version = version + 1 where id = {id} returning *)
                        insert into qwerq_outbox (queue, payload, options)
                        select {queue}, (version || ' {end}')::bytea, json_build_object('ordering_key', id::text) from changed; {end}"
                    );

                    // A retry may repeat a committed transaction. The check uses the account's
                    // version, which counts both.
                    while let Err(error) = client.batch_execute(&transaction).await {
                        assert!(error.code().is_none_or(|code| code.code().starts_with("57")), "{error:?}");
                        client = connect_again(&url).await;
                    }
                    ended.fetch_add(1, SeqCst);
                }
            })
        };
        let tasks = (0..WRITERS).map(writer).collect();
        Writers { allowed, ended, tasks }
    }

    fn allow(&self, transactions: u64) {
        self.allowed.add_permits(usize::try_from(transactions).expect("a small number"));
    }

    fn until_ended(&self, transactions: u64) {
        until_count("transactions have ended", transactions, || {
            assert!(!self.tasks.iter().any(JoinHandle::is_finished), "a writer has failed");
            self.ended.load(SeqCst)
        });
    }
}

async fn connect_again(url: &str) -> tokio_postgres::Client {
    loop {
        match connect(url).await {
            Ok(client) => return client,
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

impl Fixture {
    /// Waits until `table` has no rows. It may include a `where` clause.
    fn until_drained(&self, table: &str) {
        let all = self.postgres.count(table);
        until_count("rows have left the outbox", all, || {
            all.saturating_sub(self.postgres.count(table))
        });
    }

    /// Asserts that each account's committed versions arrived once and in order. Returns the number
    /// of messages.
    fn check_accounts(&self, queues: &[&str]) -> u64 {
        let mut versions: BTreeMap<u64, u64> = (0..ACCOUNTS).map(|id| (id, 0)).collect();
        for message in queues.iter().flat_map(|queue| self.messages(queue)) {
            let id: u64 = message
                .ordering_key
                .as_deref()
                .and_then(|key| key.parse().ok())
                .expect("an account");
            let version = versions.get_mut(&id).expect("an account");
            *version += 1;
            assert_eq!(
                message.payload,
                format!("{version} commit"),
                "account {id}, position {}",
                message.seq
            );
        }

        let arrived: Vec<String> = versions.values().map(u64::to_string).collect();
        assert_eq!(
            arrived.join("\n"),
            self.postgres.sql("select version from account order by id")
        );
        assert_eq!(self.postgres.count("qwerq_outbox_refused"), 0);
        versions.values().sum()
    }

    /// Lets the writers work while the relays, the broker and the database are killed in turn. One
    /// relay is behind PgBouncer.
    fn write_with_kills(
        &mut self,
        pooler: &PgBouncer,
        writers: &Writers,
        transactions: u64,
        kills: u64,
    ) -> [Relay; 2] {
        let urls = [self.postgres.url(), pooler.url()];
        let mut relays = urls.each_ref().map(|url| self.relay_at(url));
        let share = transactions.div_ceil(kills);
        for kill in 0..kills {
            let sent = |relays: &[Relay; 2]| {
                relays.each_ref().map(|relay| relay.metric("sent_rows_total"))
            };
            // Each kill happens while a relay and the writers are busy.
            let before = sent(&relays);
            writers.allow(share / 2);
            relays[0].until("a relay works", || sent(&relays) != before);
            writers.allow(share - share / 2);
            writers.until_ended(kill * share + share * 2 / 3);
            match kill % 4 {
                1 => self.crash_broker(),
                3 => self.postgres.restart(&[]),
                _ => {
                    let working = usize::from(relays[1].metric("working") > 0.0);
                    relays[working].signal(Signal::KILL);
                    relays[working] = self.relay_at(&urls[working]);
                }
            }
        }
        writers.until_ended(kills * share);
        relays
    }
}

#[test]
fn each_committed_row_arrives_once_and_in_order_through_kills_of_relay_broker_and_database() {
    let Some(mut fixture) = Fixture::new() else { return };
    // With this setting, a crash undoes commits that the relay could already see.
    fixture.postgres.restart(&["synchronous_commit=off"]);
    let Some(pooler) = PgBouncer::before(&fixture.postgres) else { return };
    let writers = Writers::start(&fixture, "case id % 2 when 0 then 'even' else 'odd' end");
    let _relays = fixture.write_with_kills(&pooler, &writers, transactions(), 16);
    fixture.until_drained("qwerq_outbox");
    let arrived = fixture.check_accounts(&["even", "odd"]);
    assert!(arrived > transactions() * 2 / 3, "{arrived}");
    print_uncaptured(&format!(
        "{arrived} rows of {} transactions arrived once and in order",
        transactions()
    ));
}

#[test]
fn rows_arrive_once_despite_few_dedup_keys_a_full_queue_and_an_old_snapshot() {
    let Some(mut fixture) = Fixture::with(&["--dedup-max-keys", "10"]) else { return };
    fixture.postgres.restart(&["max_prepared_transactions=1"]);
    let Some(pooler) = PgBouncer::before(&fixture.postgres) else { return };
    fixture.run_on_broker("queue create full --max-messages 50");
    // A prepared transaction keeps vacuum from removing dead rows, and survives a crash.
    fixture.postgres.sql(
        "begin isolation level repeatable read; select txid_current(); prepare transaction 'old'",
    );
    fixture.postgres.sql(&insert_numbers("backlog", transactions() / 2));
    let writers = Writers::start(&fixture, "case id % 4 when 0 then 'full' else 'healthy' end");
    let _relays = fixture.write_with_kills(&pooler, &writers, transactions() / 5, 4);
    fixture.until_drained("qwerq_outbox where queue <> 'full'");
    assert_numbers(&fixture.texts("backlog"), transactions() / 2);
    assert_eq!(fixture.messages("full").len(), 50);

    fixture.run_on_broker("queue update full --max-messages 1000000");
    fixture.until_drained("qwerq_outbox");
    fixture.check_accounts(&["full", "healthy"]);
}

#[test]
fn stale_table_statistics_do_not_cause_repeated_scans_of_a_backlog() {
    let Some(fixture) = Fixture::new() else { return };
    let rows = transactions() / 2;
    fixture
        .postgres
        .sql("alter table qwerq_outbox set (autovacuum_enabled = false); analyze qwerq_outbox");
    fixture.postgres.sql(&insert_numbers("a", rows));
    let mut relay = fixture.relay();
    until_count("rows were sent", rows, || {
        format!("{:.0}", relay.metric("sent_rows_total")).parse().expect("a number")
    });
    assert!(relay.terminate().success());

    let figure = |sum: &str| {
        fixture
            .postgres
            .sql(&format!("select {sum} from pg_stat_user_tables where relname = 'qwerq_outbox'"))
    };
    until("the server has counted", || figure("n_tup_del") == rows.to_string());
    let read: u64 = figure("seq_tup_read + idx_tup_fetch").parse().expect("a number");
    assert!(read < 10 * rows, "{read} rows were read for {rows}");
}

/// Drains two queues while an old snapshot is open. Returns the pages that were read for each row.
fn pages_for_a_row(rows_per_queue: u64) -> Option<u64> {
    let fixture = Fixture::new()?;
    let rows = 2 * rows_per_queue;
    let figure = |sum: &str, view: &str| -> u64 {
        let query = format!("select {sum} from {view} where relname = 'qwerq_outbox'");
        fixture.postgres.sql(&query).parse().expect("a number")
    };
    let pages = || {
        let sum = "heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit";
        figure(sum, "pg_statio_user_tables")
    };
    fixture.postgres.sql("alter table qwerq_outbox set (autovacuum_enabled = false)");
    for queue in ["a", "b"] {
        fixture.postgres.sql(&insert_numbers(queue, rows_per_queue));
    }
    until("the server has counted", || figure("n_tup_ins", "pg_stat_user_tables") == rows);
    let before = pages();
    let dump = fixture.session();
    dump.run("begin isolation level repeatable read; select 1");

    // Each poll of the drained table would visit all rows again.
    let flags = ["--poll", "60s", "--lease", "60s"];
    let mut relay = Relay::start(&fixture.postgres.url(), &fixture.broker.broker(), &flags);
    until_count("rows were sent", rows, || {
        format!("{:.0}", relay.metric("sent_rows_total")).parse().expect("a number")
    });
    assert!(relay.terminate().success());
    until("the server has counted", || figure("n_tup_del", "pg_stat_user_tables") == rows);

    assert_numbers(&fixture.texts("b"), rows_per_queue);
    Some((pages() - before) / rows)
}

#[test]
fn under_an_old_snapshot_ten_times_the_backlog_costs_about_as_many_pages_for_each_row() {
    let Some(few) = pages_for_a_row(4_000) else { return };
    let Some(many) = pages_for_a_row(40_000) else { return };
    assert!(many <= 2 * few, "{few} pages for each of 8,000 rows, and {many} for 80,000");
}

/// Returns the relay's peak resident memory, in bytes.
fn peak_bytes(relay: &Relay) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", relay.pid())).expect("the relay runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("Linux says it");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10
}

#[test]
fn large_rows_keep_the_relays_memory_bounded() {
    let Some(fixture) = Fixture::new() else { return };
    let relay = fixture.relay();
    let rows = transactions() / 200;
    fixture.insert("a", &["1"]);
    fixture.until_outbox_has(&relay, 0);
    let before = peak_bytes(&relay);
    // The database compresses each row to a hundredth of its size.
    fixture.postgres.sql(&format!(
        "insert into qwerq_outbox (queue, body) select 'a', to_json(repeat('x', \
            1048570)) from generate_series(1, {rows})"
    ));
    fixture.until_drained("qwerq_outbox");
    assert_eq!(fixture.broker.metric("qwerq_queue_depth{queue=\"a\"}"), (rows + 1) as f64);
    let grown = peak_bytes(&relay) - before;
    assert!(grown < 48 << 20, "{grown} bytes for {rows} rows of 1 MiB");
}

/// A benchmark that prints the numbers for docs/contributing/testing.md. It asserts only those
/// that do not depend on the speed of the machine.
#[test]
fn benchmark_shows_that_the_relay_outpaces_the_writers_in_constant_memory() {
    let Some(mut fixture) = Fixture::new() else { return };
    fixture.postgres.restart(&["fsync=on"]);
    let writers = Writers::start(&fixture, "'a'");
    let written = transactions() / 5;
    writers.allow(200);
    writers.until_ended(200);
    let began = Instant::now();
    writers.allow(written);
    writers.until_ended(200 + written);
    let write_rate = (written * 9 / 10) as f64 / began.elapsed().as_secs_f64();

    let relay = Relay::start(&fixture.postgres.url(), &fixture.broker.broker(), &[]);
    fixture.until_drained("qwerq_outbox");
    let small_peak = peak_bytes(&relay);
    let rows = transactions();
    let sent = relay.metric("sent_rows_total");
    fixture.postgres.sql(&format!(
        "insert into qwerq_outbox (queue, payload, options)
        select 'a', repeat('x', 256)::bytea, json_build_object('ordering_key', n::text) from generate_series(1, {rows}) n"
    ));
    let began = Instant::now();
    until_count("rows were sent", rows, || {
        // Polling more often would take CPU time from the relay.
        std::thread::sleep(Duration::from_millis(20));
        format!("{:.0}", relay.metric("sent_rows_total") - sent).parse().expect("a number")
    });
    let relay_rate = rows as f64 / began.elapsed().as_secs_f64();
    let large_peak = peak_bytes(&relay);

    // Autovacuum would do this within a minute.
    fixture.postgres.sql("vacuum qwerq_outbox");
    let mut latencies = fixture.runtime.block_on(latencies(&fixture));
    latencies.sort_unstable();
    let p50 = latencies[latencies.len() / 2];
    let p99 = latencies[latencies.len() * 99 / 100];
    print_uncaptured(&format!(
        "commit to delivery: p50 {p50:.1?} (target: 30 ms), p99 {p99:.1?}\n{WRITERS} writers: \
         {write_rate:.0} rows/s; the relay: {relay_rate:.0} rows/s\nmemory of the relay: {} MiB \
         after a backlog of {written} rows, {} MiB after one of {rows}",
        small_peak >> 20,
        large_peak >> 20
    ));
    assert!(relay_rate > write_rate, "the relay is slower than the writers");
    assert!(large_peak < small_peak + (6 << 20), "the memory grows with the backlog");
}

/// The times from sending a commit until a consumer has the message.
async fn latencies(fixture: &Fixture) -> Vec<Duration> {
    let database = connect(&fixture.postgres.url()).await.expect("the database runs");
    let broker = Client::connect(fixture.broker.broker()).await.expect("the broker runs");
    let mut consumer =
        broker.consume("latency", ConsumeOptions::new()).await.expect("it creates the queue");
    let mut latencies = Vec::new();
    for number in 0..200 {
        // Spread the commits over the relay's polling interval.
        tokio::time::sleep(Duration::from_millis(number * 7 % 20)).await;
        database
            .batch_execute(&format!("begin; {}", insert("latency", &["x"])))
            .await
            .expect("the database runs");
        let began = Instant::now();
        database.batch_execute("commit").await.expect("the database runs");
        let delivery = awaited("the message arrives", consumer.next()).await;
        latencies.push(began.elapsed());
        delivery
            .expect("the subscription is open")
            .and_then(qwerq::Delivery::ack)
            .expect("a message");
    }
    latencies
}
