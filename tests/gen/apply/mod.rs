//! `qwer-q apply` and `qwer-q export` with a real broker. The tests read the broker's state with
//! the client, independently of these commands.

// Approved breaks, and protected readers.
mod breaks;
// Plans, repeated runs, flags, permissions, and many queues.
mod changes;
// `apply --check`, required fields, removed rpcs and reused numbers.
mod check;
// An auto-created queue that should have been a stream.
mod conversion;
// The check counts the clients and messages of the queues from `create_named`.
mod copies;
// Queues that name each other for their dead letters.
mod dead_letter_queues;
// The defaults of a new queue, and the values of a stored one.
mod defaults;
// Rollbacks, and `serve --apply` on a broker that has changed.
mod drift;
// Programs that start before `apply`, or with an undeclared group.
mod early_programs;
// Exporting unusual contracts and schedules, also into a folder that has files.
mod export;
// Removed settings, rollbacks, and several files of one owner.
mod history;
// A file with one mistake.
mod mistakes;
// The deployments of two teams in an ordinary month.
mod month;
// `contract breaking` predicts what `apply` refuses.
mod offline;
// Files with the same owner, renames, and the records of the last release.
mod one_owner;
// Changes that depend on each other, an interrupted run, and two runs at once.
mod order;
// Changes that would stop publishers, starve a group, or show a secret.
mod outages;
// Owners, tables with only groups, and tokens for one group.
mod owners;
// Production gets only some of the versions that staging does.
mod promotion;
// Records of finished messages, and result types.
mod records;
// Removed and renamed rpcs and services, and their callers.
mod removed_rpcs;
// Generating and verifying code for the contracts of other repositories.
mod repositories;
// Job routers: overrides, removed rpcs, export, other repositories and the command line.
mod routers;
// Random changes through `apply`, commands, REST and the client.
mod routes;
// The verdicts on changed settings.
mod settings;
// The check reads stored messages if its verdict depends on their values.
mod stored_values;
// Warnings about the filters and start positions of a stream's groups.
mod streams;

mod slow {
    // Three owners change their files at random.
    mod evolution;
    // Three owners prune, hand over and deploy stale checkouts at random.
    mod handovers;
    // Random files.
    mod random;
}

use std::collections::BTreeMap;
use std::process::Command;

use qwerq::Client;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stderr, stdout};
use crate::support::project::Project;

const ORDER: &str = "syntax = \"proto3\";\npackage shop.v1;\nimport \
    \"buf/validate/validate.proto\";\n\nmessage Order {\n  string id = 1 \
    [(buf.validate.field).string.min_len = 1];\n  Customer customer = 2;\n  int64 total_cents = \
    3;\n  map<string, string> tags = 4;\n}\n\nmessage Customer {\n  string id = 1;\n}\n";

/// A repository with `shop.v1.Order`.
fn shop(config: &str) -> Project {
    let project = Project::new(config);
    project.write("order.proto", ORDER);
    project
}

/// A `[[queue]]` table with a contract.
fn queue(name: &str, message: &str) -> String {
    format!("[[queue]]\nname = '{name}'\nmessage = '{message}'\n")
}

/// An `[[output]]` table for each language, whose folder has the language's name. They are not
/// strict, because strict types also depend on the options that the file declares.
fn all_outputs() -> String {
    let table = |lang| format!("[[output]]\nlang = '{lang}'\nstrict = false\nout = '{lang}'\n");
    ["python", "rust", "typescript", "go"].map(table).concat() + "module = 'example.com/queues'\n"
}

fn command(broker: &Broker, project: &Project, args: &[&str]) -> Command {
    let mut command = broker.command(args);
    command.current_dir(project.folder.path()).env("GITHUB_WORKSPACE", project.folder.path());
    command
}

/// Runs a command in the repository, asserts its exit code, and returns its stdout and stderr.
#[track_caller]
fn exits_with(exit: i32, broker: &Broker, project: &Project, args: &[&str]) -> String {
    let output = command(broker, project, args).finish();
    let said = stdout(&output) + &stderr(&output);
    assert_eq!(output.status.code(), Some(exit), "{args:?}: {said}");
    said
}

/// Applies the file, and checks that nothing differs afterwards.
#[track_caller]
fn apply(broker: &Broker, project: &Project, flags: &[&str]) -> String {
    let said = exits_with(0, broker, project, &[&["apply"], flags].concat());
    exits_with(0, broker, project, &["apply", "--dry-run"]);
    said
}

/// Exports a broker, applies the result to an empty one, and compares both. Returns the exported
/// project and the output of `export`.
#[track_caller]
fn export_and_compare(broker: &Broker) -> (Project, String) {
    let project = Project { folder: tempfile::tempdir().expect("a temporary directory") };
    let empty = Broker::start(&[]);
    let said = exits_with(0, broker, &project, &["export"]);
    apply(&empty, &project, &[]);
    assert_eq!(setup(&empty), setup(broker), "{}", project.read("qwerq.toml"));
    exits_with(0, broker, &project, &["apply", "--dry-run"]);
    (project, said)
}

/// The options, active contracts, groups and schedules of a broker, without dead letter queues.
fn setup(broker: &Broker) -> BTreeMap<String, String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = Client::connect(broker.broker()).await.expect("the broker is there");
        let mut all = BTreeMap::new();
        for (queue, controls) in client.list_queues_with_controls().await.expect("a list") {
            let contract = queue.contract.map(|version| {
                (version.message_type, version.reply_type, version.fingerprint, version.router)
            });
            all.insert(
                format!("queue {}", queue.name),
                format!("{:?} {contract:?}", queue.options),
            );
            for group in queue.groups {
                let own = controls
                    .groups
                    .iter()
                    .find(|own| own.name == group.name)
                    .cloned()
                    .unwrap_or_default();
                all.insert(
                    format!("group {} of {}", group.name, queue.name),
                    format!("{:?} {:?}", own.options.unwrap_or_default(), own.filter),
                );
            }
        }

        for listed in client.list_schedules(None).await.expect("a list") {
            let it = client.schedule_info(&listed.queue, &listed.name).await.expect("it is there");
            let mut message = it.message.expect("it has one");
            message.headers.sort_by(|a, b| a.name.cmp(&b.name));
            all.insert(
                format!("schedule {} of {}", it.name, it.queue),
                format!("{:?}", (it.cron, it.every_ms, it.tz, it.missed, message)),
            );
        }
        all.retain(|name, _| !name.ends_with(".dlq"));
        all
    })
}

/// The audit trail, which has every change.
fn trail(broker: &Broker) -> String {
    run_ok(broker, &["audit", "--json"])
}
