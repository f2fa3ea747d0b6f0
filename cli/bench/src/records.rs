//! Measures the cost of keeping records of finished messages, and the speed of `find` among
//! millions of them.

use std::time::Instant;

use qwerq::{Client, QueueOptions};
use qwerq_proto::wire;

use crate::drain::drain;
use crate::load::{Load, Until};
use crate::measurement::Measurements;
use crate::process::BrokerProcess;
use crate::scenario::Bench;
use crate::target::Target;
use crate::{lanes, pairs, publish, round_trip};
use qwerq_cli_support::failure::Failure;

/// Number of records in the scenario `find`.
const RECORDS: u64 = 5_000_000;

/// Number of messages to publish before acknowledging them. A small backlog leaves little allocated
/// memory behind.
const BACKLOG: u64 = 50_000;

/// Number of searches of each kind.
const SEARCHES: usize = 21;

/// The ordering key of the message to search for.
const SEARCH_KEY: &str = "4711";

/// The options that keep every record of a run.
pub(crate) fn options() -> QueueOptions {
    QueueOptions {
        keep_finished_ms: Some(86_400_000),
        keep_finished_bytes: Some(1 << 50),
        ..QueueOptions::default()
    }
}

impl Bench {
    /// The scenario `records`: round trips with records against those without, in alternating
    /// pairs.
    pub(crate) async fn records(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let broker = self.broker(&self.launch.durability).await?;
        let contract = self.contracts.contains(&true);
        for pair in 0..pairs::PAIRS {
            let mut rates = [0.0; 2];
            for keeps_records in pairs::order(pair, [false, true]) {
                let load = Load { keeps_records, ..pairs::short(&self.load) };
                rates[usize::from(keeps_records)] =
                    round_trip::run(&broker.target, &load, &self.sample, contract)
                        .await?
                        .per_second();
            }
            measurements.add("records.round_trip.per_s", rates[1], "msg/s");
            measurements.add("records.round_trip_over_none", rates[1] / rates[0], "x");
        }
        Ok(())
    }

    /// The scenario `find`. Memory per record is derived from how much the second half of the
    /// records adds to a freshly restarted broker.
    pub(crate) async fn find(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let (half, is_full) = match self.load.until {
            Until::Elapsed(_) => (RECORDS / 2, true),
            Until::Messages(records) => (records.div_ceil(2), false),
        };
        let load = Load {
            queues: 1,
            connections: 1,
            keys: 0,
            rate: None,
            keeps_records: true,
            ..self.load.clone()
        };
        let mut broker = BrokerProcess::start(&self.launch)?;
        let queue = load.queue_names().remove(0);
        load.prepare(&Target::of(&broker), &self.sample, true).await?;
        let client = Target::of(&broker).connect(1).await?;
        let id = client
            .publish(&queue, self.sample.message().ordering_key(SEARCH_KEY))
            .await?
            .id
            .to_string();
        drain(&client, &queue, 1).await?;
        client.close().await?;
        let mut anonymous = [None; 2];
        for bytes in &mut anonymous {
            self.finish(&Target::of(&broker), &load, half).await?;
            if is_full {
                tokio::time::sleep(lanes::CHECKPOINT_WAIT).await;
            }
            broker.crash_and_restart()?;
            *bytes = broker.memory_bytes("RssAnon").ok();
        }

        let client = Target::of(&broker).connect(1).await?;
        let kept = client.queue_info(&queue).await?.records.map_or(0, |records| records.count);
        let ended = 2 * half + 1;
        if kept != ended {
            return Err(Failure::failed(format!(
                "{ended} messages were acknowledged, but {kept} records remain after a kill"
            )));
        }

        measurements.add("find.records", kept as f64, "msg");
        if let [Some(first), Some(both)] = anonymous {
            measurements.add("find.record_bytes", (both as f64 - first as f64) / half as f64, "B");
        }
        for (name, value, hits) in
            [("by_id", id.as_str(), 1), ("by_value", SEARCH_KEY, 1), ("nothing", "4712", 0)]
        {
            for _ in 0..SEARCHES {
                measurements.add(
                    format!("find.{name}_ms"),
                    search_ms(&client, &queue, value, hits).await?,
                    "ms",
                );
            }
        }
        Ok(client.close().await?)
    }

    /// Publishes the given number of messages, and acknowledges them.
    async fn finish(&self, target: &Target, load: &Load, messages: u64) -> Result<(), Failure> {
        let client = target.connect(load.window).await?;
        let queue = load.queue_names().remove(0);
        let mut left = messages;
        while left > 0 {
            let backlog = left.min(BACKLOG);
            publish::publish(
                std::slice::from_ref(&client),
                &Load { until: Until::Messages(backlog), ..load.clone() },
                &self.sample,
            )
            .await?;
            drain(&client, &queue, backlog).await?;
            left -= backlog;
        }
        Ok(client.close().await?)
    }
}

/// Times one FIND, which must return `hits` results.
async fn search_ms(client: &Client, queue: &str, value: &str, hits: usize) -> Result<f64, Failure> {
    let started = Instant::now();
    let found = client
        .find(&wire::Find { queue: queue.to_owned(), value: value.to_owned(), max: 0 })
        .await?
        .messages
        .len();
    if found != hits {
        return Err(Failure::failed(format!(
            "`find {value}` has found {found} messages instead of {hits}"
        )));
    }
    Ok(started.elapsed().as_secs_f64() * 1e3)
}
