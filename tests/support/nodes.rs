//! [`Nodes`]: the processes of a cluster, each with its own directory, and the links between them.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use qwerq_proto::{Opcode, wire};
use rustix::process::Signal;

use super::broker::{address_in, binary};
use super::child::Finish;
use super::disk::SmallDisk;
use super::http::{Answer, ask};
use super::link::Link;
use super::patience::{self, TimeoutReader};
use super::protection::{ADMIN, Protection};
use super::session::Session;
use super::signal;

/// The lag, in log entries, up to which a node counts as caught up under load.
const CLOSE: u64 = 8;

/// A running node and its addresses.
struct Running {
    child: Child,
    client: SocketAddr,
    http: SocketAddr,
    raft: SocketAddr,
    sqs: Option<SocketAddr>,
    grpc: Option<SocketAddr>,
}

/// A cluster.
pub struct Nodes {
    directory: tempfile::TempDir,
    running: BTreeMap<u64, Running>,
    links: BTreeMap<(u64, u64), Link>,
    ids: Vec<u64>,
    members: Vec<u64>,
    /// The addresses that nodes advertise. The default is unreachable, so that no traffic bypasses
    /// the links.
    advertised: BTreeMap<u64, SocketAddr>,
    /// The small disks of the nodes that have one.
    disks: BTreeMap<u64, SmallDisk>,
    /// The `LD_PRELOAD` library of the nodes that have one.
    preloaded: BTreeMap<u64, PathBuf>,
    /// The binaries of the nodes that do not run this build.
    binaries: BTreeMap<u64, String>,
    /// The names of the nodes that do not use their number as their ID.
    names: BTreeMap<u64, String>,
    /// Extra flags for every node that starts from now on.
    flags: Vec<String>,
    /// TLS and tokens, or `None` for an open cluster.
    protection: Option<Protection>,
}

impl Nodes {
    /// Prepares `count` nodes with links between all pairs, but starts none. Node 1 will bootstrap
    /// a cluster of the first `members` nodes.
    pub fn new(count: u64, members: u64) -> Nodes {
        let ids: Vec<u64> = (1..=count).collect();
        let pairs = ids
            .iter()
            .flat_map(|from| ids.iter().map(move |to| (*from, *to)))
            .filter(|(from, to)| from != to);
        let links = pairs.map(|pair| (pair, Link::new())).collect();
        let directory = tempfile::tempdir_in(super::report::in_target("tmp")).expect("a directory");
        Nodes {
            directory,
            running: BTreeMap::new(),
            links,
            ids,
            members: (1..=members).collect(),
            advertised: BTreeMap::new(),
            disks: BTreeMap::new(),
            preloaded: BTreeMap::new(),
            binaries: BTreeMap::new(),
            names: BTreeMap::new(),
            flags: Vec::new(),
            protection: None,
        }
    }

    /// Like [`Nodes::new`], but every port requires TLS, and clients need a token. Client commands
    /// use the admin token.
    pub fn protected(count: u64, members: u64) -> Nodes {
        let mut nodes = Nodes::new(count, members);
        let protection = Protection::new();
        nodes.set(&protection.flags_with_cluster_ca());
        nodes.protection = Some(protection);
        nodes
    }

    /// Returns the certificates and tokens of a protected cluster.
    pub fn protection(&self) -> &Protection {
        self.protection.as_ref().expect("they are protected")
    }

    /// Sets the extra flags for every node that starts from now on.
    pub fn set(&mut self, flags: &[String]) {
        self.flags = flags.to_vec();
    }

    /// Sets the address that a node advertises from its next start.
    pub fn advertise(&mut self, id: u64, address: SocketAddr) {
        self.advertised.insert(id, address);
    }

    /// Starts `count` nodes, and waits until they have formed a cluster.
    pub fn formed(count: u64) -> Nodes {
        let mut nodes = Nodes::new(count, count);
        nodes.form();
        nodes
    }

    /// Starts the members, and waits until they have formed a cluster.
    pub fn form(&mut self) {
        self.start_members();
        self.until_members_are(&self.members);
    }

    /// Starts the members. They may not have formed their cluster yet.
    pub fn start_members(&mut self) {
        let members = self.members.clone();
        for id in &members[1..] {
            self.start(*id);
        }
        self.start_with(members[0], &["--cluster-bootstrap"]);
    }

    /// Sets the binary that a node runs from its next start.
    pub fn use_binary(&mut self, id: u64, binary: &str) {
        self.binaries.insert(id, binary.to_owned());
    }

    /// Sets the name that a node uses as its ID.
    pub fn name(&mut self, id: u64, name: &str) {
        self.names.insert(id, name.to_owned());
    }

    /// Returns the number of nodes, running or not.
    pub fn count(&self) -> u64 {
        self.ids.len() as u64
    }

    pub fn data(&self, id: u64) -> PathBuf {
        self.disks
            .get(&id)
            .map_or_else(|| self.directory.path().join(format!("node-{id}")), SmallDisk::data)
    }

    /// Returns the file that has a node's process id as soon as it is spawned.
    pub fn pid_file(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("node-{id}.pid"))
    }

    /// Puts a node's data on a small disk. Call this before the node starts.
    pub fn place(&mut self, id: u64, disk: SmallDisk) {
        self.disks.insert(id, disk);
    }

    /// Sets a node's `LD_PRELOAD` library. Call this before the node starts.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    pub fn preload(&mut self, id: u64, library: PathBuf) {
        self.preloaded.insert(id, library);
    }

    /// Returns a node's small disk.
    pub fn disk(&self, id: u64) -> &SmallDisk {
        &self.disks[&id]
    }

    pub fn start(&mut self, id: u64) {
        self.start_with(id, &[]);
    }

    /// Starts a node with extra flags, and waits until it is ready.
    pub fn start_with(&mut self, id: u64, flags: &[&str]) {
        let others = if flags.contains(&"--cluster-bootstrap") { &self.members } else { &self.ids };
        let peers: Vec<String> = others
            .iter()
            .filter(|to| **to != id)
            .map(|to| format!("{to}={}", self.links[&(id, *to)].address))
            .collect();
        let mut command = self.command(id, flags);
        if !peers.is_empty() {
            command.arg("--cluster-peers").arg(peers.join(","));
        }
        self.wait_for(id, command);
    }

    /// Starts a node with `--cluster-bootstrap` and no peers.
    pub fn bootstrap_alone(&mut self, id: u64) {
        let command = self.command(id, &["--cluster-bootstrap"]);
        self.wait_for(id, command);
    }

    /// Starts a node without peers, so that it waits to be added to a cluster.
    pub fn start_alone(&mut self, id: u64) {
        let command = self.command(id, &[]);
        self.wait_for(id, command);
    }

    /// Asserts that a node refuses to start with `--cluster-bootstrap` and no peers.
    pub fn expect_bootstrap_failure(&self, id: u64) {
        let status = self
            .command(id, &["--cluster-bootstrap"])
            .stdout(Stdio::null())
            .spawn()
            .expect("the binary starts")
            .finish()
            .status;
        assert!(!status.success(), "{}", self.log(id));
    }

    /// Asserts that a stopped node fails to start, and logs `said`.
    pub fn refuses_to_start(&self, id: u64, said: &str) {
        let status = self
            .command(id, &[])
            .stdout(Stdio::null())
            .spawn()
            .expect("the binary starts")
            .finish()
            .status;
        assert!(!status.success() && self.log(id).contains(said), "not {said:?}: {}", self.log(id));
    }

    fn command(&self, id: u64, flags: &[&str]) -> Command {
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.directory.path().join(format!("node-{id}.log")));
        let binary = self.binaries.get(&id).map_or(binary(), String::as_str);
        let mut command =
            self.disks.get(&id).map_or_else(|| Command::new(binary), |disk| disk.command(binary));
        command.args(["serve", "--port", "0", "--metrics-port", "0"]);
        if !self.flags.iter().any(|flag| flag == "--cluster-bind") {
            command.args(["--cluster-bind", "127.0.0.1:0"]);
        }
        let advertised = self
            .advertised
            .get(&id)
            .map_or_else(|| "127.0.0.1:1".to_owned(), SocketAddr::to_string);
        command.args(["--cluster-advertise", &advertised]);
        command
            .arg("--cluster-node-id")
            .arg(self.names.get(&id).cloned().unwrap_or_else(|| id.to_string()))
            .arg("--data-dir")
            .arg(self.data(id))
            .args(&self.flags)
            .args(flags);
        command
            .env_remove("QWERQ_AUTH_TOKEN")
            .env_remove("RUST_LOG")
            .envs(self.preloaded.get(&id).map(|library| ("LD_PRELOAD", library)));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log.expect("a log"));
        command
    }

    fn wait_for(&mut self, id: u64, mut command: Command) {
        let mut child = command.spawn().expect("the binary starts");
        std::fs::write(self.pid_file(id), child.id().to_string()).expect("a file");
        let mut line = String::new();
        let stdout =
            TimeoutReader::new("the node is ready", child.stdout.take().expect("stdout is piped"));
        BufReader::new(stdout).read_line(&mut line).expect("stdout is text");
        let address = |name| {
            address_in(&line, name)
                .unwrap_or_else(|| panic!("node {id} is ready, not {line:?}\n{}", self.log(id)))
        };
        let client = address("broker");
        let http = address("http");
        let raft = address("cluster");
        for ((_, to), link) in &self.links {
            if *to == id {
                link.forward_to(raft);
            }
        }
        let [sqs, grpc] = ["sqs", "grpc"].map(|name| address_in(&line, name));
        self.running.insert(id, Running { child, client, http, raft, sqs, grpc });
    }

    /// Returns a node's log.
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(self.directory.path().join(format!("node-{id}.log")))
            .unwrap_or_default()
    }

    pub fn client(&self, id: u64) -> SocketAddr {
        self.running[&id].client
    }

    pub fn http(&self, id: u64) -> SocketAddr {
        self.running[&id].http
    }

    pub fn get(&self, id: u64, path: &str) -> Answer {
        ask(self.http(id), "GET", path, &[], b"")
    }

    /// Returns a node's SQS address, if that port is enabled.
    pub fn sqs(&self, id: u64) -> Option<SocketAddr> {
        self.running[&id].sqs
    }

    /// Returns a node's gRPC address, if that port is enabled.
    pub fn grpc(&self, id: u64) -> Option<SocketAddr> {
        self.running[&id].grpc
    }

    /// Returns a node's real cluster address, which the links forward to.
    pub fn raft(&self, id: u64) -> SocketAddr {
        self.running[&id].raft
    }

    /// Returns the client addresses of the running nodes.
    pub fn clients(&self) -> Vec<SocketAddr> {
        self.running.values().map(|running| running.client).collect()
    }

    /// Returns the client addresses in the form that `--broker` accepts.
    pub fn seeds(&self) -> String {
        self.clients().iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
    }

    /// Sends SIGKILL to a node, and waits for the exit.
    pub fn kill(&mut self, id: u64) {
        let mut running = self.running.remove(&id).expect("it runs");
        running.child.kill().expect("it runs");
        running.child.wait().expect("it was ours");
    }

    /// Waits until a node exits by itself, and asserts a failure status.
    pub fn until_failed(&mut self, id: u64) {
        let status = self.running.remove(&id).expect("it runs").child.finish().status;
        assert!(!status.success(), "{}", self.log(id));
    }

    /// Deletes the data directory of a stopped node.
    pub fn lose_disk(&self, id: u64) {
        assert!(!self.running.contains_key(&id), "node {id} runs");
        std::fs::remove_dir_all(self.data(id)).expect("it had data");
    }

    /// Sends SIGTERM to a node, and asserts that it exits successfully.
    pub fn stop(&mut self, id: u64) {
        self.send_sigterm(id);
        self.until_stopped(id);
    }

    pub fn send_sigterm(&self, id: u64) {
        self.signal(id, Signal::TERM);
    }

    /// Waits until a node exits, and asserts that it does so successfully.
    pub fn until_stopped(&mut self, id: u64) {
        let mut running = self.running.remove(&id).expect("it runs");
        let status = running.child.finish().status;
        assert!(status.success(), "node {id} ends with {status}\n{}", self.log(id));
    }

    fn signal(&self, id: u64, signal: Signal) {
        signal::signal(&self.running[&id].child, signal);
    }

    /// Returns the process id of a running node.
    pub fn pid(&self, id: u64) -> u32 {
        self.running[&id].child.id()
    }

    pub fn pause(&self, id: u64) {
        self.signal(id, Signal::STOP);
    }

    pub fn resume(&self, id: u64) {
        self.signal(id, Signal::CONT);
    }

    /// Returns the link for connections from one node to another.
    pub fn link(&self, from: u64, to: u64) -> &Link {
        &self.links[&(from, to)]
    }

    /// Cuts a node off from all others, both ways.
    pub fn isolate(&self, id: u64) {
        for ((from, to), link) in &self.links {
            if *from == id || *to == id {
                link.cut();
            }
        }
    }

    pub fn heal_all(&self) {
        self.links.values().for_each(Link::heal);
    }

    /// Returns the cluster status as a node sees it, or `None` if the node does not answer.
    pub fn status(&self, id: u64) -> Option<wire::ClusterStatusResponse> {
        let address = self.running.get(&id)?.client;
        let session = match &self.protection {
            Some(protection) => {
                Session::open_by_tls(address, &["any-node"], &protection.certificates, ADMIN)
            }
            None => Session::open(address, &["any-node"]),
        };
        let mut session = session.ok()?;
        session
            .ask(Opcode::ClusterStatus, &wire::ClusterStatus {}, Opcode::ClusterStatusResponse)
            .ok()
    }

    /// Returns the leader's cluster status, or `None` if no node leads.
    pub fn status_anywhere(&self) -> Option<wire::ClusterStatusResponse> {
        self.running
            .keys()
            .filter_map(|id| self.status(*id))
            .find(|status| status.leader == Some(status.node_id))
    }

    /// Waits until `condition` holds.
    #[track_caller]
    pub fn until(&self, what: &str, condition: impl Fn(&Nodes) -> bool) {
        patience::until(what, || condition(self));
    }

    /// Waits until each of these nodes sees them as the voters, and all members have caught up.
    pub fn until_members_are(&self, ids: &[u64]) {
        self.until("these are the voters", |nodes| {
            let Some(status) = nodes.status_anywhere() else { return false };
            status.members.iter().all(|member| member.lag.is_some_and(|lag| lag <= CLOSE))
                && ids.iter().all(|id| nodes.voters(*id) == ids)
        });
    }

    /// Returns the voters as a node sees them.
    pub fn voters(&self, id: u64) -> Vec<u64> {
        let members = self.status(id).map(|status| status.members).unwrap_or_default();
        members.iter().filter(|member| member.voter).map(|member| member.id).collect()
    }

    /// Waits until a running node that is not in `not` leads, and returns its ID.
    pub fn leader_except(&self, not: &[u64]) -> u64 {
        let leader = std::cell::Cell::new(None);
        self.until("a node leads", |nodes| {
            let mut candidates = nodes.running.keys().filter(|id| !not.contains(id));
            leader.set(
                candidates
                    .find(|id| nodes.status(**id).is_some_and(|status| status.leader == Some(**id)))
                    .copied(),
            );
            leader.get().is_some()
        });
        leader.get().expect("just found")
    }

    pub fn leader(&self) -> u64 {
        self.leader_except(&[])
    }

    /// Transfers leadership to node 1 if necessary. Returns 1.
    pub fn make_first_node_leader(&self) -> u64 {
        let leader = self.leader();
        if leader != 1 {
            self.succeed(leader, &["cluster", "transfer", "1"]);
        }
        1
    }

    /// The other running nodes.
    pub fn followers(&self, leader: u64) -> Vec<u64> {
        self.running.keys().copied().filter(|id| *id != leader).collect()
    }

    /// Runs a `qwer-q` command against one node.
    pub fn run(&self, id: u64, args: &[&str]) -> Output {
        self.client_command(id, args).finish()
    }

    /// Runs a `qwer-q` command with all running nodes as seeds. The cluster must not be protected.
    pub fn run_anywhere(&self, args: &[&str]) -> Output {
        Command::new(binary())
            .args(args)
            .env("QWERQ_BROKER", self.seeds())
            .env_remove("QWERQ_AUTH_TOKEN")
            .finish()
    }

    /// Builds a `qwer-q` command for one node.
    pub fn client_command(&self, id: u64, args: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command
            .args(args)
            .env("QWERQ_BROKER", self.client(id).to_string())
            .env_remove("QWERQ_AUTH_TOKEN");
        if let Some(protection) = &self.protection {
            protection.configure_client(
                command.env("QWERQ_BROKER", format!("qwerqs://{}", self.client(id))),
            );
        }
        command
    }

    /// Runs a command that must succeed against one node, and returns its stdout.
    pub fn succeed(&self, id: u64, args: &[&str]) -> String {
        let output = self.run(id, args);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{args:?}: {text}{}\n{}",
            String::from_utf8_lossy(&output.stderr),
            self.log(id)
        );
        text
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for running in self.running.values_mut() {
            // SIGKILL also ends a paused process. It may have exited already.
            let _ = running.child.kill();
            let _ = running.child.wait();
        }
        if std::thread::panicking() {
            for id in &self.ids {
                eprintln!("node {id}:\n{}", self.log(*id));
            }
        }
    }
}
