//! The Rust macros read the nearest qwerq.lock, so `gen --check` compares the crates' copies too.

use std::fs;

use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project, order};

const FILES: [&str; 2] = ["qwerq.lock", "qwerq.descriptors.binpb"];
const CONFIG: &str = "[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n";

/// A workspace with the member `crates/billing`, and a project in the folder `home`.
fn workspace(home: &str) -> Project {
    let project = Project::empty();
    project.write("Cargo.toml", "[workspace]\nmembers = ['crates/*']\n");
    project.write("crates/billing/Cargo.toml", "[package]\nname = 'billing'\n");
    project.write(&format!("{home}/qwerq.toml"), CONFIG);
    change_contract(&project, home, "");
    project
}

fn change_contract(project: &Project, home: &str, more: &str) -> String {
    project.write(&format!("{home}/order.proto"), &order(more));
    project.run_in(home, 0, &["gen"])
}

fn copy_lock(project: &Project, from: &str, to: &str) {
    fs::create_dir_all(project.path(to)).unwrap();
    for name in FILES {
        fs::copy(project.path(from).join(name), project.path(to).join(name)).unwrap();
    }
}

#[test]
fn a_stale_copy_that_a_crate_reads_fails_the_check_until_it_is_replaced() {
    for (home, copy) in [(".", "crates/billing"), (".", "crates"), ("contracts", "crates/billing")]
    {
        let project = workspace(home);
        copy_lock(&project, home, copy);
        project.run_in(home, 0, &["gen", "--check"]);

        let path = format!("{copy}/qwerq.lock");
        let printed = change_contract(&project, home, "int64 total = 2;");
        contains_all(&printed, &["warning", "stale copy", &path]);
        contains_all(&project.run_in(home, 1, &["gen", "--check"]), &["stale copy", &path]);

        copy_lock(&project, home, copy);
        project.run_in(home, 0, &["gen", "--check"]);
    }
}

#[test]
fn links_unread_copies_and_the_locks_of_other_projects_pass() {
    let project = workspace(".");
    for name in FILES {
        let link = project.path("crates/billing").join(name);
        std::os::unix::fs::symlink(format!("../../{name}"), link).unwrap();
    }
    copy_lock(&project, ".", "fixtures");
    copy_lock(&project, ".", "crates/own");
    project.write("crates/own/qwerq.toml", "");

    let other = Project::new(&CONFIG.replace("orders", "returns"));
    change_contract(&other, ".", "");
    copy_lock(&project, other.folder.path().to_str().unwrap(), "crates/returns");
    for member in ["own", "returns"] {
        project.write(&format!("crates/{member}/Cargo.toml"), "");
    }

    change_contract(&project, ".", "int64 total = 2;");
    project.ok(NOBODY, &["--check"]);
}
