//! A router gains a job type under `qwer-q dev`, while generated Python workers run.

use std::path::Path;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, stderr, with_stdin};
use crate::support::patience::until;
use crate::support::program::Program;
use crate::support::project::Project;
use crate::support::python;

const CONFIG: &str = "[[output]]
lang = 'python'
out = 'queues'

[[queue]]
jobs = 'photos.v1.Photos'
groups = 'declared'
group = [{ name = 'workers' }]
";

const PROTO: &str = "syntax = 'proto3';
package photos.v1;
import 'google/protobuf/empty.proto';
message Photo { string id = 1; }
service Photos {
  rpc Resize(Photo) returns (google.protobuf.Empty);
  // more
}
";

const WORKER: &str = "import os
import queues

class Photos(queues.PhotosHandlers):
    async def resize(self, message): print('resize', message.body.id)
    # more

worker = queues.qwerq.Worker(os.environ['QWERQ_BROKER'])
worker.implement(queues.PHOTOS, Photos(), group='workers', concurrency=4)
worker.run()
";

fn worker(python: &Path, project: &Project) -> Command {
    let mut command = Command::new(python);
    command.args(["-Bu", "worker.py"]).current_dir(project.folder.path());
    command
}

/// Publishes 20 jobs, and returns the lines that their handlers print.
fn publish(broker: &Broker, job: &str, round: &str) -> Vec<String> {
    let ids = (0..20).map(|number| format!("{round}-{number}"));
    let bodies: String = ids.clone().map(|id| format!("{{\"id\": \"{id}\"}}\n")).collect();
    let published = with_stdin(broker, &["publish", &format!("photos.{job}")], &bodies);
    assert!(published.status.success(), "{published:?}");
    ids.map(|id| format!("{job} {id}")).collect()
}

fn until_count(broker: &Broker, name: &str, count: &str, expected: u64) {
    until(&format!("{count} of {name} is {expected}"), || {
        json_lines(broker, &["queue", "info", name, "--json"])[0][count] == expected
    });
}

fn stop(worker: Program) -> Vec<String> {
    worker.terminate();
    worker.rest()
}

#[test]
fn a_new_job_type_needs_only_its_rpc_and_handler_and_every_job_runs_once() {
    let Some(python) = python::interpreter() else { return };
    let project = Project::new(CONFIG);
    project.write("photos.proto", PROTO);
    project.write("worker.py", WORKER);
    let dev = Broker::dev(project.folder.path(), &[]);
    let start = || Program::start(&mut worker(&python, &project), &dev);
    let old_workers = [start(), start()];
    until_count(&dev, "photos.resize", "consumers", 2);
    let mut expected = publish(&dev, "resize", "before");

    project.edit("photos.proto", "// more", "rpc Erase(Photo) returns (google.protobuf.Empty);");
    until("the code is generated", || project.read("qwerq.lock").contains("photos.erase"));
    expected.extend(["erase", "resize"].map(|job| publish(&dev, job, "old")).concat());
    until_count(&dev, "photos.resize", "depth", 0);
    until_count(&dev, "photos.erase", "ready", 20);

    let incomplete = worker(&python, &project).env("QWERQ_BROKER", dev.broker()).finish();
    contains_all(&stderr(&incomplete), &["TypeError", "erase"]);
    let handler = "async def erase(self, message): print('erase', message.body.id)";
    project.edit("worker.py", "# more", handler);
    let new_worker = start();
    until_count(&dev, "photos.resize", "consumers", 3);

    expected.extend(["erase", "resize"].map(|job| publish(&dev, job, "mixed")).concat());
    let mut handled = old_workers.map(stop).concat();
    expected.extend(["erase", "resize"].map(|job| publish(&dev, job, "new")).concat());
    until_count(&dev, "photos", "depth", 0);
    handled.extend(stop(new_worker));

    handled.sort();
    expected.sort();
    assert_eq!(handled, expected);
}
