//! The manual's REST worker keeps its long jobs while it talks to any node.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::http::ask;
use crate::support::nodes::Nodes;
use crate::support::page::Page;
use crate::support::program::Program;
use crate::support::python;

const JOBS: usize = 4;
const LEASE: Duration = Duration::from_secs(4);

/// Replaces the start of the worker. A restarted node has a new port, so the addresses are in a
/// file. A job reports its start, and lasts until the file `finish` exists.
const SETUP: &str = r#"
import os, signal
from pathlib import Path

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))

class Nodes:
    def __len__(self):
        return 3
    def __getitem__(self, index):
        return Path(f"node-{index + 1}").read_text() or "127.0.0.1:1"

NODES = Nodes()

def handle(order):
    print(order["id"], flush=True)
    while not Path("finish").exists():
        time.sleep(0.05)

def post("#;

#[test]
fn no_job_runs_twice_through_leader_stops_kills_and_an_outage() {
    let Some(python) = python::interpreter() else { return };
    let mut nodes = Nodes::formed(3);
    let folder = tempfile::tempdir().expect("a folder");
    let announce = |nodes: &Nodes, id: u64| {
        let address = nodes.http(id).to_string();
        fs::write(folder.path().join(format!("node-{id}")), address).expect("it is writable");
    };
    (1..=3).for_each(|id| announce(&nodes, id));

    let files = json!({"order.proto": "syntax = \"proto3\"; message Order { string id = 1; }"});
    let orders: Vec<_> = (0..JOBS).map(|id| json!({"body": {"id": id.to_string()}})).collect();
    for (method, path, body) in [
        ("POST", "schemas/orders", json!({"files": files})),
        ("PATCH", "queues/orders", json!({"visibility_timeout_ms": LEASE.as_millis()})),
        ("POST", "queues/orders/messages", json!(orders)),
    ] {
        let headers = [("content-type", "application/json")];
        let leader = nodes.http(nodes.leader());
        ask(leader, method, &format!("/api/v1/{path}"), &headers, body.to_string().as_bytes()).ok();
    }

    let manual = Page::read("docs/clients/rest.md").code("python").remove(0).text;
    let (imports, _) = manual.split_once("NODES =").expect("the worker lists its nodes");
    let (_, rest) = manual.split_once("def post(").expect("the worker has this function");
    let start_worker = || {
        let mut command = Command::new(&python);
        command.args(["-c", &format!("{imports}{SETUP}{rest}")]).current_dir(folder.path());
        Program::start_with(&mut command, "")
    };
    let mut workers: Vec<_> = (0..JOBS).map(|_| start_worker()).collect();
    let mut starts: Vec<_> = workers.iter_mut().map(Program::line).collect();
    let began = Instant::now();
    // This one would get a job whose lease is lost.
    workers.push(start_worker());

    // The first stop stores the leases, however young they are.
    for is_kill in [false, true, true, false, true] {
        let leader = nodes.leader();
        if is_kill {
            nodes.kill(leader)
        } else {
            nodes.stop(leader)
        }
        nodes.start(leader);
        announce(&nodes, leader);
        nodes.until_members_are(&[1, 2, 3]);
    }
    sleep((5 * LEASE).saturating_sub(began.elapsed()));
    (1..=3).for_each(|id| nodes.kill(id));
    sleep(LEASE * 3 / 2);
    for id in 1..=3 {
        nodes.start(id);
        announce(&nodes, id);
    }

    fs::write(folder.path().join("finish"), "").expect("it is writable");
    nodes.until("all jobs are acknowledged", |nodes| {
        let queue = nodes.get(nodes.leader(), "/api/v1/queues/orders");
        queue.status == 200 && queue.json()["depth"] == 0
    });
    for worker in workers {
        worker.terminate();
        starts.extend(worker.rest());
    }
    starts.sort();
    assert_eq!(starts, ["0", "1", "2", "3"]);
}
