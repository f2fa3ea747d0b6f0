//! Tests `examples/shop` as its README describes: through `run.sh`, with a real PostgreSQL, and in
//! a browser.

use std::fs;
use std::io::{BufRead, BufReader, Lines};
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tempfile::TempDir;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::examples::{copy_sources, folder};
use crate::support::http::{Answer, ask};
use crate::support::link::Link;
use crate::support::patience::{TimeoutReader, until};
use crate::support::postgres::Postgres;
use crate::support::project::NOBODY;
use crate::support::relay::Relay;
use crate::support::report::installed;
use crate::support::repository::git;
use crate::support::signal::signal;
use crate::support::{browser, go, python, root, tool};

/// A copy of the shop. It gets the packages that `cargo xtask test` has installed, so `run.sh`
/// downloads none.
fn copy() -> Option<TempDir> {
    let modules = installed(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/outbox/typescript/node_modules"),
    )?;
    let python = python::interpreter()
        .filter(|_| tool::are_installed(&["npm", "git"]) && !go::is_missing())?;
    let project = tempfile::tempdir().expect("a temporary directory");
    copy_sources(&folder("shop"), project.path());
    let link = |original: &Path, name: &str| {
        let path = project.path().join(name);
        fs::create_dir_all(path.parent().expect("it is in a folder")).expect("the folder is ours");
        symlink(original, path).expect("a link");
    };

    // The shared folders lack the client packages, so Node and Python find those on their way.
    link(&modules, "node_modules");
    copy_npm_package(&project.path().join("web/node_modules/qwerq"))?;
    link(python.ancestors().nth(2).expect("it is in an environment"), "mailer/.venv");
    link(&root().join("sdk-templates/python/runtime/qwerq"), "mailer/qwerq");
    link(&root().join("sdk-templates"), ".qwerq/source/sdk-templates");
    Some(project)
}

/// Installs the TypeScript client's package in the folder `to`. The tests share one build, which is
/// repeated when a source file has changed.
fn copy_npm_package(to: &Path) -> Option<()> {
    const RUNTIME: &str = "sdk-templates/typescript/runtime";
    let runtime = root().join(RUNTIME);
    let modules = installed(runtime.join("node_modules"))?;
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("npm-package");
    let lock = fs::File::create(cache.with_extension("lock")).expect("the folder is writable");
    lock.lock().expect("the file system supports locks");

    let build = cache.join(RUNTIME);
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    let files = [runtime.join("src"), runtime.clone()].into_iter().flat_map(fs::read_dir).flatten();
    let newest = files.flatten().filter_map(|file| modified(&file.path())).max();
    if modified(&build.join("dist/cjs/package.json")) < newest {
        // There is no folder yet on the first run.
        let _ = fs::remove_dir_all(&cache);
        copy_sources(&runtime, &build);
        fs::write(cache.join("LICENSE"), "").expect("the folder is ours");
        symlink(modules, build.join("node_modules")).expect("a link");
        succeeds(Command::new("node").arg("build_package.js").current_dir(&build));
    }

    copy_sources(&build.join("dist"), &to.join("dist"));
    fs::copy(build.join("package.json"), to.join("package.json")).expect("the folder is ours");
    Some(())
}

/// Builds a shell command that runs in the copy and uses free ports.
fn shell(project: &TempDir, line: &str) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", line])
        .current_dir(project.path())
        .env("PATH", tool::path())
        .env_remove("QWERQ_AUTH_TOKEN");
    command.envs(["PORT", "QWERQ_PORT", "QWERQ_METRICS_PORT"].map(|name| (name, "0")));
    command
}

#[track_caller]
fn succeeds(command: &mut Command) -> String {
    let ended = command.finish();
    assert!(ended.status.success(), "{command:?}: {}{}", stdout(&ended), stderr(&ended));
    stdout(&ended)
}

/// A running `run.sh`. If the test panics, it is killed with all its programs.
struct Shop {
    child: Child,
    lines: Lines<BufReader<TimeoutReader<ChildStdout>>>,
    said: Vec<String>,
}

impl Shop {
    fn start(command: &mut Command) -> Shop {
        let mut child = command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the shell starts");
        let stdout = TimeoutReader::new(
            "the shop says something",
            child.stdout.take().expect("stdout is piped"),
        );
        let mut shop = Shop { child, lines: BufReader::new(stdout).lines(), said: Vec::new() };
        for beginning in ["open ", "the backend is ready", "the mailer is ready"] {
            shop.wait_for_line(beginning);
        }
        shop
    }

    /// Waits for a line with this beginning, and returns the rest. The services print in any order,
    /// so earlier lines count too.
    fn wait_for_line(&mut self, beginning: &str) -> String {
        loop {
            if let Some(rest) = self.said.iter().find_map(|line| line.strip_prefix(beginning)) {
                return rest.to_owned();
            }
            let line = self.lines.next().unwrap_or_else(|| {
                panic!("the shop has ended before {beginning:?}: {:?}", self.said)
            });
            self.said.push(line.expect("stdout is text"));
        }
    }

    fn ask(&mut self, method: &str, path: &str, body: &str) -> Answer {
        let address: SocketAddr = self.wait_for_line("open http://").parse().expect("an address");
        ask(address, method, path, &[], body.as_bytes())
    }

    fn order(&mut self, id: u32, cents: u32) -> Answer {
        self.ask("POST", "/orders", &format!(r#"{{"id": {id}, "tenant": "acme", "email": "ada@example.com", "totalCents": {cents}}}"#))
    }

    /// Stops the shop, waits for all its programs to exit, and returns the billed orders.
    fn stop(mut self) -> Vec<String> {
        signal(&self.child, Signal::TERM);
        self.said.extend(self.lines.by_ref().map(|line| line.expect("stdout is text")));
        assert!(self.child.finish().status.success());
        until("all programs of the shop have ended", || {
            test_kill_process_group(Pid::from_child(&self.child)).is_err()
        });
        self.said
            .iter()
            .filter_map(|line| line.strip_prefix("billed "))
            .map(str::to_owned)
            .collect()
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // They may have ended already.
            let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _ = self.child.wait();
        }
    }
}

#[test]
fn one_command_starts_a_shop_that_bills_mails_and_reports() {
    let Some(project) = copy().filter(|_| Postgres::is_installed()) else { return };
    let mut shop = Shop::start(&mut shell(&project, "exec ./run.sh"));
    let broker = shop.wait_for_line("export QWERQ_BROKER=");
    let run = |args: &[&str]| {
        stdout(&Command::new(binary()).args(args).env("QWERQ_BROKER", &broker).finish())
    };

    assert_eq!(shop.order(4711, 990).ok()["placed"], "4711");
    assert_eq!(shop.wait_for_line("mailed "), "Invoice 1 to ada@example.com");
    assert_eq!(shop.wait_for_line("snoozed "), "the mail of 4711");
    until("support finds that order and mail were handled", || {
        run(&["find", "4711"]).matches("acknowledged").count() == 2
    });
    let found = run(&["find", "4711"]);
    contains_all(&found, &["billing", "mailer", r#"result {"number":"1"}"#]);
    assert_eq!(found.matches("in attempt 1").count(), 2, "a snooze costs no attempt: {found}");
    contains_all(&run(&["peek", "mails", "--finished"]), &[r#""lane":"acme""#]);
    contains_all(&run(&["group", "info", "mails", "-g", "mailer"]), &["2/s"]);

    assert_eq!(shop.ask("GET", "/report", "").ok()["error"], "none has run yet");
    run(&["schedule", "run", "nightly", "-q", "reports.split"]);
    until("the page has the nightly report", || {
        shop.ask("GET", "/report", "").ok()["report"].is_object()
    });
    assert_eq!(shop.stop(), ["4711: 990 cents"]);
}

#[test]
fn the_shop_bills_each_saved_order_once_across_a_broker_outage() {
    let Some(project) = copy().filter(|_| browser::is_ready()) else { return };
    let Some(postgres) = Postgres::start() else { return };
    postgres.sql(
        &fs::read_to_string(folder("shop").join("tables.sql")).expect("the example has its tables"),
    );
    let mut broker = Broker::start(&[
        "--apply",
        folder("shop").join("qwerq.toml").to_str().expect("a path in UTF-8"),
    ]);
    let link = Link::new();
    link.forward_to(broker.address);
    let url = postgres.url();
    let address = link.address.to_string();
    let _relay = Relay::start(&url, &address, &[]);
    let mut shop = Shop::start(
        shell(&project, "exec ./run.sh services")
            .env("DATABASE_URL", &url)
            .env("QWERQ_BROKER", &address),
    );

    let wrong = shop.order(2, 0);
    assert_eq!(wrong.status, 400);
    contains_all(wrong.text(), &["total_cents", "greater than 0"]);
    assert_eq!(shop.ask("POST", "/orders", r#"{"id": "two"}"#).status, 400);
    shop.order(1, 990).ok();
    assert_eq!(shop.order(1, 5).text(), "order 1 exists already\n");

    // Simulate a redelivery after a lost ack.
    run_ok(
        &broker,
        &[
            "publish",
            "orders",
            r#"{"id": 1, "tenant": "acme", "email": "ada@example.com", "totalCents": 990}"#,
        ],
    );
    until("both copies are handled", || {
        run_ok(&broker, &["find", "1", "-q", "orders"]).matches("acknowledged").count() == 2
    });

    assert!(broker.terminate().success());
    shop.order(3, 500).ok();
    broker.restart();
    link.forward_to(broker.address);
    shop.wait_for_line("billed 3");
    until("the relay has sent the mails", || postgres.count("qwerq_outbox") == 0);
    assert_eq!(run_ok(&broker, &["find", "1", "-q", "mails"]).matches("published").count(), 1);
    assert_eq!(shop.stop(), ["1: 990 cents", "3: 500 cents"]);
    assert_eq!(
        postgres.sql(
            "select id, count(number) from orders left join invoices on order_id = id \
            group by id order by id"
        ),
        "1|1\n3|1"
    );

    browser::run(
        &broker,
        "report.test.js",
        "",
        &[
            ("QWERQ_EXAMPLE", project.path().to_str().expect("a path in UTF-8")),
            ("DATABASE_URL", &url),
        ],
    );
}

#[test]
fn the_ci_of_the_shop_tests_its_services_without_a_broker_and_applies_its_queues() {
    let (Some(project), Some(python)) = (copy(), python::interpreter()) else { return };
    git(project.path(), &["init", "--quiet"]);
    git(project.path(), &["add", "--all"]);
    for message in ["Open the shop", "Change nothing"] {
        git(project.path(), &["commit", "--quiet", "--allow-empty", "--message", message]);
    }

    let workflow = fs::read_to_string(project.path().join(".github/workflows/ci.yml"))
        .expect("the example has a workflow");
    // A runner's own versions are too old for the services.
    contains_all(&workflow, &["actions/setup-node@", "actions/setup-go@", "actions/setup-python@"]);

    let steps = workflow
        .lines()
        .filter_map(|line| line.trim_start_matches([' ', '-']).strip_prefix("run: "));
    let broker = Broker::start(&[]);
    let mut said = String::new();
    for step in steps {
        let address = if step == "qwer-q apply" { broker.broker() } else { NOBODY.to_owned() };
        said += &succeeds(shell(&project, step).env("QWERQ_BROKER", address));
    }

    // A line of each language's tests, and of the plan.
    contains_all(
        &said,
        &["pass 3", "ok  \texample.com/shop", "5 passed", "+ schedule nightly of reports.split"],
    );

    assert_eq!(succeeds(&mut shell(&project, "gofmt -l backend/*.go")), "");
    python::check_types(&python, &project.path().join("mailer"));
}
