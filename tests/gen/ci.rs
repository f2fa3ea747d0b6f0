//! Runs the jobs of docs/guides/ci.md verbatim, and checks that they behave as the page describes.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stdout};
use crate::support::page::Page;
use crate::support::project::RUST_FROM_PROTO;
use crate::support::repository::{Repository, git};

const ORDER: &str = "syntax = \"proto3\";\npackage shop.v1;\nmessage Order {\n  string id = 1;\n  \
    string note = 2;\n}\n";

/// Returns the page's jobs as scripts: for a pull request, for a consumer, after the merge, and
/// without a broker.
fn jobs() -> [String; 4] {
    let script = |workflow: &str| {
        let commands = workflow.lines().filter_map(|line| line.split_once("run: qwer-q "));
        commands.map(|(_, command)| format!("qwer-q {command}\n")).collect::<String>()
    };
    let jobs: Vec<String> = Page::read("docs/guides/ci.md")
        .code("yaml")
        .iter()
        .map(|block| script(&block.text))
        .collect();
    jobs.try_into().expect("the page has four jobs")
}

/// A shell with the binary on its path, in a folder.
fn shell(folder: &Path, broker: &Broker, script: &str) -> Output {
    let binaries = Path::new(binary()).parent().expect("the binary is in a folder").display();
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = Command::new("sh");
    command
        .args(["-e", "-c", script])
        .current_dir(folder)
        .env("PATH", format!("{binaries}:{path}"));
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
    run_ok(
        broker,
        &["schema", "register", "-q", "orders", "-p", path, "-m", "shop.v1.Order", "--force"],
    );
}

#[test]
fn a_pull_request_is_checked_by_one_job_that_asks_no_broker() {
    let [.., check] = &jobs();
    let repository =
        Repository::new(&[("qwerq.toml", RUST_FROM_PROTO), ("proto/order.proto", ORDER)]);
    let mut broker = Broker::start(&[]);
    broker.kill();
    passes(repository.path(), &broker, "qwer-q gen");
    repository.commit();
    repository.git(&["branch", "--force", "main"]);
    let change = |from: &str, to: &str| {
        repository.edit("proto/order.proto", from, to);
        passes(repository.path(), &broker, "qwer-q gen");
        repository.commit();
        // Merge and clone as GitHub does for a pull request.
        repository.git(&["switch", "--quiet", "--force-create", "pull", "main"]);
        repository.git(&["merge", "--quiet", "--no-ff", "--no-edit", "change"]);
        let clone = tempfile::tempdir().expect("a folder");
        let origin = format!("file://{}", repository.path().display());
        git(clone.path(), &["clone", "--quiet", "--depth", "2", "--branch", "pull", &origin, "."]);
        repository.git(&["switch", "--quiet", "change"]);
        clone
    };
    let clone = change("}", "  int32 count = 3;\n}");
    contains_all(
        &passes(clone.path(), &broker, check),
        &["src/queues is up to date", "orders: changed, allowed by", "nothing breaks"],
    );
    let clone = change("string note", "int32 note");
    let refused = shell(clone.path(), &broker, check);
    assert_eq!(refused.status.code(), Some(1), "it breaks whoever reads orders");

    contains_all(
        &stdout(&refused),
        &[
            "src/queues is up to date",
            "break: shop.v1.Order.note:",
            "::error file=proto/order.proto,line=5,",
        ],
    );
    repository.edit("proto/order.proto", "int32 note", "string note");
    assert_eq!(
        shell(repository.path(), &broker, "qwer-q gen --check").status.code(),
        Some(1),
        "nobody ran gen"
    );
}

#[test]
fn the_lock_is_compared_with_the_broker() {
    let verify = "qwer-q gen verify";
    let (folder, protos) =
        (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let broker = Broker::start(&[]);
    register(protos.path(), &broker, ORDER);
    fs::write(folder.path().join("qwerq.toml"), "[[output]]\nlang = \"rust\"\nout = \"queues\"\n")
        .expect("the file can be written");
    passes(folder.path(), &broker, "qwer-q gen");
    assert_eq!(passes(folder.path(), &broker, verify), "orders: the same, version 1\n");
    register(protos.path(), &broker, &ORDER.replace("}", "  int32 count = 3;\n}"));
    let newer = shell(folder.path(), &broker, verify);
    assert_eq!(newer.status.code(), Some(4));
    contains_all(&stdout(&newer), &["compatible\n"]);
    register(protos.path(), &broker, &ORDER.replace("string note", "int32 note"));
    assert_eq!(shell(folder.path(), &broker, verify).status.code(), Some(5));
}

#[test]
fn contracts_of_the_repository_are_registered_after_the_merge() {
    let [check, _, apply, _] = &jobs();
    let folder = tempfile::tempdir().expect("a folder");
    let config = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n";
    fs::write(folder.path().join("qwerq.toml"), config).expect("the file can be written");
    fs::write(folder.path().join("order.proto"), ORDER).expect("the file can be written");
    let broker = Broker::start(&[]);
    passes(folder.path(), &broker, &format!("qwer-q gen\n{check}"));
    passes(folder.path(), &broker, apply);
    passes(folder.path(), &broker, "qwer-q apply --dry-run");
    fs::write(folder.path().join("order.proto"), ORDER.replace("string note", "int32 note"))
        .expect("the file can be written");
    let checked = shell(folder.path(), &broker, &format!("qwer-q gen\n{check}"));
    contains_all(&stdout(&checked), &["::error file=", "break: shop.v1.Order.note:"]);
    let refused = shell(folder.path(), &broker, apply);
    assert_eq!(refused.status.code(), Some(1), "it breaks whoever reads orders");
    contains_all(&stdout(&refused), &["break: shop.v1.Order.note:"]);
}

#[test]
fn all_jobs_pin_this_version() {
    let pinned = concat!("uses: jonas/qwer-q@v", env!("CARGO_PKG_VERSION"), "\n");
    for job in Page::read("docs/guides/ci.md").code("yaml") {
        contains_all(&job.text, &[pinned]);
    }
}

#[test]
fn a_consumers_job_fails_only_if_the_owner_breaks_its_code() {
    let [_, consumer, ..] = &jobs();
    let protos = tempfile::tempdir().expect("a folder");
    let broker = Broker::start(&[]);
    register(protos.path(), &broker, ORDER);
    let repository = Repository::new(&[("qwerq.toml", "[[output]]\nlang = 'rust'\nout = 'out'\n")]);
    passes(repository.path(), &broker, "qwer-q gen");

    register(protos.path(), &broker, &ORDER.replace("}", "  int32 count = 3;\n}"));
    contains_all(&passes(repository.path(), &broker, consumer), &["compatible\n"]);

    register(protos.path(), &broker, &ORDER.replace("string note", "int32 note"));
    assert_eq!(shell(repository.path(), &broker, consumer).status.code(), Some(5));
    passes(repository.path(), &broker, &format!("qwer-q gen\n{consumer}"));
}

#[test]
fn a_queue_that_is_taken_over_is_checked_against_the_downloaded_contract() {
    let protos = tempfile::tempdir().expect("a folder");
    let broker = Broker::start(&[]);
    register(protos.path(), &broker, ORDER);
    let config = "[[queue]]\nname = 'own'\nmessage = 'Own'\n[[queue]]\nname = 'orders'\n";
    let repository = Repository::new(&[
        ("qwerq.toml", config),
        ("own.proto", "syntax = 'proto3'; message Own {}"),
    ]);
    passes(repository.path(), &broker, "qwer-q gen");
    repository.commit();

    let check = "qwer-q gen\nqwer-q contract breaking --against HEAD";
    repository.write("qwerq.toml", &format!("{config}message = 'shop.v1.Order'\n"));
    repository.write("order.proto", ORDER);
    contains_all(&passes(repository.path(), &broker, check), &["2 contracts: nothing breaks"]);

    repository.edit("order.proto", "string note", "int32 note");
    let refused = shell(repository.path(), &broker, check);
    assert_eq!(refused.status.code(), Some(1));
    contains_all(&stdout(&refused), &["break: shop.v1.Order.note:"]);
}

#[test]
fn the_earlier_revision_loads_its_image_but_no_unrelated_binary_file() {
    let repository = Repository::new(&[
        ("qwerq.toml", RUST_FROM_PROTO),
        ("proto/order.proto", ORDER),
        ("model.bin", "weights"),
    ]);
    let broker = Broker::start(&[]);
    passes(repository.path(), &broker, "qwer-q gen\nmv qwerq.descriptors.binpb image.bin");
    passes(repository.path(), &broker, "rm qwerq.lock");
    repository.edit("qwerq.toml", "\"proto\"", "\"image.bin\"");
    repository.commit();

    // As in a partial clone, Git lacks the object, so any attempt to read it fails.
    let object = repository.git(&["rev-parse", "HEAD:model.bin"]);
    let (folder, name) = object.trim().split_at(2);
    fs::remove_file(repository.path().join(".git/objects").join(folder).join(name))
        .expect("the object is not packed");
    let printed = passes(repository.path(), &broker, "qwer-q contract breaking --against HEAD");
    contains_all(&printed, &["1 contract: nothing breaks"]);
}

#[test]
fn the_earlier_revision_may_import_dependencies_that_git_ignores() {
    let repository = Repository::new(&[
        (".gitignore", ".deps\n"),
        (".deps/money.proto", "syntax = 'proto3'; message Money {}"),
        ("qwerq.toml", &format!("include = ['.deps']\n{RUST_FROM_PROTO}mode = 'stream'\n")),
        ("proto/order.proto", &ORDER.replace("message", "import 'money.proto'; message")),
    ]);
    repository.edit("qwerq.toml", "'stream'", "'queue'");
    let check = "qwer-q contract breaking --against main --annotations github";
    let refused = shell(repository.path(), &Broker::start(&[]), check);
    contains_all(&stdout(&refused), &["cannot become a queue"]);
}
