//! The verdict of `apply --check` agrees with what happens to generated Python clients when the
//! change is forced through. `tests/gen/apply/settings.rs` has the same table for settings.

use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use self::User::{Backlog, Caller, Consumer, Nobody, Publisher};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stderr, stdout};
use crate::support::patience::TimeoutReader;
use crate::support::project::Project;
use crate::support::python::interpreter;

/// What uses the deployed version.
#[derive(Debug, Clone, Copy)]
enum User {
    /// A consumer with this `subset`, or with none if it is empty.
    Consumer(&'static str),
    Publisher,
    /// A stored message, whose publisher is gone.
    Backlog,
    /// A caller of `desk.get`, and its responder.
    Caller,
    Nobody,
}

const BREAKS: bool = true;
const PASSES: bool = false;

/// Each row has what uses the queue, the history of the contract, and the expected verdict.
///
/// `>` separates the versions, of which the last is checked. The user has the version with a `*`,
/// or else the first. A version is `FIELDS [| REPLY FIELDS [| RPCS]]`; see [`repository`].
const CHANGES: &[(User, &str, bool)] = &[
    (Consumer(""), "int64 cents = 2; > int64 cents = 2; string note = 3;", PASSES),
    (Consumer(""), "int64 cents = 2; > reserved 2;", BREAKS),
    (Consumer("id"), "int64 cents = 2; > reserved 2;", PASSES),
    (Consumer("cents"), "int64 cents = 2; > reserved 2;", BREAKS),
    (Consumer(""), "int64 cents = 2; > int64 amount = 2;", PASSES),
    (Consumer(""), "int64 cents = 2; > string cents = 2;", BREAKS),
    (Consumer("id"), "int64 cents = 2; > string cents = 2;", PASSES),
    (Consumer(""), "int64 cents = 2; > int64 cents = 3;", BREAKS),
    (Consumer(""), "int64 cents = 2; > reserved 2; > reserved 2; string note = 3;", PASSES),
    (Consumer(""), " > * int64 tip = 2; > > int64 discount = 2;", BREAKS),
    (Consumer(""), "Level level = 2; > Level level = 2; MEDIUM", PASSES),
    (Consumer(""), "Level level = 2; > Level level = 2; RENUMBERED", BREAKS),
    (Publisher, "int64 cents = 2; > reserved 2;", PASSES),
    (Publisher, "int64 cents = 2; > string cents = 2;", BREAKS),
    (Publisher, " > * int64 tip = 2; > > int64 discount = 2;", BREAKS),
    (Publisher, " > * int64 tip = 2; > > reserved 2; int64 discount = 3;", PASSES),
    (Publisher, " > * int64 tip = 2; > > int64 tip = 2; string note = 3;", PASSES),
    (Publisher, "MODEL > MODEL note: str = Field(min_length=1)", BREAKS),
    (Backlog, "MODEL > MODEL note: str = Field(min_length=1)", BREAKS),
    (Backlog, "MODEL > MODEL note: str | None = None", PASSES),
    (Nobody, "MODEL > MODEL note: str = Field(min_length=1)", PASSES),
    (Backlog, "int64 cents = 2; > reserved 2;", PASSES),
    (Backlog, "int64 cents = 2; > sint64 cents = 2;", BREAKS),
    (Backlog, "int64 cents = 2; > uint64 cents = 2;", PASSES),
    (Backlog, "int64 debt = 2; > uint64 debt = 2;", BREAKS),
    (Backlog, " > * int64 tip = 2; > > int64 discount = 2;", BREAKS),
    (Nobody, "int64 cents = 2; > string cents = 2;", PASSES),
    (Caller, "| | Get > | | Find", BREAKS),
    (Caller, "| | Get Close > | | Get", PASSES),
    (Caller, "| | Get > string note = 2; | int64 tip = 2; | Get Close", PASSES),
    (Caller, "| int64 cents = 2; | Get > | reserved 2; | Get", BREAKS),
    (Caller, "| | Get > * | int64 tip = 2; | Get > | | Get > | int64 discount = 2; | Get", BREAKS),
    (Backlog, "| | JOBS Get > | | JOBS Find", BREAKS),
    (Backlog, "| | JOBS Get Close > | | JOBS Get", PASSES),
];

/// Writes a version into a repository, with its generated client.
///
/// The compatibility rule is `none`, so that only the check decides. `MEDIUM` and `RENUMBERED`
/// change the enum, `JOBS` makes the service a router, and `MODEL` infers the message from pydantic.
fn repository(python: &Path, version: &str, subset: &str, earlier: Option<&Project>) -> Project {
    let parts: Vec<&str> = version.split('|').map(str::trim).collect();
    let table = match parts[..] {
        _ if version.contains("MODEL") => "name = 'orders'\nmessage = 'shop.Order'",
        [_, _, rpcs] if rpcs.contains("JOBS") => "jobs = 'shop.Desk'",
        [_, _, _] => "service = 'shop.Desk'",
        _ => "name = 'orders'\nmessage = 'shop.Order'",
    };
    let mut config = format!(
        "from = '.'\n[[queue]]\n{table}\ncompatibility = 'none'\n[[output]]\nlang = 'python'\nout = 'queues'\n"
    );
    if !subset.is_empty() {
        config += &format!("subset = {{ orders = ['{subset}'] }}\n");
    }

    let project = Project::empty();
    if let Some(field) = version.strip_prefix("MODEL") {
        config += "[[infer]]\njson_schema = 'order.json'\nout = 'shop.proto'\nqueue = 'orders'\n";
        let model = "from pydantic import BaseModel, Field\nclass Order(BaseModel):\n    id: str";
        project.write("model.py", &format!("{model}\n    {}\n", field.trim()));
        let export = "import json, model; print(json.dumps(model.Order.model_json_schema()))";
        let schema =
            Command::new(python).args(["-c", export]).current_dir(project.path("")).finish();
        project.write("order.json", &stdout(&schema));
        if let Some(earlier) = earlier {
            project.write("shop.proto", &earlier.read("shop.proto"));
        }
    } else {
        project.write("shop.proto", &proto(&parts));
    }
    project.write("qwerq.toml", &config);
    project.write("deployed.py", include_str!("../../data/python/deployed.py"));
    project.run_in("", 0, &["gen"]);
    project
}

fn proto(parts: &[&str]) -> String {
    let (fields, values) = match parts[0].rsplit_once(' ') {
        Some((fields, "MEDIUM")) => (fields, "HIGH = 1; MEDIUM = 2;"),
        Some((fields, "RENUMBERED")) => (fields, "MEDIUM = 1; HIGH = 2;"),
        _ => (parts[0], "HIGH = 1;"),
    };
    let mut text = format!(
        "syntax = 'proto3'; package shop;\nmessage Order {{ string id = 1; {fields} }}\n\
         enum Level {{ LOW = 0; {values} }}\n"
    );
    if let [_, reply, rpcs] = parts {
        let names = rpcs.split(' ').filter(|name| *name != "JOBS");
        let rpcs: Vec<_> = names.map(|it| format!("rpc {it}(Order) returns (Receipt);")).collect();
        text += &format!("message Receipt {{ string id = 1; {reply} }}\n");
        text += &format!("service Desk {{ {} }}\n", rpcs.join(" "));
    }
    text
}

/// A running `deployed.py`, which is killed on drop.
struct Service {
    child: Child,
    lines: Lines<BufReader<TimeoutReader<ChildStdout>>>,
}

impl Service {
    fn start(python: &Path, broker: &Broker, project: &Project, arguments: &str) -> Service {
        let mut command = Command::new(python);
        command.args(["-B", "deployed.py"]).args(arguments.split_whitespace());
        command.current_dir(project.path("")).env("QWERQ_BROKER", broker.broker());
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Python starts");
        let output = TimeoutReader::new(
            "the service answers",
            child.stdout.take().expect("stdout is piped"),
        );
        Service { child, lines: BufReader::new(output).lines() }
    }

    fn run(&mut self, command: &str) -> String {
        let mut stdin = self.child.stdin.as_ref().expect("stdin is piped");
        writeln!(stdin, "{command}").expect("the service reads commands");
        self.lines.next().expect("the service is running").expect("it prints text")
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns what the check has printed if it failed, and what went wrong after the deployment.
fn deploy(python: &Path, user: User, history: &str) -> (Option<String>, Option<String>) {
    let broker = Broker::start(&[]);
    let qwerq = |project: &Project, args: &[&str]| {
        let output = broker.command(args).current_dir(project.path("")).finish();
        (output.status.code(), stdout(&output) + &stderr(&output))
    };
    let apply = |project: &Project| {
        assert_eq!(qwerq(project, &["apply", "--force", "*"]).0, Some(0), "{history}")
    };
    let start = |project: &Project, name: &str| Service::start(python, &broker, project, name);
    let queue = if history.contains("Get") { "desk.get" } else { "orders" };
    let subset = if let Consumer(subset) = user { subset } else { "" };

    let versions: Vec<&str> = history.split('>').map(str::trim).collect();
    let (change, deployed) = versions.split_last().expect("a row has versions");
    let used = deployed.iter().position(|version| version.starts_with('*')).unwrap_or(0);
    let projects: Vec<Project> = (deployed.iter())
        .map(|version| repository(python, version.trim_start_matches('*'), subset, None))
        .collect();
    projects[..=used].iter().for_each(apply);

    let mut old = start(&projects[used], &format!("billing {subset}"));
    let publish_sample =
        |old: &mut Service| run_ok(&broker, &["publish", queue, &old.run("sample")]);
    let mut responder = None;
    match user {
        Consumer(_) => {
            publish_sample(&mut old);
            assert_eq!(old.run("read orders"), "right");
        }
        Publisher => {
            old.run("publish orders");
            run_ok(&broker, &["queue", "purge", queue, "--yes"]);
        }
        Backlog => drop(publish_sample(&mut old)),
        Caller => {
            responder.insert(start(&projects[used], "desk")).run("serve");
            assert_eq!(old.run("call desk.get"), "right");
        }
        Nobody => {}
    }
    projects[used + 1..].iter().for_each(apply);

    let changed = repository(python, change, "", projects.last());
    let (code, said) = qwerq(&changed, &["apply", "--check"]);
    assert!(matches!(code, Some(0 | 1)), "{history}: {said}");
    assert!(code == Some(0) || said.contains("not safe to deploy"), "{history}: {said}");

    // What the old service received before the change, it must still receive.
    let received = start(projects.last().expect("a row has versions"), "probe").run("fields");
    let sent = old.run("fields");
    assert_eq!(qwerq(&changed, &["apply"]).0, code, "{history}");
    assert_eq!(qwerq(&changed, &["apply", "--force", "*"]).0, Some(0), "{history}");
    drop(responder);
    let mut new = start(&changed, "new");
    let outcome = match user {
        Consumer(_) => {
            new.run("publish orders");
            old.run(&format!("read orders {received}"))
        }
        Publisher => {
            old.run("publish orders");
            new.run(&format!("read orders {sent}"))
        }
        Backlog => new.run(&format!("read {queue} {sent}")),
        Caller => {
            new.run(&format!("serve - {sent}"));
            old.run(&format!("call desk.get {received}"))
        }
        Nobody => {
            new.run("publish orders");
            let own = new.run("fields");
            new.run(&format!("read orders {own}"))
        }
    };
    ((code == Some(1)).then_some(said), (outcome != "right").then_some(outcome))
}

#[test]
fn the_check_fails_exactly_if_the_forced_change_does_harm() {
    let Some(python) = interpreter() else { return };
    let harmful = CHANGES.iter().filter(|(.., breaks)| *breaks).count();
    assert_eq!(2 * harmful, CHANGES.len());

    let mut disagreements = Vec::new();
    for &(user, history, breaks) in CHANGES {
        let (verdict, harm) = deploy(&python, user, history);
        if (verdict.is_some(), harm.is_some()) != (breaks, breaks) {
            disagreements.push(format!("{user:?} {history}: {verdict:?}, but {harm:?}"));
        }
    }
    assert!(disagreements.is_empty(), "{}", disagreements.join("\n"));
}
