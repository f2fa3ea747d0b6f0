//! Backups at random moments under load. Each restore is checked against a log outside the broker.
//! It must have every message that was acknowledged before the backup and still unsettled after it,
//! and none that was settled before.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use qwerq::{Client, FetchOptions, Message};

use crate::run::{Run, runner};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::stderr;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::raw::Raw;

/// Each queue's name, its message size in bytes, and the backlog that its consumer leaves. On a
/// single broker, the large messages stay in the journal.
const QUEUES: [(&str, usize, usize); 2] = [("small", 100, 3_000), ("large", 96 << 10, 200)];

/// The clients' record of one queue's messages, by number.
#[derive(Debug, Clone, Default)]
struct Log {
    acknowledged: BTreeSet<u64>,
    /// The messages whose ack was sent.
    settling: BTreeSet<u64>,
    /// The messages whose ack was confirmed.
    settled: BTreeSet<u64>,
}

impl Log {
    fn backlog(&self) -> usize {
        self.acknowledged.len().saturating_sub(self.settling.len())
    }
}

type Shared = Arc<Mutex<Log>>;

fn with<T>(log: &Shared, look: impl FnOnce(&mut Log) -> T) -> T {
    look(&mut log.lock().expect("no client has panicked"))
}

fn payload(number: u64, bytes: usize) -> Vec<u8> {
    let mut payload = number.to_be_bytes().repeat(bytes.div_ceil(8));
    payload.truncate(bytes);
    payload
}

fn number_of(payload: &[u8]) -> u64 {
    u64::from_be_bytes(*payload.first_chunk().expect("a payload begins with its number"))
}

/// How long a client sleeps while the backlog is too long or too short.
const REST: Duration = Duration::from_millis(2);

async fn publish(client: Client, (queue, bytes, backlog): (&str, usize, usize), log: Shared) {
    let batch = backlog / 20;
    for first in (0_u64..).step_by(batch) {
        while with(&log, |log| log.backlog()) > 2 * backlog {
            tokio::time::sleep(REST).await;
        }
        let messages = (first..).take(batch).map(|number| Message::new(payload(number, bytes)));
        let results = client.publisher(queue).submit_many(messages).await.await;
        with(&log, |log| {
            log.acknowledged.extend(
                (first..)
                    .zip(results)
                    .filter(|(_, result)| result.is_ok())
                    .map(|(number, _)| number),
            )
        });
    }
}

async fn consume(client: Client, (queue, _, backlog): (&str, usize, usize), log: Shared) {
    loop {
        while with(&log, |log| log.backlog()) < backlog {
            tokio::time::sleep(REST).await;
        }
        let max = u32::try_from(backlog / 40).expect("a few");
        let mut acks = tokio::task::JoinSet::new();
        for delivery in client
            .fetch(queue, FetchOptions { max, ..FetchOptions::default() })
            .await
            .unwrap_or_default()
        {
            let number = number_of(&delivery.payload);
            with(&log, |log| log.settling.insert(number));
            acks.spawn(async move { delivery.ack_confirmed().await.map(|()| number) });
        }
        let confirmed = acks.join_all().await;
        with(&log, |log| log.settled.extend(confirmed.into_iter().flatten()));
    }
}

/// Takes and checks one backup per round from the brokers at `address`. The last restored broker
/// starts with `last_flags`.
fn judge(mut run: Run, address: &str, last_flags: &str) {
    let clients = tokio::runtime::Runtime::new().expect("threads");
    let logs = QUEUES.map(|queue| {
        let log = Shared::default();
        let connect = || clients.block_on(Client::connect(address)).expect("a broker is there");
        clients.spawn(publish(connect(), queue, Arc::clone(&log)));
        clients.spawn(consume(connect(), queue, Arc::clone(&log)));
        log
    });
    let file = run.folder().join("backup.qwerq");
    let data = run.folder().join("restored");
    for round in 1..=run.rounds {
        for (log, (_, _, backlog)) in logs.iter().zip(QUEUES) {
            let wanted = with(log, |log| log.settled.len()) + 1 + run.rng.below(backlog / 2);
            until("more messages are settled", || with(log, |log| log.settled.len()) >= wanted);
        }
        let before = logs.each_ref().map(|log| with(log, |log| log.clone()));
        until("a backup is whole", || {
            let output = qwer_q(&["backup", "-b", address, "--to"], &[&file]);
            // On a busy machine another node may become the leader.
            assert!(output.status.success() || address.contains(','), "{}", stderr(&output));
            output.status.success()
        });
        let after = logs.each_ref().map(|log| with(log, |log| log.settling.clone()));

        let restored = qwer_q(&["restore", "--from"], &[&file, Path::new("--data-dir"), &data]);
        assert!(restored.status.success(), "{}", stderr(&restored));
        let broker = Broker::start_via(
            runner(if round == run.rounds { last_flags } else { "" }),
            data.clone(),
        );
        until("the restored broker serves", || broker.get("/readyz?leader=true").0 == 200);
        for (((queue, bytes, _), before), settling) in QUEUES.into_iter().zip(before).zip(after) {
            let mut found = BTreeSet::new();
            for message in Raw::hello(broker.address).stored(queue) {
                let number = number_of(&message.payload);
                assert!(
                    message.payload == payload(number, bytes),
                    "backup {round}: message {number} of {queue} has other bytes"
                );
                found.insert(number);
            }

            let lost: Vec<_> = before
                .acknowledged
                .difference(&settling)
                .filter(|number| !found.contains(number))
                .collect();
            let back: Vec<_> = before.settled.intersection(&found).collect();
            assert!(
                lost.is_empty() && back.is_empty(),
                "backup {round} of {queue}: lost {lost:?}, settled and back {back:?}"
            );
        }
        drop(broker);
        std::fs::remove_dir_all(&data).expect("it is ours");
    }
}

fn qwer_q(args: &[&str], paths: &[&Path]) -> Output {
    Command::new(binary()).args(args).args(paths).env_remove("QWERQ_AUTH_TOKEN").finish()
}

/// The variable that sets the number of backups.
const BACKUPS: &str = "QWERQ_CRASH_BACKUPS";

#[test]
fn each_backup_of_a_broker_has_exactly_the_unsettled_messages() {
    let broker = Broker::start(&[]);
    judge(Run::begin(BACKUPS, 2), &broker.broker(), "");
}

mod release {
    use super::*;

    #[test]
    fn each_backup_of_a_cluster_has_the_unsettled_messages_and_can_bootstrap_a_cluster() {
        let nodes = Nodes::formed(3);
        judge(
            Run::begin(BACKUPS, 5),
            &nodes.seeds(),
            "--cluster-node-id 7 --cluster-bind 127.0.0.1:0 --cluster-bootstrap",
        );
    }
}
