//! A command that changes or checks something finishes although nobody reads its output.

use std::fs::File;
use std::io::{self, Write};
use std::process::Stdio;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{closed_pipe, contains_all, json_lines, run_ok, stderr, words};
use crate::support::project::Project;

/// The commands that only read, or that run until they are stopped.
const READERS_AND_SERVERS: &str = "audit, completions, contract clients, contract get, \
    contract history, contract infer, contract list, demo, dev, dlq list, dlq peek, explain, find, \
    group info, group list, lane list, message list, message show, outbox relay, outbox sql, \
    queue history, queue info, queue list, queue refusals, schedule info, schedule list, serve, \
    token hash, token list, token show";

/// The commands that need a responder, a cluster or a database. They print only after their work.
const NEED_OTHER_SERVICES: &str = "call, cluster add, cluster recover, cluster remove, \
    cluster status, cluster transfer, outbox retry, outbox status";

const PROTO: &str = "proto/shop/v1/order.proto";

/// Runs commands in one project, and remembers them.
struct Shell {
    broker: Broker,
    project: Project,
    closes_stderr: bool,
    history: Vec<String>,
}

impl Shell {
    /// Runs a command with a closed stdout and the file `input` as its stdin. Returns its stderr.
    #[track_caller]
    fn run(&mut self, exit: i32, line: &str) -> String {
        let mut command = self.broker.command(&words(line));
        command
            .current_dir(self.project.path("."))
            .stdin(File::open(self.project.path("input")).expect("the input exists"))
            .stdout(closed_pipe())
            .stderr(if self.closes_stderr { closed_pipe() } else { Stdio::piped() });
        let output = command.spawn().expect("the binary starts").finish();

        assert_eq!(output.status.code(), Some(exit), "{line}: {}", stderr(&output));
        self.history.push(line.to_owned());
        stderr(&output)
    }

    #[track_caller]
    fn creates(&mut self, line: &str, file: &str) {
        self.run(0, line);
        assert!(self.project.path(file).exists(), "{line}: {file}");
    }

    #[track_caller]
    fn leaves_depth(&mut self, line: &str, queue: &str, depth: u64) {
        self.run(0, line);
        let info = json_lines(&self.broker, &["queue", "info", queue, "--json"]);
        assert_eq!(info[0]["depth"], depth, "{line}");
    }
}

#[test]
fn every_command_finishes_with_a_closed_stdout() {
    let history = run_all(false);

    let reference = include_str!("../../docs/reference/commands.md");
    let exempt = [READERS_AND_SERVERS, NEED_OTHER_SERVICES].join(", ");
    for command in reference.lines().filter_map(|line| line.strip_prefix("## qwer-q ")) {
        let mut known = history.iter().map(String::as_str).chain(exempt.split(", "));
        assert!(known.any(|line| line.starts_with(command)), "add `{command}` to this test");
    }
}

#[test]
fn every_command_finishes_with_a_closed_stderr_too() {
    run_all(true);
}

#[test]
fn publish_fails_with_a_closed_stdout_if_its_input_stays_open() {
    let broker = Broker::start(&[]);
    let (reader, mut writer) = io::pipe().expect("a pipe");
    writer.write_all(b"line\n").expect("the pipe is open");

    let mut command = broker.command(&words("publish logs --json"));
    command.stdin(reader).stdout(closed_pipe()).stderr(Stdio::piped());
    let output = command.spawn().expect("the binary starts").finish();

    assert_eq!(output.status.code(), Some(1), "{output:?}");
    contains_all(&stderr(&output), &["the input after line 1 may not be published"]);
}

fn run_all(closes_stderr: bool) -> Vec<String> {
    let broker = Broker::protected(&["--durability", "none"]);
    let mut shell = Shell { broker, project: Project::empty(), closes_stderr, history: Vec::new() };
    shell.project.write("input", &"line\n".repeat(2000));

    project_and_contracts(&mut shell);
    messages(&mut shell);
    controls(&mut shell);
    operations(&mut shell);
    shell.history
}

fn project_and_contracts(shell: &mut Shell) {
    shell.creates("init --lang python", "qwerq.lock");
    shell.run(4, "apply --dry-run");
    shell.leaves_depth("apply", "orders", 0);
    shell.run(0, "apply --dry-run");
    shell.creates("export -o .exported", ".exported/qwerq.toml");
    shell.run(1, "contract validate orders --hex ff --json");

    shell.project.edit(PROTO, "string id", "double id");
    shell.run(1, "contract breaking --against qwerq.lock");
    shell.run(1, "gen --check");
    shell.run(1, "apply");
    let changed = format!("-p {PROTO} -m shop.v1.Order --json");
    shell.run(1, &format!("contract check orders {changed}"));
    shell.run(1, &format!("contract register orders {changed}"));
    shell.run(0, &format!("contract register orders {changed} --force"));
    shell.run(5, "gen verify");
    shell.run(0, "gen --watch");
    shell.run(0, "gen --check");

    shell.run(0, "contract diff orders --from 1");
    shell.run(0, "contract rollback orders --version 1 --force");
    shell.run(0, "contract retire orders --version 2");
    shell.run(0, "contract delete orders --yes");
}

fn messages(shell: &mut Shell) {
    shell.run(0, "queue create jobs");
    shell.run(0, "group create work -q jobs");
    shell.leaves_depth("publish jobs --json", "jobs", 2000);
    for reader in ["consume jobs -g work --ack", "peek jobs", "queue dump jobs"] {
        shell.leaves_depth(reader, "jobs", 2000);
    }

    run_ok(&shell.broker, &words("consume jobs -g work -n 1 --leave"));
    shell.run(0, "message retry jobs --seq 0");
    shell.leaves_depth("message drop jobs --seq 0 --yes", "jobs", 1999);
    shell.run(0, "message reject jobs --seq 1 --reason no");
    shell.run(0, "message reject jobs --seq 2 --reason no");
    shell.run(4, "status --check");
    shell.leaves_depth("dlq redrive jobs -n 1", "jobs.dlq", 1);
    shell.leaves_depth("dlq purge jobs --yes", "jobs.dlq", 0);
    shell.leaves_depth("queue purge jobs --yes", "jobs", 0);

    shell.run(0, "publish jobs sum --delay 1h --delay-key may --parts 2 --accept-failures");
    shell.run(0, "message release jobs --delay-key may");
    shell.run(1, "cancel jobs --delay-key june --json");
    let warning = shell.run(0, "queue dump jobs");
    assert!(shell.closes_stderr || warning.contains("the dump is incomplete"), "{warning}");
    shell.project.write("input", &run_ok(&shell.broker, &words("queue dump jobs")));
    shell.leaves_depth("queue load copy", "copy", 1);
}

fn controls(shell: &mut Shell) {
    for target in ["queue VERB jobs", "group VERB work -q jobs", "lane VERB acme -q jobs"] {
        for verb in ["update --max-in-flight 5", "pause", "resume"] {
            shell.run(0, &target.replace("VERB", verb));
        }
    }
    for verb in ["create --every 1d --body x", "update --every 2d", "pause", "resume", "run"] {
        shell.run(0, &format!("schedule {verb} daily -q jobs"));
    }
    shell.run(0, "schedule delete daily -q jobs --yes");
    shell.run(0, "group seek work -q jobs --from end --yes");
    shell.run(0, "group delete work -q jobs --yes");
    shell.run(0, "queue delete jobs --with-dead-letters --yes");
    assert!(!run_ok(&shell.broker, &words("queue list")).contains("jobs"));
}

fn operations(shell: &mut Shell) {
    for line in ["token create web --publish jobs", "token rotate web"] {
        let warning = shell.run(0, line);
        if !shell.closes_stderr {
            contains_all(&warning, &["is lost", "qwer-q token rotate web"]);
        }
    }
    shell.run(0, "token revoke web --yes");
    shell.run(0, &format!("health --address {}", shell.broker.http));
    shell.creates("cert --host localhost --out certs", "certs/localhost.key");
    shell.creates("man --out pages", "pages/qwer-q-man.1");

    shell.run(1, "backup --to -");
    shell.creates("backup --to backup", "backup");
    shell.creates("restore --from backup --data-dir data", "data");
    shell.run(0, "doctor --data-dir data");
    shell.run(0, "compact --data-dir data");
    shell.run(0, "bench --scenario publish --messages 10 --no-contract --json");
}
