//! The named scenarios and the measurements that each produces.
//!
//! Each runs on a broker of its own, unless `--broker` names one; the measuring is in the
//! scenario's file.

use std::time::Duration;

use clap::ValueEnum;

use crate::in_process::InProcessBroker;
use crate::latency::Latency;
use crate::load::{Load, Sample, Until};
use crate::machine::{BATCHES, Probe};
use crate::measurement::Measurements;
use crate::monitoring::{MonitorKind, Watcher};
use crate::process::{BrokerProcess, Launch};
use crate::stalls::{self, Sizes};
use crate::target::Target;
use crate::{MACHINE_TIME, machine_failure};
use crate::{
    bare_log, batches, call, cluster, contracts, drain, fairness, footprint, lanes, machine,
    memory, monitoring, outage, pairs, publish, round_trip, single,
};
use qwerq_cli_support::failure::Failure;

/// The values of `--scenario`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// Publish throughput with --window publishes in flight
    Publish,
    /// Publish, deliver, acknowledge each message
    RoundTrip,
    /// Consume a backlog of up to 768 MiB that was published earlier
    Drain,
    /// Round trips with ten consumer groups that each get every message
    Groups,
    /// Round trips with 100,000 different ordering keys
    Keys,
    /// A batch handler with key runs drains 20 ordering keys, compared with no keys
    Batches,
    /// Drain a backlog in which every message was nacked four times, compared with a fresh backlog
    Outage,
    /// How long one lane's messages wait while another lane has 900,000 and all workers are busy
    Fairness,
    /// A backlog in 10,000 lanes compared with no lanes; memory and restart with 100,000 lanes
    Lanes,
    /// One message in flight, publish to deliver
    Latency,
    /// Request and reply, nothing stored
    Call,
    /// Throughput with a contract against without, in alternating pairs
    Validation,
    /// Throughput with five enforced value rules against the same contract without rules, in
    /// alternating pairs
    Rules,
    /// Memory, disk and restart with messages queued; memory of queues and clients
    Memory,
    /// Throughput while metrics and events are watched, or a dashboard is open, and a scrape of
    /// 20,000 queues
    Monitoring,
    /// Register and check a large contract, compared with compiling it; also 10,000 small contracts
    Contracts,
    /// Three local nodes compared with a single broker, and failover time when the leader is killed
    Cluster,
    /// TLS compared with plain connections, and how long a publish waits while 1,000 clients a
    /// second connect
    Tls,
    /// Send, receive and delete in batches of ten over SQS, compared with REST
    Sqs,
    /// Publish nested JSON of 1 KiB over REST and SQS, singly and in batches
    Json,
    /// The broker's CPU time for a request with one small message over REST and SQS, compared with
    /// the binary protocol
    Requests,
    /// The same over gRPC, for one message and for a batch of 100
    Grpc,
    /// Read a queue, the statistics and a page of messages over REST
    RestReads,
    /// The commands peek, queue dump, consume and queue load on a backlog of 50,000 messages
    Commands,
    /// Baseline: a minimal TCP server that only appends and syncs messages
    BareLog,
    /// Publish messages of 16 B to 64 KiB, compared with raw disk throughput
    Sizes,
    /// How long a publish waits while others disconnect, list, delete and so on, with 5 million
    /// messages and 100,000 queues
    Stalls,
    /// How long a publish waits during a checkpoint after 50,000 queues have changed
    Checkpoint,
    /// Throughput with random idempotency keys and with unique keys against without; memory and
    /// restart with a million idempotency keys
    Dedup,
    /// Bytes written with random idempotency keys and delays against ordered ones
    Writes,
    /// How long the status of a message takes beside 500,000 others
    Status,
    /// Round trips with records of finished messages against those without, in alternating pairs
    Records,
    /// How long find takes among 5 million records, and the memory of a record
    Find,
}

impl Scenario {
    /// Returns whether the scenario runs only when `--scenario` names it.
    pub(crate) fn is_opt_in(self) -> bool {
        matches!(
            self,
            Scenario::BareLog
                | Scenario::Batches
                | Scenario::Commands
                | Scenario::Drain
                | Scenario::Sizes
                | Scenario::Stalls
                | Scenario::Checkpoint
                | Scenario::Dedup
                | Scenario::Writes
                | Scenario::Status
                | Scenario::Records
                | Scenario::Find
        )
    }

    /// Returns whether the scenario needs a broker process started by the benchmark, for example to
    /// kill it, read its memory, or start several.
    pub(crate) fn needs_a_process(self) -> bool {
        matches!(
            self,
            Scenario::Fairness
                | Scenario::Lanes
                | Scenario::Memory
                | Scenario::Monitoring
                | Scenario::Contracts
                | Scenario::Cluster
                | Scenario::Tls
                | Scenario::Sqs
                | Scenario::Json
                | Scenario::Requests
                | Scenario::Grpc
                | Scenario::RestReads
                | Scenario::Commands
                | Scenario::Stalls
                | Scenario::Checkpoint
                | Scenario::Dedup
                | Scenario::Writes
                | Scenario::Status
                | Scenario::Find
        )
    }

    /// Returns the load from the flags, with this scenario's overrides.
    pub(crate) fn load(self, given: &Load) -> Load {
        match self {
            Scenario::Groups => Load { groups: GROUPS, ..given.clone() },
            Scenario::Keys => Load { keys: KEYS, ..given.clone() },
            _ => given.clone(),
        }
    }
}

/// Backlog size in the scenarios `memory` and `lanes`.
const QUEUED_MESSAGES: u64 = 1_000_000;

/// Number of messages in the large lane of the scenario `fairness`.
const LARGE_LANE: u64 = 900_000;

/// Minimum number of messages in the small lane, which publishes one per second.
const SMALL_LANE: u64 = 30;

/// How often the scenario `lanes` drains each backlog.
const LANE_ROUNDS: usize = 3;

/// Consumer groups of the scenario `groups`.
const GROUPS: usize = 10;

/// Ordering keys of the scenario `keys`.
const KEYS: usize = 100_000;

/// Payload sizes in the scenario `sizes`, in bytes.
const SIZES: [usize; 6] = [16, 256, 1 << 10, 4 << 10, 16 << 10, 64 << 10];

/// Name of the bare log baseline.
const BARE_LOG: &str = "bare_log.per_s";

/// Name of the baseline for the latency of a synced message.
const ONE_APPEND: &str = "machine.append_1.p50_us";

/// Configuration shared by all scenarios.
pub(crate) struct Bench {
    pub(crate) launch: Launch,
    /// A broker that `--broker` named; the bench starts its own otherwise.
    pub(crate) given: Option<Target>,
    pub(crate) load: Load,
    pub(crate) sample: Sample,
    /// The variants to run: `true` is with a contract, and `false` without.
    pub(crate) contracts: Vec<bool>,
}

/// The broker of one scenario. If the benchmark started it, dropping this value stops it.
pub(crate) struct Running {
    pub(crate) target: Target,
    _host: Option<Host>,
}

/// The owner of a broker that the benchmark has started.
#[expect(dead_code, reason = "the values are kept for what happens when they go")]
enum Host {
    Process(BrokerProcess),
    InProcess(InProcessBroker),
}

impl Bench {
    /// Runs one scenario and adds its measurements.
    pub(crate) async fn run(
        &self,
        scenario: Scenario,
        measurements: &mut Measurements,
    ) -> Result<(), Failure> {
        match scenario {
            Scenario::Publish => self.publish(measurements).await,
            Scenario::RoundTrip => self.round_trip(measurements).await,
            Scenario::Groups => {
                self.round_trip_of("groups", &scenario.load(&self.load), measurements).await
            }
            Scenario::Keys => {
                self.round_trip_of("keys", &scenario.load(&self.load), measurements).await
            }
            Scenario::Drain => self.drain(measurements).await,
            Scenario::Batches => self.batches(measurements).await,
            Scenario::Outage => self.outage(measurements).await,
            Scenario::Fairness => self.fairness(measurements).await,
            Scenario::Lanes => self.lanes(measurements).await,
            Scenario::Latency => self.latency(measurements).await,
            Scenario::Call => self.call(measurements).await,
            Scenario::Validation => self.validation(measurements).await,
            Scenario::Rules => self.rules(measurements).await,
            Scenario::Memory => self.memory(measurements).await,
            Scenario::Monitoring => self.monitoring(measurements).await,
            Scenario::Contracts => self.contracts_of_a_broker(measurements).await,
            Scenario::Cluster => self.cluster(measurements).await,
            Scenario::Tls => self.tls(measurements).await,
            Scenario::Sqs => self.sqs(measurements).await,
            Scenario::Json => crate::json::publishes(&self.launch, &self.load)
                .await
                .map(|all| measurements.add_all(all)),
            Scenario::Requests => crate::requests::run(&self.launch, &self.load)
                .await
                .map(|all| measurements.add_all(all)),
            Scenario::Grpc => crate::requests::run_grpc(&self.launch, &self.load)
                .await
                .map(|all| measurements.add_all(all)),
            Scenario::RestReads => crate::json::reads(&self.launch, &self.load)
                .await
                .map(|all| measurements.add_all(all)),
            Scenario::Commands => {
                self.commands(&self.launch).await.map(|all| measurements.add_all(all))
            }
            Scenario::BareLog => self.bare_log(measurements),
            Scenario::Sizes => self.sizes(measurements).await,
            Scenario::Stalls => self.stalls(measurements).await,
            Scenario::Checkpoint => self.checkpoint(measurements).await,
            Scenario::Dedup => self.dedup(measurements).await,
            Scenario::Writes => self.writes(measurements).await,
            Scenario::Status => self.status(measurements).await,
            Scenario::Records => self.records(measurements).await,
            Scenario::Find => self.find(measurements).await,
        }
    }

    /// Returns the broker from `--broker`, or starts one with this durability mode.
    pub(crate) async fn broker(&self, durability: &str) -> Result<Running, Failure> {
        if let Some(target) = &self.given {
            return Ok(Running { target: target.clone(), _host: None });
        }
        self.broker_of(&Launch { durability: durability.to_owned(), ..self.launch.clone() }).await
    }

    /// Starts a broker and warms it up.
    pub(crate) async fn broker_of(&self, launch: &Launch) -> Result<Running, Failure> {
        let (address, http_address, host) = if launch.disk_delay.is_zero() {
            let process = BrokerProcess::start(launch)?;
            (process.address(), process.http_address(), Host::Process(process))
        } else {
            let in_process = InProcessBroker::start(launch)?;
            (in_process.address(), in_process.http_address(), Host::InProcess(in_process))
        };
        let target =
            Target { address, http_address: Some(http_address), token: None, tls_ca: None };
        publish::warm_up(&target, &self.load, &self.sample).await?;
        Ok(Running { target, _host: Some(host) })
    }

    async fn publish(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let machine = self.machine_measurement();
        for contract in &self.contracts {
            let broker = self.broker(&self.launch.durability).await?;
            let run = publish::run(&broker.target, &self.load, &self.sample, *contract).await?;
            let name = format!("publish.{}", contract_word(*contract));
            measurements.add_with_baselines(
                format!("{name}.per_s"),
                run.per_second(),
                "msg/s",
                &[&machine, BARE_LOG],
            );
            if let Some(mean) = run.mean_batch {
                measurements.add(format!("{name}.mean_batch"), mean, "msg");
            }

            if self.load.rate.is_some() {
                add_latency(measurements, &name, &run.latency, &[ONE_APPEND]);
                measurements.add(format!("{name}.max_us"), run.latency.max_us(), "us");
            }
        }
        Ok(())
    }

    async fn round_trip(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let machine = self.machine_measurement();
        for contract in &self.contracts {
            let broker = self.broker(&self.launch.durability).await?;
            let run = round_trip::run(&broker.target, &self.load, &self.sample, *contract).await?;
            let word = contract_word(*contract);
            let publish = format!("publish.{word}.per_s");
            let name = format!("round_trip.{word}.per_s");
            measurements.add_with_baselines(
                name,
                run.per_second(),
                "msg/s",
                &[&machine, &publish, BARE_LOG],
            );
        }
        Ok(())
    }

    /// Measures round trips for a variant of the load. The queue has a contract unless
    /// `--no-contract` is set.
    async fn round_trip_of(
        &self,
        name: &str,
        load: &Load,
        measurements: &mut Measurements,
    ) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let broker = self.broker(&self.launch.durability).await?;
        let run = round_trip::run(&broker.target, load, &self.sample, contract).await?;
        let word = contract_word(contract);
        measurements.add_with_baselines(
            format!("{name}.{word}.per_s"),
            run.per_second(),
            "msg/s",
            &[&format!("round_trip.{word}.per_s")],
        );
        Ok(())
    }

    async fn drain(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let broker = self.broker(&self.launch.durability).await?;
        let rate = drain::run(&broker.target, &self.load, &self.sample, contract).await?;
        measurements.add(format!("drain.{}.per_s", contract_word(contract)), rate, "msg/s");
        Ok(())
    }

    async fn batches(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let broker = self.broker(&self.launch.durability).await?;
        let run = batches::run(&broker.target, &self.load, &self.sample, contract).await?;
        measurements.add("batches.keyed.per_s", run.keyed_per_second, "msg/s");
        measurements.add("batches.keyed_over_plain", run.keyed_over_plain, "x");
        Ok(())
    }

    async fn outage(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let broker = self.broker(&self.launch.durability).await?;
        let run = outage::run(&broker.target, &self.load, &self.sample, contract).await?;
        measurements.add("outage.drain.per_s", run.per_second(), "msg/s");
        measurements.add("outage.drain_over_fresh", run.ratio(), "x");
        Ok(())
    }

    async fn fairness(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let (backlog, messages) = match self.load.until {
            Until::Elapsed(time) => (LARGE_LANE, SMALL_LANE.max(time.as_secs())),
            Until::Messages(backlog) => (backlog, (backlog * SMALL_LANE).div_ceil(LARGE_LANE)),
        };
        let waits = fairness::run(&self.launch, &self.sample, backlog, messages).await?;
        measurements.add("fairness.wait.p50_ms", waits.p50_us() / 1e3, "ms");
        measurements.add("fairness.wait.p99_ms", waits.percentile_us(99.0) / 1e3, "ms");
        measurements.add("fairness.wait.messages", waits.count() as f64, "msg");
        Ok(())
    }

    async fn lanes(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let (messages, rounds) = match self.load.until {
            Until::Elapsed(_) => (QUEUED_MESSAGES, LANE_ROUNDS),
            Until::Messages(messages) => (messages, 1),
        };
        for round in 0..rounds {
            let [plain, mixed, sorted] =
                lanes::rates(&self.launch, &self.sample, messages, round).await?;
            measurements.add("lanes.plain.per_s", plain, "msg/s");
            measurements.add("lanes.mixed_over_plain", mixed / plain, "x");
            measurements.add("lanes.sorted_over_plain", sorted / plain, "x");
        }

        let [plain, lanes] = lanes::restarts(&self.launch, &self.sample, messages).await?;
        if let Some((plain, lanes)) = plain.anonymous_bytes.zip(lanes.anonymous_bytes) {
            measurements.add("lanes.plain.anonymous_bytes", plain as f64, "B");
            measurements.add("lanes.more_anonymous_bytes", lanes as f64 - plain as f64, "B");
        }

        measurements.add(
            "lanes.plain.first_delivery_after_kill_ms",
            plain.first_delivery.as_secs_f64() * 1e3,
            "ms",
        );
        measurements.add(
            "lanes.first_delivery_after_kill_ms",
            lanes.first_delivery.as_secs_f64() * 1e3,
            "ms",
        );
        Ok(())
    }

    /// Measures latency with fsync against one append, and without syncing against the TCP
    /// ping-pong.
    async fn latency(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let durabilities: &[&str] = match (&self.given, self.launch.durability.as_str()) {
            (Some(_), _) => &["given"],
            (None, "fsync") => &["fsync", "none"],
            (None, other) => &[other],
        };
        for durability in durabilities {
            let broker = self.broker(durability).await?;
            let latency = single::run(&broker.target, &self.load, &self.sample, contract).await?;
            let machine = match *durability {
                "none" | "interval" => "machine.ping_pong.p50_us",
                _ => ONE_APPEND,
            };
            let name = format!("latency.{durability}");
            add_latency(measurements, &name, &latency, &[machine]);
            if self.load.rate.is_some() {
                measurements.add(format!("{name}.max_us"), latency.max_us(), "us");
            }
        }
        Ok(())
    }

    async fn call(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        for contract in &self.contracts {
            let broker = self.broker(&self.launch.durability).await?;
            let run = call::run(&broker.target, &self.load, &self.sample, *contract).await?;
            let name = format!("call.{}", contract_word(*contract));
            add_latency(measurements, &name, &run.latency, &["machine.ping_pong.p50_us"]);
            measurements.add(format!("{name}.per_s"), run.per_second(), "call/s");
        }
        Ok(())
    }

    async fn validation(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let ratio = self.publish_ratio([(&self.sample, false), (&self.sample, true)]).await?;
        measurements.add("validation.contract_over_plain", ratio, "x");
        Ok(())
    }

    async fn rules(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let ratio =
            self.publish_ratio([(&self.sample, true), (&self.sample.with_rules()?, true)]).await?;
        measurements.add("rules.enforced_over_none", ratio, "x");
        Ok(())
    }

    /// Returns the second side's publish rate divided by the first's. Each side is a sample, and
    /// whether its queue has the contract.
    async fn publish_ratio(&self, sides: [(&Sample, bool); 2]) -> Result<f64, Failure> {
        let broker = self.broker(&self.launch.durability).await?;
        let load = pairs::short(&self.load);
        let mut ratios = Vec::new();
        for pair in 0..pairs::PAIRS {
            let mut rates = [0.0; 2];
            for side in pairs::order(pair, [0, 1]) {
                let (sample, contract) = sides[side];
                rates[side] =
                    publish::run(&broker.target, &load, sample, contract).await?.per_second();
            }
            ratios.push(rates[1] / rates[0]);
        }
        Ok(pairs::median(ratios))
    }

    /// The backlog of the scenario `memory`.
    pub(crate) fn queued_messages(&self) -> u64 {
        match self.load.until {
            Until::Elapsed(_) => QUEUED_MESSAGES,
            Until::Messages(messages) => messages,
        }
    }

    async fn memory(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let run =
            memory::run(&self.launch, &self.load, &self.sample, self.queued_messages()).await?;
        measurements.add("memory.idle_bytes", run.idle as f64, "B");
        measurements.add("memory.empty_file_bytes", run.empty_files as f64, "B");
        measurements.add("memory.queued_messages", run.queued as f64, "msg");
        measurements.add("memory.queued_anonymous_bytes", run.queued_anonymous as f64, "B");
        measurements.add("memory.queued_file_bytes", run.queued_files as f64, "B");
        let ready = run.ready_after_kill.as_secs_f64() * 1e3;
        measurements.add("memory.ready_after_kill_ms", ready, "ms");
        let one = footprint::run(&self.launch).await?;
        measurements.add("memory.queue_bytes", one.queue, "B");
        measurements.add("memory.connection_bytes", one.connection, "B");
        measurements.add("memory.consumer_bytes", one.consumer, "B");
        Ok(())
    }

    async fn monitoring(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let broker = self.broker_of(&self.launch).await?;
        let http = broker.target.http_address.clone().expect("the bench has started it");
        let load = pairs::short(&self.load);
        for (kind, name) in [
            (MonitorKind::Metrics, "monitoring.watched_over_alone"),
            (MonitorKind::Dashboard, "monitoring.dashboard_over_alone"),
        ] {
            let mut ratios = Vec::new();
            for pair in 0..pairs::PAIRS {
                let mut rates = [0.0; 2];
                for watched in pairs::order(pair, [false, true]) {
                    let watcher = watched.then(|| Watcher::start(&http, kind)).transpose()?;
                    rates[usize::from(watched)] =
                        round_trip::run(&broker.target, &load, &self.sample, contract)
                            .await?
                            .per_second();
                    drop(watcher);
                }
                ratios.push(rates[1] / rates[0]);
            }
            measurements.add(name, pairs::median(ratios), "x");
        }

        drop(broker);
        let scrapes = monitoring::scrapes(&self.launch).await?;
        measurements.add("monitoring.scrape_20000_queues_us", scrapes.time.p50_us(), "us");
        measurements.add("monitoring.scrape_20000_queues_bytes", scrapes.bytes as f64, "B");
        Ok(())
    }

    async fn contracts_of_a_broker(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let ms = |time: Duration| time.as_secs_f64() * 1e3;
        let large = contracts::large(&self.launch).await?;
        let compile = "contracts.compile_ms";
        measurements.add(compile, ms(large.compile), "ms");
        measurements.add_with_baselines(
            "contracts.register_ms",
            ms(large.register),
            "ms",
            &[compile],
        );
        measurements.add_with_baselines("contracts.check_ms", ms(large.check), "ms", &[compile]);
        let many = contracts::many(&self.launch).await?;
        measurements.add("contracts.many", contracts::SMALL_CONTRACTS as f64, "");
        measurements.add_with_baselines(
            "contracts.many_per_s",
            many.per_second,
            "1/s",
            &["machine.append_1.per_s"],
        );
        measurements.add("contracts.many_anonymous_bytes", many.anonymous as f64, "B");
        measurements.add("contracts.many_file_bytes", many.files as f64, "B");
        measurements.add("contracts.many_ready_after_kill_ms", ms(many.ready_after_kill), "ms");
        Ok(())
    }

    async fn cluster(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        // A cluster supports no other durability mode.
        let launch = Launch { durability: "fsync".to_owned(), ..self.launch.clone() };
        let run = cluster::run(&launch, &self.load, &self.sample, contract).await?;
        measurements.add_with_baselines(
            "cluster.publish.per_s",
            run.publish,
            "msg/s",
            &[&self.machine_measurement()],
        );
        measurements.add("cluster.publish_over_alone", run.publish_over_alone, "x");
        measurements.add("cluster.round_trip_over_alone", run.round_trip_over_alone, "x");
        measurements.add("cluster.failover_gap_ms", run.gap.as_secs_f64() * 1e3, "ms");
        Ok(())
    }

    /// The scenario `bare-log`. It runs for as long as a publish scenario.
    fn bare_log(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let Launch { cores, directory, disk_delay, .. } = &self.launch;
        let Load { payload_bytes, window, until, .. } = self.load;
        let run = Probe::new(directory, payload_bytes, *disk_delay)
            .and_then(|log| bare_log::run(*cores, log, payload_bytes, window, until));
        let run = run
            .map_err(|error| Failure::failed(format!("cannot measure a log over TCP: {error}")))?;
        measurements.add_with_baselines(
            BARE_LOG,
            run.per_second(),
            "msg/s",
            &[&self.machine_measurement()],
        );
        measurements.add("bare_log.mean_batch", run.mean_batch(), "msg");
        Ok(())
    }

    /// The scenario `sizes`. Each size has its own broker, so that no backlog carries over.
    async fn sizes(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        const DISK: &str = "machine.write.bytes_per_s";
        let contract = self.contracts.contains(&true);
        for bytes in SIZES {
            let Launch { directory, disk_delay, .. } = &self.launch;
            let write = self
                .launch
                .cores
                .on_broker_core(|| machine::sequential_write(directory, *disk_delay, MACHINE_TIME));
            measurements.add(DISK, write.map_err(machine_failure)?, "B/s");
            let sample = Sample::new(bytes)?;
            let broker = self.broker(&self.launch.durability).await?;
            let run = publish::run(&broker.target, &self.load, &sample, contract).await?;
            measurements.add(format!("sizes.{bytes}.per_s"), run.per_second(), "msg/s");
            measurements.add_with_baselines(
                format!("sizes.{bytes}.bytes_per_s"),
                run.per_second() * bytes as f64,
                "B/s",
                &[DISK],
            );
        }
        Ok(())
    }

    async fn stalls(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        for stall in stalls::run(&self.launch, self.stall_sizes()).await? {
            let name = format!("stalls.{}", stall.during);
            measurements.add(format!("{name}.worst_ms"), stall.worst_ms(), "ms");
            measurements.add(format!("{name}.p99_ms"), stall.waits.percentile_us(99.0) / 1e3, "ms");
        }
        Ok(())
    }

    async fn checkpoint(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        for stall in stalls::of_changed_queues(&self.launch, self.stall_sizes()).await? {
            measurements.add("checkpoint.worst_ms", stall.worst_ms(), "ms");
        }
        Ok(())
    }

    pub(crate) fn stall_sizes(&self) -> Sizes {
        Sizes::of(match self.load.until {
            Until::Messages(stream) => Some(stream),
            Until::Elapsed(_) => None,
        })
    }

    /// Returns the name of the append baseline with the largest batch that fits in the window.
    fn machine_measurement(&self) -> String {
        let batch = BATCHES.iter().rev().find(|batch| **batch <= self.load.window);
        format!("machine.append_{}.per_s", batch.unwrap_or(&BATCHES[0]))
    }
}

pub(crate) fn contract_word(contract: bool) -> &'static str {
    if contract { "contract" } else { "plain" }
}

/// Adds p50, p99 and p99.9. p50 is compared with the machine baselines; with a rate, p50 and p99
/// are compared with appends at that rate.
pub(crate) fn add_latency(
    measurements: &mut Measurements,
    name: &str,
    latency: &Latency,
    beside: &[&str],
) {
    let at_rate =
        ["p50_us", "p99_us"].map(|measurement| format!("{}.{measurement}", machine::AT_RATE));
    let [p50, p99] = at_rate.each_ref().map(|measurement| {
        if beside.contains(&ONE_APPEND) { vec![measurement.as_str()] } else { Vec::new() }
    });
    measurements.add_with_baselines(
        format!("{name}.p50_us"),
        latency.p50_us(),
        "us",
        &[beside, &p50[..]].concat(),
    );
    measurements.add_with_baselines(
        format!("{name}.p99_us"),
        latency.percentile_us(99.0),
        "us",
        &p99,
    );
    measurements.add(format!("{name}.p999_us"), latency.percentile_us(99.9), "us");
    measurements.add(format!("{name}.messages"), latency.count() as f64, "msg");
}
