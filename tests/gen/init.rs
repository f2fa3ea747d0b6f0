//! `qwer-q init`, followed by the commands that it prints.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::{cargo, go, tool};

/// Runs `init` and its commands, which install packages, until the worker has billed the order.
fn deliver(project: &Project, lang: &str) {
    let printed = project.run_in(".", 0, &["init", "--lang", lang]);
    let mut commands: Vec<&str> = printed.lines().filter_map(|it| it.strip_prefix("  ")).collect();
    commands.retain(|command| *command != "qwer-q dev");
    let worker = commands.pop().expect("the worker is last");

    let broker = Broker::dev(project.folder.path(), &[]);
    let shell = |script: &str| {
        let mut shell = cargo::without_package(Command::new("sh"));
        shell.args(["-c", script]).current_dir(project.folder.path());
        shell.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("init"));
        shell.env("CARGO_PROFILE_DEV_DEBUG", "false").env("GOFLAGS", "-trimpath");
        broker.configure_client(&mut shell);
        shell
    };
    for command in commands {
        let output = shell(command).output().expect("the shell starts");
        assert!(output.status.success(), "{command}: {output:?}");
    }

    project.write("worker.log", "");
    let worker = shell(&format!("{worker} > worker.log")).process_group(0).spawn();
    let _worker = ProcessGroup(worker.expect("the shell starts"));
    until("the order is billed", || project.read("worker.log").contains("billed o-1: 990 cents"));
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

#[test]
fn the_printed_commands_deliver_an_order_in_typescript() {
    if tool::are_installed(&["npm"]) {
        deliver(&Project::empty(), "typescript");
        deliver(&existing("package.json", "{}", "src/worker.ts"), "typescript");
    }
}

#[test]
fn the_printed_commands_deliver_an_order_in_python() {
    if tool::are_installed(&["python3"]) {
        deliver(&Project::empty(), "python");
    }
}

#[test]
fn the_printed_commands_deliver_an_order_in_go() {
    if !go::is_missing() {
        deliver(&Project::empty(), "go");
        deliver(&existing("go.mod", GO_MOD, "queues/notes.txt"), "go");
    }
}

#[test]
fn the_printed_commands_deliver_an_order_in_rust() {
    deliver(&Project::empty(), "rust");
    deliver(&existing("Cargo.toml", CARGO_TOML, "src/lib.rs"), "rust");
}

const GO_MOD: &str = "module example.com/app\n\ngo 1.24\n";
const CARGO_TOML: &str = "[package]\nname = \"app\"\nedition = \"2021\"\n";

fn existing(manifest: &str, text: &str, source: &str) -> Project {
    let project = Project::empty();
    project.write(manifest, text);
    project.write(source, "// The project's own file.\n");
    project
}

#[test]
fn an_existing_project_is_detected_and_keeps_its_files() {
    for (lang, manifest, text, source, created) in [
        ("typescript", "package.json", "{}", "src/worker.ts", "src/qwerq_worker.ts"),
        ("python", "pyproject.toml", "", "queues.py", "qwerq_queues/__init__.py"),
        ("go", "go.mod", GO_MOD, "cmd/worker/run.go", "cmd/qwerq_worker/main.go"),
        ("rust", "Cargo.toml", CARGO_TOML, "src/main.rs", "examples/worker.rs"),
    ] {
        let project = existing(manifest, text, source);
        let before = project.files();
        project.run_in(".", 0, &["init"]);
        let after = project.files();
        assert!(before.iter().all(|file| after.contains(file)), "{lang}");
        assert!(project.path(created).is_file(), "{created}");
        contains_all(&project.read("qwerq.toml"), &[lang, "strict = true", "#:schema"]);
        project.run_in(".", 0, &["gen", "--check"]);

        contains_all(&project.run_in(".", 0, &["init"]), &["already exists"]);
        assert_eq!(project.files(), after);
    }
}

#[test]
fn the_language_is_required_unless_exactly_one_is_detected() {
    for project in [Project::empty(), existing("go.mod", GO_MOD, "package.json")] {
        let before = project.files();
        contains_all(&project.run_in(".", 2, &["init"]), &["--lang"]);
        assert_eq!(project.files(), before);

        let printed = project.run_in(".", 0, &["init", "my shop", "--lang", "python"]);
        contains_all(&printed, &["cd 'my shop'"]);
        project.run_in("my shop", 0, &["gen", "--check"]);
    }
}
