//! `--compare`: compares this binary's broker with an older one, in alternating pairs.
//!
//! Both sides use this binary's client, so a ratio reflects only changes in the broker. The
//! exception is the scenario `commands`, which runs each binary's own commands.

use std::path::Path;

use crate::dedup::Extra;
use crate::load::Load;
use crate::measurement::Measurements;
use crate::pairs::{PAIRS, order, short};
use crate::process::{BrokerProcess, Launch};
use crate::scenario::{Bench, Scenario, contract_word};
use crate::target::Target;
use crate::{call, drain, json, lanes, publish, round_trip, single, stalls};
use qwerq_cli_support::failure::Failure;

/// Default number of pairs for slow scenarios.
const SLOW_PAIRS: usize = 3;

/// The name, the value and the unit of each measurement of one run.
pub(crate) type Values = Vec<(String, f64, &'static str)>;

/// Runs `scenario` with this binary and with `old`. For each measurement it adds the medians of
/// both, and the median of the ratios.
pub(crate) async fn run(
    bench: &Bench,
    scenario: Scenario,
    old: &Path,
    pairs: Option<usize>,
    measurements: &mut Measurements,
) -> Result<(), Failure> {
    let is_slow = matches!(scenario, Scenario::Stalls | Scenario::Memory);
    let sides = [bench.launch.clone(), Launch { binary: old.to_owned(), ..bench.launch.clone() }];
    for pair in 0..pairs.unwrap_or(if is_slow { SLOW_PAIRS } else { PAIRS }) {
        let mut values: [Values; 2] = Default::default();
        for side in order(pair, [0, 1]) {
            values[side] = measure(bench, &sides[side], scenario).await?;
        }
        let [new, old] = values;
        for ((name, new, unit), (_, old, _)) in new.into_iter().zip(old) {
            measurements.add(format!("compare.{name}_over_old"), new / old, "x");
            measurements.add(format!("compare.{name}"), new, unit);
            measurements.add(format!("compare.{name}_of_old"), old, unit);
        }
    }
    Ok(())
}

/// Measures one run on a fresh broker. Throughput runs use the full duration, because a short run
/// may or may not include a checkpoint, which changes its rate by a quarter.
async fn measure(bench: &Bench, launch: &Launch, scenario: Scenario) -> Result<Values, Failure> {
    let load = scenario.load(&bench.load);
    let sample = &bench.sample;
    let contract = bench.contracts.contains(&true);
    let measurement = |name: &str, what: &str, value, unit| {
        (format!("{name}.{}.{what}", contract_word(contract)), value, unit)
    };
    Ok(match scenario {
        Scenario::Publish | Scenario::Validation => {
            let run = publish::run(&bench.broker_of(launch).await?.target, &load, sample, contract)
                .await?;
            let p99 = load
                .rate
                .map(|_| measurement("publish", "p99_us", run.latency.percentile_us(99.0), "us"));
            [measurement("publish", "per_s", run.per_second(), "msg/s")]
                .into_iter()
                .chain(p99)
                .collect()
        }
        Scenario::Rules => {
            let run = publish::run(
                &bench.broker_of(launch).await?.target,
                &load,
                &sample.with_rules()?,
                true,
            )
            .await?;
            vec![("rules.enforced.per_s".to_owned(), run.per_second(), "msg/s")]
        }
        Scenario::Dedup => {
            let load = Load { extra: Some(Extra::RandomKey), ..load };
            let broker = bench.broker_of(launch).await?;
            let run = publish::run(&broker.target, &load, sample, contract).await?;
            vec![measurement("dedup.publish", "per_s", run.per_second(), "msg/s")]
        }
        Scenario::RoundTrip | Scenario::Groups | Scenario::Keys => {
            let run =
                round_trip::run(&bench.broker_of(launch).await?.target, &load, sample, contract)
                    .await?;
            vec![measurement(
                &super::name(scenario).replace('-', "_"),
                "per_s",
                run.per_second(),
                "msg/s",
            )]
        }
        Scenario::Drain => {
            let broker = bench.broker_of(launch).await?;
            let rate = drain::run(&broker.target, &load, sample, contract).await?;
            vec![measurement("drain", "per_s", rate, "msg/s")]
        }
        Scenario::Json => json::publishes(launch, &load).await?,
        Scenario::Requests => crate::requests::run(launch, &load).await?,
        Scenario::Grpc => crate::requests::run_grpc(launch, &load).await?,
        Scenario::RestReads => json::reads(launch, &load).await?,
        Scenario::Commands => bench.commands(launch).await?,
        Scenario::Latency => {
            let latency = single::run(
                &bench.broker_of(launch).await?.target,
                &short(&load),
                sample,
                contract,
            )
            .await?;
            vec![measurement("latency", "p50_us", latency.p50_us(), "us")]
        }
        Scenario::Call => {
            let run =
                call::run(&bench.broker_of(launch).await?.target, &short(&load), sample, contract)
                    .await?;
            vec![
                measurement("call", "p50_us", run.latency.p50_us(), "us"),
                measurement("call", "per_s", run.per_second(), "call/s"),
            ]
        }
        Scenario::Cluster => {
            // A cluster supports no other durability mode.
            let nodes = BrokerProcess::start_cluster(&Launch {
                durability: "fsync".to_owned(),
                ..launch.clone()
            })?;
            let leader = Target::of(&nodes[0]);
            publish::warm_up(&leader, &load, sample).await?;
            vec![measurement(
                "cluster.publish",
                "per_s",
                publish::run(&leader, &load, sample, contract).await?.per_second(),
                "msg/s",
            )]
        }
        Scenario::Memory => {
            let broker =
                lanes::filled(launch, sample, lanes::Layout::Plain, bench.queued_messages())
                    .await?;
            tokio::time::sleep(lanes::CHECKPOINT_WAIT).await;
            vec![("memory.stored_file_bytes".to_owned(), broker.file_bytes()? as f64, "B")]
        }
        Scenario::Stalls => {
            let stalls = stalls::run(launch, bench.stall_sizes()).await?;
            stalls
                .iter()
                .map(|stall| (format!("stalls.{}.worst_ms", stall.during), stall.worst_ms(), "ms"))
                .collect()
        }
        Scenario::Monitoring
        | Scenario::Batches
        | Scenario::Outage
        | Scenario::Writes
        | Scenario::Status
        | Scenario::Checkpoint
        | Scenario::Fairness
        | Scenario::Lanes
        | Scenario::Contracts
        | Scenario::Tls
        | Scenario::Sqs
        | Scenario::BareLog
        | Scenario::Records
        | Scenario::Find
        | Scenario::Sizes => {
            let failure =
                Failure::usage(format!("--compare does not measure {}", super::name(scenario)));
            return Err(failure.next_step(
                "name publish, rules, dedup, round-trip, drain, groups, keys, latency, call, \
                 json, requests, grpc, rest-reads, commands, cluster, memory or stalls with \
                 --scenario, and a size with --payload-bytes",
            ));
        }
    })
}
