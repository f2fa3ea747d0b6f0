//! Runs the commands of production.md as its container would: with its flags, variables and working
//! directory. Each mount is a folder under a temporary root.

use std::fs;
use std::process::Command;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{stderr, words};
use crate::support::project::Project;

const PAGE: &str = include_str!("../../docs/operations/production.md");
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// Returns the value of each `flag` among the options of `docker run`.
fn values<'a>(options: &[&'a str], flag: &str) -> Vec<&'a str> {
    options.windows(2).filter(|pair| pair[0] == flag).map(|pair| pair[1]).collect()
}

#[test]
fn the_later_commands_work_in_the_documented_container() {
    let root = Project::empty();
    let in_root = |word: &str| match word.strip_prefix('/') {
        Some(path) => root.path(path).display().to_string(),
        None => word.to_owned(),
    };
    let page = PAGE.replace("\\\n", " ");
    let docker_run = |subcommand: &str| {
        let image_and_command = format!(" qwer-q {subcommand} ");
        let mut lines = page.lines().filter(|line| line.contains("docker run "));
        let found = lines.find_map(|line| line.split_once(&image_and_command));
        let (options, flags) = found.expect("the page runs the command");
        let flags: Vec<String> = flags.split_whitespace().map(in_root).collect();
        (options.split_whitespace().collect::<Vec<_>>(), flags)
    };

    fs::create_dir(root.path("project")).expect("a new folder");
    root.run_in("project", 0, &["init", "--lang", "python"]);
    let (_, flags) = docker_run("cert");
    assert!(Command::new(binary()).arg("cert").args(flags).finish().status.success());

    let (options, flags) = docker_run("serve");
    assert!(values(&options, "-v").contains(&"\"$PWD:/project:ro\""), "{options:?}");
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let broker = Broker::start_with(&flags, &[("QWERQ_AUTH_TOKEN", TOKEN)]);
    let workdir = in_root(values(&options, "-w").first().unwrap_or(&"/"));

    for line in [
        "qwer-q status",
        "qwer-q token create ops --admin",
        "qwer-q apply",
        "qwer-q apply --prune --dry-run",
    ] {
        assert!(page.contains(&format!("{line}`")), "{line}");
        let mut exec = Command::new(binary());
        exec.args(&words(line)[1..]).current_dir(&workdir);
        for variable in values(&options, "-e") {
            let (name, value) = variable.split_once('=').unwrap_or((variable, TOKEN));
            exec.env(name, in_root(value).replace(":9876", &format!(":{}", broker.address.port())));
        }
        let output = exec.finish();
        assert!(output.status.success(), "{line}: {}", stderr(&output));
    }
}
