//! Records, the field of `find` and a result type in the file.

use super::{apply, exits_with, export_and_compare, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok};

const FILE: &str = r#"from = "."

[[queue]]
name = "orders"
message = "shop.v1.Order"
result = "shop.v1.Customer"
keep_finished = "7d"
keep_finished_bytes = "10MiB"
find_by = "customer.id"
"#;

#[test]
fn records_and_results_are_applied_and_exported() {
    let broker = Broker::start(&[]);
    let project = shop(FILE);
    // The queue exists already, so `apply` must register the contract before it sets `find_by`.
    run_ok(&broker, &["queue", "create", "orders"]);
    contains_all(
        &apply(&broker, &project, &[]),
        &["result = \"shop.v1.Customer\"", "find_by = \"customer.id\""],
    );
    let exported = export_and_compare(&broker).0.read("qwerq.toml");
    contains_all(&exported, &FILE.lines().skip(2).collect::<Vec<_>>());
    project.edit("qwerq.toml", "customer.id", "customer.di");
    contains_all(
        &exits_with(1, &broker, &project, &["apply"]),
        &["find_by cannot be `customer.di`"],
    );
}

#[test]
fn apply_erases_records_only_with_force() {
    let broker = Broker::start(&[]);
    let project = shop(FILE);
    apply(&broker, &project, &[]);
    run_ok(&broker, &["publish", "orders", r#"{"id":"a"}"#]);
    run_ok(&broker, &["consume", "orders", "-n", "1"]);
    project.edit("qwerq.toml", "\"7d\"", "\"none\"");
    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["erases the queue's 1 record"]);
    project.edit("qwerq.toml", "keep_finished = \"none\"\n", "");
    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["[records-erased]"]);

    // A value that was set by hand is not reset at all.
    run_ok(&broker, &["queue", "update", "orders", "--keep-finished", "8d"]);
    contains_all(
        &apply(&broker, &project, &["--prune"]),
        &["keep_finished = \"8d\"", "only the file can reset it"],
    );
    assert_eq!(json_lines(&broker, &["peek", "orders", "--finished"]).len(), 1);
}
