//! The job routers of the Rust and Go clients with a real broker.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

use qwerq::{App, Client, Ctx, ErrorCode, Failure};
use tokio::sync::Semaphore;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stderr, stdout};
use crate::support::patience::{awaited, until_awaited};
use crate::support::program::Program;
use crate::support::project::Project;
use crate::support::{examples, go, root};

#[path = "../../sdk-templates/rust/runtime/tests/photos/queues/mod.rs"]
mod queues;

use queues::photos::v1::{Photo, Thumbnail};
use queues::routers::{PhotosHandlers, PhotosRouter};

fn fixture() -> PathBuf {
    root().join("sdk-templates/rust/runtime/tests/photos")
}

/// Declares the router `photos` and the other queues of the fixture.
pub(crate) fn apply(broker: &Broker) {
    let applied = broker.command(&["apply"]).current_dir(fixture()).finish();
    assert!(applied.status.success(), "{}", stderr(&applied));
}

fn broker() -> Broker {
    let broker = Broker::start(&[]);
    apply(&broker);
    broker
}

/// Rejects photos without an ID, and any job beyond two at once.
struct Studio(Semaphore);

impl PhotosHandlers for Studio {
    async fn erase(&self, photo: Photo, _: Ctx) -> Result<(), Failure> {
        let _slot = self.0.try_acquire().map_err(|_| Failure::reject("over the limit"))?;
        tokio::time::sleep(Duration::from_millis(2)).await;
        if photo.id.is_empty() { Err(Failure::reject("no ID")) } else { Ok(()) }
    }

    async fn resize(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure> {
        let url = format!("/small/{}", photo.id);
        self.erase(photo, ctx).await.map(|()| Thumbnail { url })
    }
}

#[tokio::test]
async fn a_rust_router_is_paused_counted_and_run() {
    let broker = broker();
    let client = Client::connect(broker.broker()).await.unwrap();
    let photos = queues::Queues::new(client.clone()).photos();
    photos.pause().await.unwrap();
    let jobs = PhotosRouter::implement(Studio(Semaphore::new(2))).concurrency(2);
    tokio::spawn(App::new(client).jobs(jobs).run_until(std::future::pending()));

    let batch = ["cat", "", "dog", "owl"].map(|id| Photo { id: id.to_owned() });
    let id = photos.resize().publish_all(&batch).await.unwrap()[0].id;
    photos.erase().publish_all(&batch[..3]).await.unwrap();
    let counts = photos.counts().await.unwrap();
    assert_eq!((counts.total.ready, counts.total.paused), (7, true));
    assert_eq!(counts.jobs["photos.erase"].ready, 3);

    photos.resume().await.unwrap();
    let thumbnail =
        awaited("the result", photos.resize().wait(id, Duration::from_secs(600), None)).await;
    assert_eq!(thumbnail.unwrap().unwrap().url, "/small/cat");
    until_awaited("only two dead letters are left", async || {
        let counts = photos.counts().await.unwrap();
        counts.jobs.values().all(|job| (job.ready, job.in_flight, job.dead) == (0, 0, 2))
    })
    .await;
    let total = photos.counts().await.unwrap().total;
    assert_eq!((total.dead, total.paused), (2, false));

    run_ok(&broker, &["queue", "delete", "photos.erase", "--yes"]);
    assert_eq!(photos.pause().await.unwrap_err().code(), Some(ErrorCode::QueueNotFound));
    assert!(photos.resize().counts().await.unwrap().paused);
}

/// Creates a Go module whose code is generated from the broker, as another repository's would be.
fn go_project(broker: &Broker) -> Project {
    let project = Project { folder: go::module("example.com/shop") };
    examples::copy_sources(&root().join("tests/data/go/router"), project.folder.path());
    let warnings = project.exits_with(0, &broker.broker(), &[]);
    assert!(warnings.contains("is emitted as `pause_job`"), "{warnings}");
    project.write("address", &broker.broker());
    project
}

fn run(project: &Project, tool: &str, args: &[&str]) -> Output {
    let mut command = Command::new(tool);
    command.args(args).current_dir(project.folder.path()).env("GOFLAGS", go::FLAGS);
    command.output().expect("the tool starts")
}

#[test]
fn a_go_router_runs_and_does_not_compile_without_all_handlers() {
    if go::is_missing() {
        return;
    }
    let broker = broker();
    let project = go_project(&broker);
    assert_eq!(stdout(&run(&project, "gofmt", &["-d", "."])), "");
    let tested = run(&project, "go", &["test", "-count=1", "-timeout=2m", "."]);
    assert!(tested.status.success(), "{}{}", stdout(&tested), stderr(&tested));

    let errors = stderr(&run(&project, "go", &["build", "./mistakes"]));
    for expected in ["missing method Resize", "wrong type for method Resize"] {
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn a_running_go_job_survives_a_broker_restart() {
    if go::is_missing() {
        return;
    }
    let mut broker = broker();
    let project = go_project(&broker);
    let built = run(&project, "go", &["build", "-o", "worker", "./restart"]);
    assert!(built.status.success(), "{}", stderr(&built));

    let mut command = Command::new(project.path("worker"));
    let mut worker = Program::start(command.current_dir(project.folder.path()), &broker);
    assert_eq!(worker.line(), "resizing first");

    assert!(broker.terminate().success());
    assert_eq!(worker.line(), "publishing while offline");
    broker.restart();
    project.write("address", &broker.broker());
    assert_eq!(worker.rest(), ["resizing second", "/small/first", "/small/second"]);
}
