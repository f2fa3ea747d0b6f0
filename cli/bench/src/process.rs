//! Runs the broker under test as a process of this binary, or of an older one, with free ports and
//! its own directory.
//!
//! Dropping it kills the process and removes the directory. Cluster nodes must know each other's
//! ports before they start, so they are restarted if another process takes a port first.

use std::fs::{self, File};
use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::cores::Cores;
use qwerq_broker::embedded::Server;
use qwerq_cli_support::broker::http;
use qwerq_cli_support::failure::Failure;

/// How long a broker may take to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How to start a broker.
#[derive(Debug, Clone)]
pub(crate) struct Launch {
    pub(crate) binary: PathBuf,
    /// Sets up the broker that runs inside this process.
    pub(crate) server: &'static Server<Failure>,
    pub(crate) cores: Cores,
    /// The parent of the broker's data directory.
    pub(crate) directory: PathBuf,
    pub(crate) durability: String,
    /// The delay added to each sync. If it is not zero, the broker runs inside this process
    /// (`in_process.rs`).
    pub(crate) disk_delay: Duration,
}

impl Launch {
    /// An empty directory for a broker's data.
    pub(crate) fn data_directory(&self) -> Result<tempfile::TempDir, Failure> {
        tempfile::Builder::new().prefix("qwerq-bench-").tempdir_in(&self.directory).map_err(
            |error| {
                let directory = self.directory.display();
                Failure::failed(format!("cannot create a data directory in {directory}: {error}"))
                    .next_step("name a writable one with --dir")
            },
        )
    }
}

/// A running broker.
pub(crate) struct BrokerProcess {
    launch: Launch,
    child: Child,
    /// The addresses from the broker's ready line.
    addresses: Option<Addresses>,
    data: tempfile::TempDir,
    /// Extra flags for `serve`.
    flags: Vec<String>,
}

/// The `host:port` addresses for clients, for HTTP, and for SQS if it is enabled.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Addresses {
    broker: String,
    http: String,
    sqs: Option<String>,
    grpc: Option<String>,
}

impl BrokerProcess {
    /// Starts a broker on an empty directory and waits until it is ready.
    pub(crate) fn start(launch: &Launch) -> Result<BrokerProcess, Failure> {
        BrokerProcess::start_with(launch, Vec::new())
    }

    /// Like [`BrokerProcess::start`], with extra flags for `serve`.
    pub(crate) fn start_with(
        launch: &Launch,
        flags: Vec<String>,
    ) -> Result<BrokerProcess, Failure> {
        let mut broker = BrokerProcess::spawn(launch, flags)?;
        broker.wait_until_ready()?;
        Ok(broker)
    }

    fn spawn(launch: &Launch, flags: Vec<String>) -> Result<BrokerProcess, Failure> {
        let data = launch.data_directory()?;
        let child = spawn(launch, data.path(), &flags)?;
        Ok(BrokerProcess { launch: launch.clone(), child, addresses: None, data, flags })
    }

    /// Starts a three-node cluster led by the first node, and waits until all nodes are voters.
    pub(crate) fn start_cluster(launch: &Launch) -> Result<Vec<BrokerProcess>, Failure> {
        const ATTEMPTS: usize = 5;
        for _ in 1..ATTEMPTS {
            let mut nodes = Vec::new();
            match BrokerProcess::form_cluster(launch, &mut nodes) {
                Err(_) if nodes.iter().any(BrokerProcess::port_was_in_use) => {}
                formed => return formed.map(|()| nodes),
            }
        }
        let mut nodes = Vec::new();
        BrokerProcess::form_cluster(launch, &mut nodes).map(|()| nodes)
    }

    fn form_cluster(launch: &Launch, nodes: &mut Vec<BrokerProcess>) -> Result<(), Failure> {
        const NODES: usize = 3;
        let ports = (0..NODES).map(|_| free_port()).collect::<Result<Vec<_>, _>>()?;
        for (at, port) in ports.iter().enumerate() {
            let id = at + 1;
            let mut flags =
                vec![format!("--cluster-node-id={id}"), format!("--cluster-bind=127.0.0.1:{port}")];
            if id == 1 {
                let others = ports
                    .iter()
                    .enumerate()
                    .skip(1)
                    .map(|(at, port)| format!("{}=127.0.0.1:{port}", at + 1));
                flags.push("--cluster-bootstrap".to_owned());
                flags.push(format!("--cluster-peers={}", others.collect::<Vec<_>>().join(",")));
            }
            nodes.push(BrokerProcess::spawn(launch, flags)?);
        }

        let started = Instant::now();
        loop {
            for node in nodes.iter_mut() {
                node.poll_startup()?;
            }
            let status =
                nodes[0].addresses.as_ref().map(|first| http::get(&first.http, "/api/v1/cluster"));
            if status.is_some_and(|status| status.is_ok_and(|status| voters(&status.body) == NODES))
            {
                break;
            }
            if started.elapsed() > START_TIMEOUT {
                return Err(nodes[0]
                    .failure_with_log("the nodes did not form a cluster within a minute".into()));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        nodes.iter_mut().try_for_each(BrokerProcess::wait_until_ready)
    }

    /// Kills the process and restarts it on the same directory, with new ports. Returns the time
    /// from start to ready.
    pub(crate) fn crash_and_restart(&mut self) -> Result<Duration, Failure> {
        self.kill();
        let started = Instant::now();
        self.addresses = None;
        self.child = spawn(&self.launch, self.data.path(), &self.flags)?;
        self.wait_until_ready()?;
        Ok(started.elapsed())
    }

    /// Kills the process and restarts it with another durability mode.
    pub(crate) fn restart_with(&mut self, durability: &str) -> Result<(), Failure> {
        durability.clone_into(&mut self.launch.durability);
        self.crash_and_restart().map(drop)
    }

    /// Returns the `127.0.0.1:port` address for clients.
    pub(crate) fn address(&self) -> String {
        self.addresses.as_ref().expect("it is ready").broker.clone()
    }

    /// Returns the `127.0.0.1:port` address for HTTP.
    pub(crate) fn http_address(&self) -> String {
        self.addresses.as_ref().expect("it is ready").http.clone()
    }

    /// Returns the `127.0.0.1:port` address for SQS.
    pub(crate) fn sqs_address(&self) -> String {
        self.addresses
            .as_ref()
            .and_then(|ready| ready.sqs.clone())
            .expect("it is ready, and has been started with --sqs-port")
    }

    /// Returns the `127.0.0.1:port` address for gRPC.
    pub(crate) fn grpc_address(&self) -> String {
        let address = self.addresses.as_ref().and_then(|ready| ready.grpc.clone());
        address.expect("it is ready, and has been started with --grpc-port")
    }

    /// Returns the bytes that the broker has passed to write calls.
    pub(crate) fn written_bytes(&self) -> Result<u64, Failure> {
        let path = format!("/proc/{}/io", self.child.id());
        let text = fs::read_to_string(&path)
            .map_err(|error| Failure::failed(format!("cannot read {path}: {error}")))?;
        text.lines()
            .find_map(|line| line.strip_prefix("wchar: ")?.parse().ok())
            .ok_or_else(|| Failure::failed(format!("{path} has no wchar")))
    }

    /// Returns a value from /proc/PID/status in bytes, such as `VmRSS` or `RssAnon`.
    pub(crate) fn memory_bytes(&self, name: &str) -> Result<u64, Failure> {
        let path = format!("/proc/{}/status", self.child.id());
        let text = fs::read_to_string(&path)
            .map_err(|error| Failure::failed(format!("cannot read {path}: {error}")))?;
        status_bytes(&text, name).ok_or_else(|| Failure::failed(format!("{path} has no {name}")))
    }

    /// Returns the CPU time that the broker has used, in user and kernel mode.
    pub(crate) fn cpu_time(&self) -> Result<Duration, Failure> {
        let path = format!("/proc/{}/stat", self.child.id());
        let text = fs::read_to_string(&path)
            .map_err(|error| Failure::failed(format!("cannot read {path}: {error}")))?;
        // `utime` and `stime` are the 12th and 13th fields after the process name.
        let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 =
            fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
        Ok(Duration::from_micros(ticks * 1_000_000 / rustix::param::clock_ticks_per_second()))
    }

    /// Returns the disk usage of the data directory.
    pub(crate) fn file_bytes(&self) -> Result<u64, Failure> {
        disk_bytes(self.data.path())
            .map_err(|error| Failure::failed(format!("cannot read the data directory: {error}")))
    }

    fn wait_until_ready(&mut self) -> Result<(), Failure> {
        let started = Instant::now();
        loop {
            self.poll_startup()?;
            let is_ready = |ready: &Addresses| {
                http::get(&ready.http, "/readyz").is_ok_and(|answer| answer.status == 200)
            };
            if self.addresses.as_ref().is_some_and(is_ready) {
                return Ok(());
            }
            if started.elapsed() > START_TIMEOUT {
                return Err(
                    self.failure_with_log("the broker did not become ready within a minute".into())
                );
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Reads the addresses that the broker has printed. Fails if it has exited.
    fn poll_startup(&mut self) -> Result<(), Failure> {
        if let Ok(Some(status)) = self.child.try_wait() {
            return Err(self.failure_with_log(format!("the broker exited with {status}")));
        }
        if self.addresses.is_none() {
            self.addresses = fs::read_to_string(ready_file(self.data.path()))
                .ok()
                .and_then(|text| addresses(&text));
        }
        Ok(())
    }

    fn log(&self) -> String {
        let mut log = String::new();
        if let Ok(mut file) = File::open(self.data.path().with_extension("log")) {
            // The log is only extra context, so ignore read errors.
            let _ = file.read_to_string(&mut log);
        }
        log
    }

    /// Returns whether the broker exited because one of its ports was in use.
    fn port_was_in_use(&self) -> bool {
        self.log().contains("in use")
    }

    fn failure_with_log(&self, cause: String) -> Failure {
        let log = self.log();
        let lines: Vec<&str> = log.lines().rev().take(5).collect();
        let tail: Vec<&str> = lines.into_iter().rev().collect();
        Failure::failed(cause).excerpt(tail.join("\n"))
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        // The process may have exited already. Waiting reaps it either way.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        self.kill();
        let _ = fs::remove_file(self.data.path().with_extension("log"));
        let _ = fs::remove_file(ready_file(self.data.path()));
    }
}

/// Path of the file that captures the broker's stdout, which is its ready line.
fn ready_file(data: &Path) -> PathBuf {
    data.with_extension("ready")
}

/// Parses the addresses in `qwer-q VERSION is ready: broker HOST:PORT, http HOST:PORT`. Returns
/// `None` until the line is complete.
fn addresses(ready: &str) -> Option<Addresses> {
    let line = ready.lines().next().filter(|_| ready.contains('\n'))?;
    let after = |word: &str| line.split_once(word)?.1.split([',', ' ']).next().map(str::to_owned);
    Some(Addresses {
        broker: after("broker ")?,
        http: after("http ")?,
        sqs: after("sqs "),
        grpc: after("grpc "),
    })
}

fn spawn(launch: &Launch, data: &Path, flags: &[String]) -> Result<Child, Failure> {
    let binary = launch.binary.display();
    let cannot = |error: std::io::Error| Failure::failed(format!("cannot start {binary}: {error}"));
    let log = File::create(data.with_extension("log")).map_err(cannot)?;
    let ready = File::create(ready_file(data)).map_err(cannot)?;
    let mut command = Command::new(&launch.binary);
    for (name, _) in std::env::vars_os() {
        // Keep the shell's settings from affecting the benchmark.
        if name.to_string_lossy().starts_with("QWERQ_") {
            command.env_remove(name);
        }
    }

    command
        .args(["serve", "--durability", &launch.durability])
        .args(["--port", "0", "--metrics-port", "0"])
        .arg("--data-dir")
        .arg(data)
        .args(flags)
        .stdin(Stdio::null())
        .stdout(ready)
        .stderr(log);
    launch.cores.on_broker_core(|| command.spawn()).map_err(cannot)
}

/// Returns a port that is currently free.
fn free_port() -> Result<u16, Failure> {
    TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .map(|address| address.port())
        .map_err(|error| Failure::failed(format!("no free TCP port: {error}")))
}

/// Counts the voters in a response to `GET /api/v1/cluster`.
fn voters(body: &str) -> usize {
    let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let members = status["members"].as_array();
    members.map_or(0, |members| members.iter().filter(|member| member["voter"] == true).count())
}

fn status_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    let kib: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kib * 1024)
}

/// Sums allocated blocks instead of file lengths, because the store is a sparse file of 1 TiB. The
/// reserve file holds no data, so it is excluded.
fn disk_bytes(directory: &Path) -> std::io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += match metadata.is_dir() {
            true => disk_bytes(&entry.path())?,
            false if entry.file_name() == "reserve" => 0,
            false => metadata.blocks() * 512,
        };
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_from_a_complete_ready_line() {
        let both = Addresses {
            broker: "127.0.0.1:4000".to_owned(),
            http: "127.0.0.1:4001".to_owned(),
            sqs: None,
            grpc: None,
        };
        let line = "qwer-q 0.1.0 is ready: broker 127.0.0.1:4000, http 127.0.0.1:4001";
        assert_eq!(addresses(&format!("{line}\n")), Some(both.clone()));
        assert_eq!(addresses(&format!("{line}, node 1\n")), Some(both));
        assert_eq!(addresses(line), None);
    }

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\tqwer-q\nVmRSS:\t    8120 kB\nRssAnon:\t    2048 kB\n";
        assert_eq!(status_bytes(status, "VmRSS"), Some(8120 * 1024));
        assert_eq!(status_bytes(status, "RssAnon"), Some(2048 * 1024));
        assert_eq!(status_bytes(status, "Rss"), None);
    }

    #[test]
    fn disk_usage_ignores_the_holes_of_sparse_files() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(directory.path().join("inner")).expect("a folder");
        fs::write(directory.path().join("inner/full"), vec![1; 100_000]).expect("a file");
        let sparse = File::create(directory.path().join("sparse")).expect("a file");
        sparse.set_len(1 << 30).expect("a sparse file");
        let bytes = disk_bytes(directory.path()).expect("a readable directory");
        assert!((100_000..200_000).contains(&bytes), "{bytes}");
    }
}
