//! docs/codegen.md, "Contracts in CI": its jobs do what the page says, run as they stand there.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, done, stdout};
use crate::support::project::RUST_FROM_PROTO;
use crate::support::repository::{Repository, git};

const ORDER: &str = "syntax = \"proto3\";\npackage shop.v1;\nmessage Order {\n  string id = 1;\n  string note = 2;\n}\n";

/// The texts of the section's blocks in a language: those that ask no broker, and those that ask one.
fn jobs(language: &str) -> [Vec<String>; 2] {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/codegen.md")).expect("docs/codegen.md is there");
    let (_, section) = page.split_once("\n## Contracts in CI\n").expect("the page has this section, which is its last one");
    let (offline, online) = section.split_once("\n### With a broker\n").expect("the section has this part");
    [offline, online].map(|part| {
        let fence = format!("```{language}\n");
        let blocks = part.split(&*fence).skip(1);
        blocks.map(|block| block.split("```").next().expect("a part").to_owned()).collect()
    })
}

/// A shell with the binary on its path, in a folder.
fn shell(folder: &Path, broker: &Broker, script: &str) -> Output {
    let binaries = Path::new(binary()).parent().expect("the binary is in a folder").display();
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = Command::new("sh");
    command.args(["-e", "-c", script]).current_dir(folder).env("PATH", format!("{binaries}:{path}"));
    command.env("QWERQ_BROKER", broker.broker()).env_remove("QWERQ_AUTH_TOKEN").finish()
}

fn passes(folder: &Path, broker: &Broker, script: &str) -> String {
    let output = shell(folder, broker, script);
    assert!(output.status.success(), "{script}: {output:?}");
    stdout(&output)
}

fn register(folder: &Path, broker: &Broker, proto: &str) {
    fs::write(folder.join("order.proto"), proto).expect("the file can be written");
    let path = folder.join("order.proto");
    let path = path.to_str().expect("a path in UTF-8");
    done(broker, &["schema", "register", "-q", "orders", "-p", path, "-m", "shop.v1.Order", "--force"]);
}

#[test]
fn a_pull_request_is_checked_by_one_job_that_asks_no_broker() {
    let [scripts, _] = jobs("sh");
    let [check] = &scripts[..] else { panic!("{scripts:?}") };
    let repository = Repository::new(&[("qwerq.toml", RUST_FROM_PROTO), ("proto/order.proto", ORDER)]);
    let mut broker = Broker::start(&[]);
    broker.kill();
    passes(repository.path(), &broker, "qwer-q gen");
    repository.commit();
    repository.git(&["branch", "--force", "main"]);
    let change = |from: &str, to: &str| {
        repository.edit("proto/order.proto", from, to);
        passes(repository.path(), &broker, "qwer-q gen");
        repository.commit();
        // As GitHub merges a pull request, and as its checkout clones that.
        repository.git(&["switch", "--quiet", "--force-create", "pull", "main"]);
        repository.git(&["merge", "--quiet", "--no-ff", "--no-edit", "change"]);
        let clone = tempfile::tempdir().expect("a folder");
        let origin = format!("file://{}", repository.path().display());
        git(clone.path(), &["clone", "--quiet", "--depth", "2", "--branch", "pull", &origin, "."]);
        repository.git(&["switch", "--quiet", "change"]);
        clone
    };
    let clone = change("}", "  int32 count = 3;\n}");
    contains_all(&passes(clone.path(), &broker, check), &["src/queues is up to date", "orders: changed, allowed by", "nothing breaks"]);
    let clone = change("string note", "int32 note");
    let refused = shell(clone.path(), &broker, check);
    assert_eq!(refused.status.code(), Some(1), "it breaks whoever reads orders");
    contains_all(&stdout(&refused), &["src/queues is up to date", "break: shop.v1.Order.note:", "::error file=proto/order.proto,line=5,"]);
    repository.edit("proto/order.proto", "int32 note", "string note");
    assert_eq!(shell(repository.path(), &broker, "qwer-q gen --check").status.code(), Some(1), "nobody ran gen");
}

#[test]
fn the_lock_is_compared_with_the_broker() {
    let [_, scripts] = jobs("sh");
    let [verify, _] = &scripts[..] else { panic!("{scripts:?}") };
    let (folder, protos) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let broker = Broker::start(&[]);
    register(protos.path(), &broker, ORDER);
    fs::write(folder.path().join("qwerq.toml"), "[[output]]\nlang = \"rust\"\nout = \"queues\"\n").expect("the file can be written");
    passes(folder.path(), &broker, "qwer-q gen");
    assert_eq!(passes(folder.path(), &broker, verify), "orders: the same, version 1\n");
    register(protos.path(), &broker, &ORDER.replace("}", "  int32 count = 3;\n}"));
    contains_all(&passes(folder.path(), &broker, verify), &["compatible\n", "the contracts are newer"]);
    register(protos.path(), &broker, &ORDER.replace("string note", "int32 note"));
    assert_eq!(shell(folder.path(), &broker, verify).status.code(), Some(5));
}

#[test]
fn contracts_of_the_repository_are_registered_after_the_merge() {
    let [_, scripts] = jobs("sh");
    let [_, push] = &scripts[..] else { panic!("{scripts:?}") };
    let folder = tempfile::tempdir().expect("a folder");
    let config = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n";
    fs::write(folder.path().join("qwerq.toml"), config).expect("the file can be written");
    fs::write(folder.path().join("order.proto"), ORDER).expect("the file can be written");
    let broker = Broker::start(&[]);
    passes(folder.path(), &broker, push);
    passes(folder.path(), &broker, "qwer-q gen push --check");
    fs::write(folder.path().join("order.proto"), ORDER.replace("string note", "int32 note")).expect("the file can be written");
    let refused = shell(folder.path(), &broker, push);
    assert_eq!(refused.status.code(), Some(1), "it breaks whoever reads orders");
    contains_all(&stdout(&refused), &["break: shop.v1.Order.note:"]);
}

#[test]
fn workflows_run_the_same_commands() {
    for (scripts, workflows) in jobs("sh").iter().zip(&jobs("yaml")) {
        let [workflow] = &workflows[..] else { panic!("{workflows:?}") };
        let commands: Vec<&str> = workflow.lines().filter_map(|line| line.split_once("run: qwer-q ")).map(|(_, command)| command).collect();
        assert!(!commands.is_empty(), "{workflow}");
        for command in commands {
            assert!(scripts.iter().any(|script| script.contains(&format!("qwer-q {command}"))), "{command}");
        }
    }
}
