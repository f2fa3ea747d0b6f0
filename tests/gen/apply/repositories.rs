//! Several repositories share one broker.

use std::fs;

use super::{all_outputs, apply, exits_with, queue, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::project::{NOBODY, Project};

/// A team whose queue and package have its name, and whose file is `events.proto`.
fn team(name: &str) -> Project {
    let project = Project::new(&queue(name, &format!("{name}.Event")));
    let text = format!("syntax = 'proto3'; package {name}; message Event {{ string {name} = 1; }}");
    project.write("events.proto", &text);
    project
}

#[test]
fn a_new_file_of_the_same_name_takes_no_existing_path() {
    let broker = Broker::start(&[]);
    let consumer = Project::new(&all_outputs());
    let check = || {
        for path in [
            "typescript/events_pb.ts",
            "flags/events_pb.ts",
            "python/events_pb2.pyi",
            "go/shipping/events.pb.go",
        ] {
            contains_all(&consumer.read(path), &["shipping"]);
        }
    };
    for name in ["shipping", "billing", "audit"] {
        apply(&broker, &team(name), &[]);
        consumer.ok(&broker.broker(), &[]);
        consumer.ok(&broker.broker(), &["--lang", "typescript", "--out", "flags"]);
        check();
    }
    contains_all(&consumer.read("typescript/events_2_pb.ts"), &["billing"]);

    for out in ["typescript", "python", "go"] {
        fs::remove_dir_all(consumer.path(out)).expect("it was generated");
    }
    consumer.ok(NOBODY, &["--locked"]);
    check();
}

#[test]
fn one_lock_holds_own_and_foreign_contracts() {
    let broker = Broker::start(&[]);
    let owner = team("audit");
    let service = team("billing");
    apply(&broker, &owner, &[]);
    let output = "[[output]]\nlang = 'python'\nout = 'out'\nqueues = ['billing', 'aud*']\n";
    service.write("qwerq.toml", &(queue("billing", "billing.Event") + output));
    contains_all(&service.exits_with(0, NOBODY, &[]), &["found no contract for aud*"]);
    service.ok(&broker.broker(), &[]);
    contains_all(&service.read("qwerq.lock"), &["audit.Event", "billing.Event"]);
    service.ok(NOBODY, &["--check"]);

    owner.edit("events.proto", "= 1;", "= 1; string actor = 2;");
    apply(&broker, &owner, &[]);
    assert!(!exits_with(0, &broker, &service, &["apply"]).contains("contract of audit"));
    contains_all(
        &service.exits_with(4, &broker.broker(), &["verify"]),
        &["next: run `qwer-q gen`"],
    );
    contains_all(
        &service.exits_with(0, NOBODY, &[]),
        &["using the locked contract of audit", "0 written"],
    );
    service.ok(&broker.broker(), &[]);
    contains_all(&service.read("out/events_2_pb2.pyi"), &["actor"]);
    service.ok(&broker.broker(), &["verify"]);
}

#[test]
fn verify_follows_subsets_and_retirement_with_a_consumers_token() {
    let broker = Broker::protected(&[]);
    let owner = shop(&queue("orders", "shop.v1.Order"));
    apply(&broker, &owner, &[]);
    let token = run_ok(&broker, &["token", "create", "billing", "--consume", "orders"]);
    let run = |exit, project: &Project, args: &[&str]| {
        exits_with(
            exit,
            &broker,
            project,
            &[&["gen"], args, &["--auth-token", token.trim()]].concat(),
        )
    };
    let [reads_id, reads_total] = ["id", "total_cents"].map(|field| {
        let output =
            format!("[[output]]\nlang = 'python'\nout = 'out'\nsubset.orders = ['{field}']");
        let project = Project::new(&output);
        run(0, &project, &[]);
        project
    });

    owner.edit("order.proto", "int64 total_cents = 3;", "reserved 3; reserved 'total_cents';");
    owner.edit("order.proto", "Customer customer", "int64 customer");
    apply(&broker, &owner, &["--force", "orders"]);
    run(4, &reads_id, &["verify"]);
    contains_all(&run(5, &reads_total, &["verify"]), &["break: shop.v1.Order.total_cents"]);
    run_ok(&broker, &["contract", "retire", "orders", "--version", "1"]);
    contains_all(&run(5, &reads_id, &["verify"]), &["is retired"]);
}

#[test]
fn versions_of_a_shared_file_may_have_different_paths() {
    let broker = Broker::start(&[]);
    let consumer = Project::new(&all_outputs());
    for (name, path, added) in
        [("a", "money.proto", ""), ("b", "lib/money.proto", "int32 nanos = 2;")]
    {
        let owner = team(name);
        let types = format!("enum Unit {{ EUR = 0; }} message Money {{ Unit unit = 1; {added} }}");
        owner.write(path, &format!("syntax = 'proto3'; package common; {types}"));
        owner.edit("events.proto", "message", &format!("import '{path}'; message"));
        owner.edit("events.proto", "string", "common.Money");
        apply(&broker, &owner, &[]);
    }
    consumer.exits_with(0, &broker.broker(), &[]);
    contains_all(&consumer.read("go/common/money.pb.go"), &["Nanos", "Unit_EUR"]);
}
