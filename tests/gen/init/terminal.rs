//! A user's terminal, which runs `init` and then the commands that it prints.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::support::broker::Broker;
use crate::support::cli::{json_lines, stderr, stdout};
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::{cargo, tool};

/// A shell in one folder of a project.
pub(super) struct Terminal<'a> {
    project: &'a Project,
    folder: &'a str,
}

impl<'a> Terminal<'a> {
    pub(super) fn new(project: &'a Project, folder: &'a str) -> Terminal<'a> {
        std::fs::create_dir_all(project.path(folder)).expect("the folder can be made");
        Terminal { project, folder }
    }

    /// Prepares a script. The tools in the project's `.tools` environment come first on the PATH.
    fn shell(&self, script: &str) -> Command {
        let mut shell = cargo::without_package(Command::new("sh"));
        shell.args(["-ec", &format!("PATH=$TOOLS:$PATH; {script}")]);
        shell.current_dir(self.project.path(self.folder));
        shell.env("PATH", tool::path());
        shell.env("TOOLS", self.project.path(".tools/bin"));
        shell.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("init"));
        shell.env("CARGO_PROFILE_DEV_DEBUG", "false").env("GOFLAGS", "-trimpath");
        shell.env("NEXT_TELEMETRY_DISABLED", "1").env("NO_COLOR", "1");
        shell.envs([("npm_config_audit", "false"), ("npm_config_prefer_offline", "true")]);
        shell
    }

    /// Runs a script, which must succeed. Returns its stdout and stderr.
    pub(super) fn run(&self, script: &str) -> String {
        succeed(self.shell(script))
    }

    /// Runs `init`, and returns its output.
    pub(super) fn init(&self, args: &[&str]) -> String {
        self.project.run_in(self.folder, 0, &[&["init"], args].concat())
    }

    /// Runs the commands that `init` has printed, until the worker has billed the order. Returns
    /// the client names of the programs.
    pub(super) fn deliver(&self, printed: &str) -> Vec<String> {
        let steps = printed.split_once("Install the dependencies").expect("it has next steps").1;
        let mut commands: Vec<&str> = steps
            .lines()
            .take_while(|line| !line.contains("warning"))
            .filter_map(|line| line.strip_prefix("  "))
            .filter(|command| *command != "qwer-q dev")
            .collect();
        let worker = commands.pop().expect("the worker is last");

        let broker = Broker::dev(&self.project.path(self.folder), &[]);
        let shell = |script: &str| {
            let mut shell = self.shell(script);
            broker.configure_client(&mut shell);
            shell
        };
        for command in commands {
            succeed(shell(command));
        }

        let log = format!("{}/worker.log", self.folder);
        self.project.write(&log, "");
        let worker = shell(&format!("{worker} > worker.log")).process_group(0).spawn();
        let _worker = ProcessGroup(worker.expect("the shell starts"));
        until("the order is billed", || self.project.read(&log).contains("billed o-1: 990 cents"));

        let clients = json_lines(&broker, &["contract", "clients", "orders", "--json"]);
        clients.iter().filter_map(|it| it["client"].as_str()).map(str::to_owned).collect()
    }
}

/// Returns the lines that `init` asks the user to put into an existing file.
pub(super) fn lines_to_add(printed: &str) -> String {
    let lines = printed.lines().filter_map(|line| line.strip_prefix("+ "));
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn succeed(mut command: Command) -> String {
    let output = command.output().expect("the shell starts");
    let text = stdout(&output) + &stderr(&output);
    assert!(output.status.success(), "{:?}: {text}", command.get_args().last());
    text
}

/// Kills a shell and its descendants when dropped.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // They may have exited already.
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}
