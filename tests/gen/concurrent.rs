//! Concurrent runs of `gen` on one output, as a monorepo's parallel build tasks start them.

use std::process::Command;
use std::thread;

use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::project::{NOBODY, Project};
use crate::support::tool;

const RUNS: usize = 6;

#[test]
fn concurrent_runs_succeed_and_leave_the_output_of_one_of_them() {
    let project = Project::empty();
    for run in 0..RUNS {
        for file in 0..10 {
            let text = format!("syntax = 'proto3'; package p{run}; message M{file} {{}}");
            project.write(&format!("proto{run}/m{run}_{file}.proto"), &text);
        }
        let queue = format!("[[queue]]\nname = 'q{run}'\nmessage = 'p{run}.M0'\n");
        let output = "[[output]]\nlang = 'typescript'\nout = '../out'\n";
        project.write(&format!("proto{run}/qwerq.toml"), &format!("{queue}{output}"));
    }
    let config = |run: usize| format!("proto{run}/qwerq.toml");

    // The output folder is missing in the first round, and exists in the second.
    for _ in 0..2 {
        thread::scope(|scope| {
            for run in 0..RUNS {
                let project = &project;
                scope.spawn(move || project.exits_with(0, NOBODY, &["--config", &config(run)]));
            }
        });

        let is_current = |run: &usize| {
            project.command(NOBODY, &["--check", "--config", &config(*run)]).status.success()
        };
        assert_eq!((0..RUNS).filter(is_current).count(), 1);
        let files = project.files();
        let generated = files.iter().filter(|(path, _)| path.contains("/out/m"));
        assert_eq!(generated.count(), 10, "no file of another run is left");
    }
}

#[test]
fn a_run_does_not_wait_for_the_lock_of_its_parent() {
    if !tool::are_installed(&["flock"]) {
        return;
    }
    let project = Project::new("[[queue]]\nname = 'orders'\nmessage = 'Order'\n");
    project.write("order.proto", "syntax = 'proto3'; message Order {}");

    // With `--close`, the run does not inherit the open folder, as under npm or Python.
    for flag in ["--exclusive", "--close"] {
        let mut command = Command::new("flock");
        command.args([flag, ".", binary(), "gen"]).current_dir(project.folder.path());
        let ran = command.finish();
        assert!(ran.status.success() && ran.stderr.is_empty(), "{ran:?}");
    }
}
