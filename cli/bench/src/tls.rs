//! Measures TLS overhead: throughput and latency compared with plaintext, and publish latency
//! during concurrent handshakes.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use qwerq_tls::{Trust, server_name};
use rustls::client::Resumption;
use rustls::{ClientConfig, ClientConnection};

use crate::latency::Latency;
use crate::load::{Load, Sample};
use crate::measurement::Measurements;
use crate::pairs::{PAIRS, median, order, short};
use crate::process::{BrokerProcess, Launch};
use crate::scenario::Bench;
use crate::target::Target;
use crate::{publish, single};
use qwerq_cli_support::failure::Failure;

/// Handshakes per second, and the number of threads that share them.
const HANDSHAKES_PER_SECOND: u32 = 1_000;
const THREADS: u32 = 4;

/// How long publishes are timed, both with and without concurrent handshakes.
const MEASURE_TIME: Duration = Duration::from_secs(3);

/// Time between two timed publishes.
const PAUSE: Duration = Duration::from_millis(1);

impl Bench {
    pub(crate) async fn tls(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let contract = self.contracts.contains(&true);
        let mut brokers = Brokers::start(&self.launch)?;
        let load = short(&self.load);
        let mut ratios = Vec::new();
        for pair in 0..PAIRS {
            let mut rates = [0.0; 2];
            for by_tls in order(pair, [false, true]) {
                let run =
                    publish::run(&brokers.target(by_tls), &load, &self.sample, contract).await?;
                rates[usize::from(by_tls)] = run.per_second();
            }
            ratios.push(rates[1] / rates[0]);
        }
        measurements.add("tls.publish_over_plain", median(ratios), "x");

        // Disk latency would hide the remaining differences.
        brokers.restart_with("none")?;
        let load = Load { rate: None, ..load };
        let mut more = Vec::new();
        for pair in 0..PAIRS {
            let mut p50_us = [0.0; 2];
            for by_tls in order(pair, [false, true]) {
                p50_us[usize::from(by_tls)] =
                    single::run(&brokers.target(by_tls), &load, &self.sample, contract)
                        .await?
                        .p50_us();
            }
            more.push(p50_us[1] - p50_us[0]);
        }
        measurements.add("tls.latency.p50_more_us", median(more), "us");

        let target = brokers.target(true);
        let alone = waits(&target, &self.sample).await?;
        let handshakes = Handshakes::begin(&target)?;
        let beside = waits(&target, &self.sample).await?;
        measurements.add("tls.handshakes.per_s", handshakes.per_second(), "1/s");
        drop(handshakes);
        measurements.add("tls.publish_alone.p99_us", alone.percentile_us(99.0), "us");
        measurements.add_with_baselines(
            "tls.publish_beside_handshakes.p99_us",
            beside.percentile_us(99.0),
            "us",
            &["tls.publish_alone.p99_us"],
        );
        Ok(())
    }
}

/// A broker without TLS, and one with it.
struct Brokers {
    both: [BrokerProcess; 2],
    authority: PathBuf,
    /// Holds the certificate, which the broker checks periodically for changes.
    _folder: tempfile::TempDir,
}

impl Brokers {
    fn start(launch: &Launch) -> Result<Brokers, Failure> {
        let folder = launch.data_directory()?;
        create_certificate(&launch.binary, folder.path())?;
        let flag =
            |name: &str, file: &str| format!("--{name}={}", folder.path().join(file).display());
        let flags = vec![flag("tls-cert", "localhost.pem"), flag("tls-key", "localhost.key")];
        let both = [BrokerProcess::start(launch)?, BrokerProcess::start_with(launch, flags)?];
        Ok(Brokers { both, authority: folder.path().join("ca.pem"), _folder: folder })
    }

    fn target(&self, by_tls: bool) -> Target {
        let target = Target::of(&self.both[usize::from(by_tls)]);
        match by_tls {
            true => Target {
                address: format!("qwerqs://{}", target.address),
                tls_ca: Some(self.authority.clone()),
                ..target
            },
            false => target,
        }
    }

    fn restart_with(&mut self, durability: &str) -> Result<(), Failure> {
        for broker in &mut self.both {
            broker.restart_with(durability)?;
        }
        Ok(())
    }
}

/// Runs `qwer-q cert` to create a certificate in `folder`.
fn create_certificate(binary: &Path, folder: &Path) -> Result<(), Failure> {
    let made = Command::new(binary)
        .args(["cert", "--host", "localhost", "--out"])
        .arg(folder)
        .stdin(Stdio::null())
        .output();
    match made {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(Failure::failed("`qwer-q cert` made no certificate")
            .excerpt(String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => Err(Failure::failed(format!("cannot start `qwer-q cert`: {error}"))),
    }
}

/// Measures the latency of sequential publishes.
async fn waits(target: &Target, sample: &Sample) -> Result<Latency, Failure> {
    const QUEUE: &str = "qwerq-bench-0";
    let client = target.connect(1).await?;
    target.fresh_queue(&client, QUEUE).await?;
    let mut latency = Latency::new();
    let began = Instant::now();
    while began.elapsed() < MEASURE_TIME {
        let started = Instant::now();
        client.publish(QUEUE, sample.message()).await?;
        latency.record(started.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    target.drop_queue(&client, QUEUE).await?;
    client.close().await?;
    Ok(latency)
}

/// Clients that repeatedly connect, complete a TLS handshake and disconnect, until this value is
/// dropped.
struct Handshakes {
    began: Instant,
    made: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Handshakes {
    fn begin(target: &Target) -> Result<Handshakes, Failure> {
        let failed = |error: &dyn std::fmt::Display| {
            Failure::failed(format!("no handshake with the broker: {error}"))
        };
        // Skip certificate verification. It is irrelevant here, and would take CPU time from the
        // publishes on the benchmark's core.
        let mut config = ClientConfig::clone(&*Trust::anybody().map_err(|error| failed(&error))?);
        config.resumption = Resumption::disabled();
        let config = Arc::new(config);
        let address = target.address.trim_start_matches("qwerqs://").to_owned();

        // Check once before measuring, because failing handshakes would appear to cost nothing.
        handshake(&address, &config).map_err(|error| failed(&error))?;
        let began = Instant::now();
        let made = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let threads = (0..THREADS).map(|_| {
            let address = address.clone();
            let config = Arc::clone(&config);
            let made = Arc::clone(&made);
            let stop = Arc::clone(&stop);
            std::thread::spawn(move || {
                let mut due = began;
                while !stop.load(Ordering::Relaxed) {
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    due += Duration::from_secs(1) * THREADS / HANDSHAKES_PER_SECOND;
                    if handshake(&address, &config).is_ok() {
                        made.fetch_add(1, Ordering::Relaxed);
                    }
                }
            })
        });
        let threads = threads.collect();
        Ok(Handshakes { began, made, stop, threads })
    }

    /// Returns the handshakes per second so far.
    fn per_second(&self) -> f64 {
        self.made.load(Ordering::Relaxed) as f64 / self.began.elapsed().as_secs_f64()
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // The thread returns no result.
            let _ = thread.join();
        }
    }
}

fn handshake(address: &str, config: &Arc<ClientConfig>) -> Result<(), Box<dyn std::error::Error>> {
    let mut connection = ClientConnection::new(Arc::clone(config), server_name(address)?)?;
    let mut stream = TcpStream::connect(address)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut stream)?;
    }
    Ok(())
}
