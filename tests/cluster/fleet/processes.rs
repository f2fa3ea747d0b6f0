//! [`Fleet`]: a cluster, the replicas of `app/`, and a gateway that sends them traffic.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};

use super::records::{Records, STEADY, Step, Work};
use crate::support::child::Finish;
use crate::support::examples::copy_sources;
use crate::support::link::Link;
use crate::support::nodes::Nodes;
use crate::support::patience::{until, until_count};
use crate::support::program::Program;
use crate::support::project::Project;

const NODES: [u64; 3] = [1, 2, 3];

/// A running fleet, whose brokers and generated client all come from one binary.
pub(super) struct Fleet {
    /// The running replicas, by their process numbers in the records.
    pub(super) replicas: BTreeMap<u64, Program>,
    gateway: Option<Program>,
    pub(super) nodes: Nodes,
    /// A stable address for each node, because a restarted node has a new port.
    links: BTreeMap<u64, Link>,
    binary: String,
    python: PathBuf,
    project: Project,
    records: Arc<Mutex<Records>>,
    process_count: u64,
    long_job_count: u32,
}

impl Fleet {
    pub(super) fn start(binary: &str, python: &Path) -> Fleet {
        let mut nodes = Nodes::new(3, 3);
        for id in NODES {
            nodes.use_binary(id, binary);
        }
        nodes.form();

        let mut fleet = Fleet {
            replicas: BTreeMap::new(),
            gateway: None,
            nodes,
            links: NODES.map(|id| (id, Link::new())).into(),
            binary: binary.to_owned(),
            python: python.to_owned(),
            project: Project::empty(),
            records: Arc::default(),
            process_count: 0,
            long_job_count: 0,
        };
        for (id, link) in &fleet.links {
            link.forward_to(fleet.nodes.client(*id));
        }

        let sources = crate::support::root().join("tests/cluster/fleet/app");
        copy_sources(&sources, fleet.project.folder.path());
        fleet.run(&["gen"]);
        fleet.run(&["apply"]);
        for _ in 0..3 {
            fleet.add_replica();
        }
        fleet.gateway = Some(fleet.spawn("gateway.py"));
        fleet
    }

    pub(super) fn add_replica(&mut self) {
        let replica = self.spawn("replica.py");
        self.replicas.insert(self.process_count, replica);
    }

    pub(super) fn kill_replica(&mut self, replica: u64) {
        drop(self.replicas.remove(&replica));
    }

    /// Starts a stopped node, and waits until it has caught up.
    pub(super) fn start_node(&mut self, id: u64) {
        self.nodes.start(id);
        self.links[&id].forward_to(self.nodes.client(id));
        self.nodes.until_members_are(&NODES);
    }

    /// Starts a job that runs until [`Fleet::release_handlers`].
    pub(super) fn start_long_job(&mut self, queue: &str) {
        self.project.write("holds/jobs", "");
        let job = format!(r#"{{"id": {}, "is_long": true}}"#, self.long_job_count);
        self.run(&["publish", queue, &job]);
        self.long_job_count += 1;
        self.until_long_job_runs();
    }

    /// Returns the live replica that runs the latest long job, if any.
    pub(super) fn long_job_replica(&self) -> Option<u64> {
        let records = self.records();
        let runs = records.of(Step::Held, Work::LongJobs);
        let latest = runs.filter(|run| run.id + 1 == self.long_job_count).last()?;
        self.replicas.contains_key(&latest.process).then_some(latest.process)
    }

    pub(super) fn until_long_job_runs(&self) {
        until("the long job runs", || self.long_job_replica().is_some());
    }

    /// Keeps a replica in a long job and in a batch until [`Fleet::release_handlers`], and returns it.
    pub(super) fn occupy_replica(&mut self) -> u64 {
        self.start_long_job("jobs");
        let replica = self.long_job_replica().expect("it has just started");

        self.project.write(&format!("holds/batch-{replica}"), "");
        until("the replica runs a batch", || {
            self.records().of(Step::Held, Work::Rows).any(|row| row.process == replica)
        });
        self.until_traffic_flows();
        replica
    }

    /// Waits until the tenth next message of each kind is handled. The gateway's pace makes that
    /// longer than the second after which the broker stores the leases of running jobs.
    pub(super) fn until_traffic_flows(&self) {
        let newest = |step, work| self.records().of(step, work).map(|it| it.id).max().unwrap_or(0);
        for (work, wanted) in STEADY.map(|work| (work, newest(Step::Sent, work) + 10)) {
            let what = format!("{work:?} are handled");
            until_count(&what, wanted.into(), || newest(Step::Done, work).into());
        }
    }

    /// Lets the long jobs and the held batches finish.
    pub(super) fn release_handlers(&self) {
        for hold in fs::read_dir(self.project.path("holds")).expect("a job was held") {
            fs::remove_file(hold.expect("an entry").path()).expect("the file can be removed");
        }
    }

    /// Waits for every message that was sent so far. A lost message makes this time out.
    pub(super) fn until_nothing_is_missing(&self) {
        let sent = STEADY.map(|work| (work, self.records().ids(Step::Sent, work)));
        let long_jobs = (Work::LongJobs, (0..self.long_job_count).collect());
        self.until_traffic_flows();

        for (work, ids) in sent.into_iter().chain([long_jobs]) {
            until(&format!("all {work:?} are handled or dead-lettered"), || {
                let records = self.records();
                ids.is_subset(&(&records.ids(Step::Done, work) | &records.ids(Step::Dead, work)))
            });
        }

        let events = self.records().ids(Step::Sent, Work::Events);
        for replica in self.replicas.keys() {
            until("each listener has all events since its first", || {
                let received = self.records().events_of(*replica);
                let Some(first) = received.first() else { return false };
                events.range(first..).all(|id| received.contains(id))
            });
        }
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().expect("no panic")
    }

    /// Returns the warnings and errors that the nodes have logged, each with its node.
    pub(super) fn broker_warnings(&self) -> Vec<(u64, String)> {
        let mut warnings = Vec::new();
        for id in NODES {
            let log = self.nodes.log(id);
            let lines =
                log.lines().filter(|line| line.contains(" WARN ") || line.contains(" ERROR "));
            warnings.extend(lines.map(|line| (id, line.to_owned())));
        }
        warnings
    }

    fn run(&self, args: &[&str]) {
        let mut command = Command::new(&self.binary);
        command.args(args).current_dir(&self.project.folder);
        let output = command.env("QWERQ_BROKER", self.nodes.seeds()).finish();
        assert!(output.status.success(), "{args:?}: {output:?}");
    }

    /// Starts a program with the next process number, and waits until it is ready.
    fn spawn(&mut self, script: &str) -> Program {
        self.process_count += 1;
        let process = self.process_count;
        let (reader, writer) = std::io::pipe().expect("a pipe can be created");
        let records = Arc::clone(&self.records);
        std::thread::spawn(move || {
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                records.lock().expect("no panic").add(process, line);
            }
        });

        let seeds: Vec<String> = self.links.values().map(|link| link.address.to_string()).collect();
        let mut command = Command::new(&self.python);
        command.args([script, &process.to_string()]).current_dir(&self.project.folder);
        let mut program = Program::start_with(command.stderr(writer), &seeds.join(","));
        assert_eq!(program.line(), "ready");
        program
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Ok(records) = self.records.lock()
        {
            eprintln!("the programs of {} have logged: {:#?}", self.binary, records.warnings);
        }
    }
}
