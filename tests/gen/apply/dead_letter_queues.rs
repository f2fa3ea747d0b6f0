//! `dead_letter_queue` joins two queues, whatever their order in the file.

use super::{apply, exits_with, export_and_compare, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};

const TYPED: &str = "message = \"shop.v1.Order\"";

/// A file with these queues, each with its dead letter queue and another line.
fn file(queues: &[(&str, &str, &str)]) -> String {
    queues
        .iter()
        .map(|(name, target, more)| {
            format!("[[queue]]\nname = \"{name}\"\ndead_letter_queue = \"{target}\"\n{more}\n")
        })
        .collect()
}

#[test]
fn a_dead_letter_chain_is_created_typed_and_reversed_in_one_run_each() {
    let broker = Broker::start(&[]);
    apply(&broker, &shop(&file(&[("a", "b", ""), ("b", "c", ""), ("c", "none", "")])), &[]);
    apply(
        &broker,
        &shop(&file(&[("c", "none", TYPED), ("b", "c", TYPED), ("a", "b", TYPED)])),
        &[],
    );
    let said = apply(
        &broker,
        &shop(&file(&[("c", "b", TYPED), ("b", "a", TYPED), ("a", "none", TYPED)])),
        &[],
    );
    contains_all(&said, &["dead_letter_queue"]);
    contains_all(&export_and_compare(&broker).0.read("qwerq.toml"), &["dead_letter_queue = \"a\""]);
}

#[test]
fn an_invalid_dead_letter_target_is_an_error_and_changes_nothing() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "events", "--mode", "stream"]);
    for (queues, says) in [
        (&[("a", "b", "")][..], "there is no such queue"),
        (&[("a", "events", "")], "it is a stream"),
        (&[("a", "b", ""), ("b", "a", "")], "circle"),
        (&[("a", "b", ""), ("b", "none", TYPED)], "a different contract"),
    ] {
        contains_all(
            &exits_with(1, &broker, &shop(&file(queues)), &["apply"]),
            &[says, "qwerq.toml:3", "nothing is changed"],
        );
    }
    assert!(!broker.run(&["queue", "info", "a"]).status.success());
}

#[test]
fn a_package_rename_keeps_a_typed_dead_letter_chain() {
    let broker = Broker::start(&[]);
    let chain = [("a", "b", TYPED), ("b", "c", TYPED), ("c", "none", TYPED)];
    apply(&broker, &shop(&file(&chain)), &[]);
    let renamed = |queues| {
        let project = shop(&file(queues).replace("shop.v1", "store.v1"));
        project.edit("order.proto", "shop.v1", "store.v1");
        project
    };

    // Only a broker knows whether `a` still exists.
    let main = shop(&file(&chain));
    let breaking = ["contract", "breaking", "--against", &main.path("").display().to_string()];
    exits_with(0, &broker, &renamed(&chain[1..]), &breaking);

    let said = exits_with(1, &broker, &renamed(&chain[1..]), &["apply"]);
    contains_all(&said, &["`b` takes the dead letters of `a`", "nothing is changed"]);
    contains_all(&apply(&broker, &renamed(&chain), &[]), &["made 3 changes"]);

    // The old target must not block a queue that leaves it in the same run.
    apply(&broker, &shop(&file(&[("a", "d", TYPED), ("d", "none", TYPED)])), &[]);
}
