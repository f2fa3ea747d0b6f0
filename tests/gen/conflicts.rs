//! A project that downloads all contracts is not stopped by those that contradict each other.

use std::fs;

use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project, register};

const OUTPUT: &str = "[[output]]\nlang = 'rust'\nout = 'out'\n";

/// The queues that the output has a client for.
fn clients(project: &Project) -> Vec<String> {
    let manifest = project.read("out/.qwerq-gen");
    let queues = manifest.lines().filter_map(|line| line.split_once(" is queue "));
    queues.map(|(_, queue)| queue.to_owned()).collect()
}

/// `abandoned` and `audit` have one type for a field, and the newer `orders` has another.
fn broker() -> Broker {
    let broker = Broker::start(&[]);
    register(&broker, "abandoned", "string total = 2;", &[]);
    register(&broker, "audit", "string total = 2;", &[]);
    register(&broker, "orders", "int64 total = 2;", &[]);
    broker
}

#[test]
fn the_newest_contract_wins_and_the_lock_repeats_the_choice() {
    let broker = broker();
    let project = Project::new(OUTPUT);
    contains_all(
        &project.exits_with(0, &broker.broker(), &[]),
        &["warning: out has no client for abandoned: shop.v1.Order is not the same", "for audit"],
    );
    assert_eq!(clients(&project), ["orders"]);
    project.exits_with(0, NOBODY, &["--check"]);

    fs::remove_dir_all(project.path("out")).expect("it was generated");
    project.exits_with(0, NOBODY, &["--locked"]);
    assert_eq!(clients(&project), ["orders"]);

    // A skipped contract cannot break the code, and a newer contract does not displace an existing
    // client.
    register(&broker, "audit", "bool total = 2;", &["--force"]);
    assert_eq!(
        project.exits_with(0, &broker.broker(), &["verify"]),
        "orders: the same, version 1\n"
    );
    register(&broker, "newest", "double total = 2;", &[]);
    project.exits_with(0, &broker.broker(), &[]);
    assert_eq!(clients(&project), ["orders"]);
}

#[test]
fn a_named_queue_is_never_skipped() {
    let broker = broker();
    let project = Project::new(&format!("[[queue]]\nname = 'audit'\n{OUTPUT}"));
    contains_all(&project.exits_with(0, &broker.broker(), &[]), &["no client for orders"]);
    assert_eq!(clients(&project), ["abandoned", "audit"]);

    project.write("qwerq.toml", &format!("{OUTPUT}queues = ['audit', 'ord*']\n"));
    contains_all(&project.exits_with(1, &broker.broker(), &[]), &["shop.v1.Order is not the same"]);
}
