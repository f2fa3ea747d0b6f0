//! The projection of docs/guides/events.md, with the contract, settings, tables and program that
//! the page shows. Three replicas run it while events are submitted and everything else fails.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use qwerq::prost::encoding;
use qwerq::{Client, Message};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, words};
use crate::support::link::Link;
use crate::support::page::Page;
use crate::support::patience::{until, until_count};
use crate::support::postgres::Postgres;
use crate::support::program::Program;
use crate::support::project::Project;
use crate::support::report::{in_target, installed};

const REPLICAS: u64 = 3;
const ACCOUNTS: u64 = 50;

/// The table refuses a negative deposit.
const BAD_CENTS: i32 = -7;

const PYTHON_OUTPUT: &str = "from = \"proto\"\n[[output]]\nlang = \"python\"\nout = \"queues\"\n";

/// Returns the first code block of the guide in this language.
fn from_guide(language: &str) -> String {
    Page::read("docs/guides/events.md").code(language).remove(0).text
}

struct Bank {
    postgres: Postgres,
    broker: Broker,
    /// The broker's address for programs, which stays the same across restarts.
    link: Link,
    project: Project,
    python: PathBuf,
}

impl Bank {
    fn open() -> Option<Bank> {
        let bank = Bank {
            python: installed(in_target("python-drivers/bin/python"))?,
            postgres: Postgres::empty()?,
            broker: Broker::start(&[]),
            link: Link::new(),
            project: Project::new(&format!("{PYTHON_OUTPUT}{}", from_guide("toml"))),
        };
        bank.link.forward_to(bank.broker.address);
        bank.postgres.sql(&from_guide("sql"));

        let proto = format!("syntax = \"proto3\";\npackage bank.v1;\n{}", from_guide("proto"));
        bank.project.write("proto/bank.proto", &proto);
        bank.project.write("projection.py", &from_guide("python"));
        bank.project.exits_with(0, &bank.broker.broker(), &[]);
        let applied = bank.broker.command(&["apply"]).current_dir(bank.project.path("")).finish();
        assert!(applied.status.success(), "{applied:?}");

        // Without snoozes, even a short outage would now use up all attempts.
        run_ok(&bank.broker, &words("queue update ledger --retry-backoff 10ms..20ms"));
        Some(bank)
    }

    fn start_replica(&self) -> Program {
        let log = File::options().create(true).append(true).open(self.project.path("log"));
        let mut python = Command::new(&self.python);
        python
            .arg("projection.py")
            .current_dir(self.project.path(""))
            .env("DATABASE_URL", self.postgres.url())
            .stderr(log.expect("the folder is ours"));
        Program::start_with(&mut python, &self.link.address.to_string())
    }

    /// Returns a number from the description of the projection's group.
    fn group(&self, field: &str) -> u64 {
        let (_, body) = self.broker.get("/api/v1/queues/ledger/groups/balances");
        let group: Value = serde_json::from_str(&body).expect("REST answers with JSON");
        group[field].as_u64().unwrap_or_else(|| panic!("{field} is in {body}"))
    }

    fn wait_for_replicas(&self, count: u64) {
        until("the replicas are subscribed", || self.group("consumers") == count);
    }

    /// Waits until the projection has applied further events.
    fn wait_for_progress(&self) {
        let wanted = self.postgres.count("entries") + 2 * ACCOUNTS;
        until_count("events are applied", wanted, || self.postgres.count("entries"));
    }

    fn dead_letters(&self) -> Vec<Value> {
        json_lines(&self.broker, &words("dlq list ledger --json"))
    }

    /// Waits until the group has no backlog, and asserts that exactly these deposits are applied.
    fn assert_balances(&self, deposits: &[Deposit]) {
        until("the group has settled every event", || self.group("lag") == 0);
        let mut balances = BTreeMap::new();
        for deposit in deposits {
            *balances.entry(deposit.account.as_str()).or_insert(0) += i64::from(deposit.cents);
        }
        let rows: Vec<String> =
            balances.iter().map(|(account, cents)| format!("{account}|{cents}")).collect();
        assert_eq!(self.postgres.sql("select * from balances order by account"), rows.join("\n"));

        // The stream holds the deposits once each, in the order of their submits.
        let cents: Vec<String> = deposits.iter().map(|deposit| deposit.cents.to_string()).collect();
        assert_eq!(self.postgres.sql("select cents from entries order by seq"), cents.join("\n"));
    }
}

#[derive(Clone)]
struct Deposit {
    account: String,
    cents: i32,
}

impl Deposit {
    fn message(&self) -> Message {
        let mut deposited = Vec::new();
        encoding::int32::encode(1, &self.cents, &mut deposited);
        let mut event = Vec::new();
        encoding::string::encode(1, &self.account, &mut event);
        encoding::bytes::encode(3, &deposited, &mut event);
        Message::new(event).ordering_key(&self.account)
    }
}

/// The state that a test shares with its publishing thread.
#[derive(Default)]
struct Publishing {
    submitted: AtomicU64,
    is_next_bad: AtomicBool,
    is_stopped: AtomicBool,
}

impl Publishing {
    /// Submits deposits until it is stopped, without waiting for any. Returns all of them.
    fn start(self: &Arc<Self>, broker: String) -> JoinHandle<Vec<Deposit>> {
        let publishing = Arc::clone(self);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime starts").block_on(publishing.run(broker))
        })
    }

    async fn run(&self, broker: String) -> Vec<Deposit> {
        let client = Client::connect(broker).await.expect("the broker is there");
        let ledger = client.publisher("ledger");
        let mut deposits = Vec::new();
        let mut receipts = Vec::new();
        while !self.is_stopped.load(Ordering::Relaxed) {
            let number = self.submitted.load(Ordering::Relaxed);
            let cents = if self.is_next_bad.swap(false, Ordering::Relaxed) {
                BAD_CENTS
            } else {
                i32::try_from(number).expect("the test is short")
            };
            let deposit = Deposit { account: format!("a-{:02}", number % ACCOUNTS), cents };
            receipts.push(ledger.submit(deposit.message()).await.expect("it is open"));
            deposits.push(deposit);
            self.submitted.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }

        for receipt in receipts {
            receipt.await.expect("every submitted event is stored");
        }
        deposits
    }

    fn wait_for_more(&self, count: u64) {
        let submitted = || self.submitted.load(Ordering::Relaxed);
        until_count("events are submitted", submitted() + count, submitted);
    }
}

fn stop(replica: Program) {
    replica.terminate();
    assert_eq!(replica.exit_code(), Some(0));
}

#[test]
fn the_guides_projection_stays_exact_through_outages_a_bad_row_deploys_and_a_rebuild() {
    let Some(mut bank) = Bank::open() else { return };
    let mut replicas: Vec<Program> = (0..REPLICAS).map(|_| bank.start_replica()).collect();
    bank.wait_for_replicas(REPLICAS);
    let publishing = Arc::new(Publishing::default());
    let publisher = publishing.start(bank.link.address.to_string());
    bank.wait_for_progress();

    // The database crashes, and the bad row lands in the middle of the backlog.
    bank.postgres.kill();
    publishing.wait_for_more(4 * ACCOUNTS);
    publishing.is_next_bad.store(true, Ordering::Relaxed);
    publishing.wait_for_more(4 * ACCOUNTS);
    until("the replicas wait", || bank.project.read("log").contains("waiting for the database"));
    bank.postgres.restart(&[]);
    until("the bad row is a dead letter", || !bank.dead_letters().is_empty());

    // A rolling deploy replaces each replica.
    for replica in &mut replicas {
        let newer = bank.start_replica();
        bank.wait_for_replicas(REPLICAS + 1);
        stop(std::mem::replace(replica, newer));
        bank.wait_for_replicas(REPLICAS);
    }

    // The broker is killed with unconfirmed events.
    bank.broker.signal(Signal::STOP);
    publishing.wait_for_more(10);
    bank.broker.kill();
    bank.broker.restart();
    bank.link.forward_to(bank.broker.address);
    bank.wait_for_replicas(REPLICAS);
    bank.wait_for_progress();

    publishing.is_stopped.store(true, Ordering::Relaxed);
    let deposits = publisher.join().expect("the publisher has not failed");
    let mut good = deposits.clone();
    good.retain(|deposit| deposit.cents != BAD_CENTS);
    bank.assert_balances(&good);
    let dead_letters = bank.dead_letters();
    assert_eq!(dead_letters.len(), 1, "{dead_letters:?}");
    contains_all(&dead_letters[0].to_string(), &["CheckViolation"]);

    // The table is corrected and rebuilt. A redrive despite the warning counts nothing twice.
    replicas.into_iter().for_each(stop);
    bank.postgres
        .sql("alter table entries drop constraint entries_cents_check; truncate entries, balances");
    let seek = from_guide("sh");
    let sought = bank.broker.run(&words(seek.trim().trim_start_matches("qwer-q ")));
    contains_all(&stderr(&sought), &["1 dead letter"]);
    run_ok(&bank.broker, &words("dlq redrive ledger"));
    let _replica = bank.start_replica();
    bank.assert_balances(&deposits);
}
