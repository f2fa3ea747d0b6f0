//! `approve_break`, `protect_readers`, and a compatibility rule that was switched off.

use qwerq_codegen::lock::Lock;
use qwerq_proto::{Opcode, wire};

use super::{apply, command, exits_with, queue, shop};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::raw::Raw;

pub(super) const TOTAL: &str = "int64 total_cents = 3;";

/// A repository whose `shop.v1.Order` has `field` in place of its total.
pub(super) fn orders(top: &str, keys: &str, field: &str) -> Project {
    let project = shop(&format!("{top}\n{}{keys}\n", queue("orders", "shop.v1.Order")));
    project.edit("order.proto", TOTAL, field);
    project
}

/// Finds the line that an error suggests.
pub(super) fn approval(said: &str) -> &str {
    said.split('`').find(|part| part.starts_with("approve_break = ")).expect(said)
}

/// Connects the service `billing`, which reads every field.
fn reader(broker: &Broker) -> Raw {
    reader_of(broker, None, &[])
}

/// Connects the service `billing`, which declares its contract and the fields that it reads.
fn reader_of(broker: &Broker, reads: Option<wire::Reads>, fingerprint: &[u8]) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: qwerq_proto::PROTOCOL_VERSION,
        max_protocol: qwerq_proto::PROTOCOL_VERSION,
        client_name: "billing".to_owned(),
        ..wire::Hello::default()
    };
    raw.send(Opcode::Hello, None, &hello);
    raw.expect::<wire::HelloAck>(Opcode::HelloAck);
    raw.consume_as(&wire::Consume {
        subscription: 1,
        queue: "orders".to_owned(),
        prefetch: 1,
        reads,
        contract: fingerprint.to_vec().into(),
        ..wire::Consume::default()
    });
    raw
}

#[test]
fn an_approval_lets_one_break_pass_both_checks() {
    let broker = Broker::start(&[]);
    let main = orders("", "", TOTAL);
    apply(&broker, &main, &[]);
    let against = main.path("").display().to_string();
    let breaking = ["contract", "breaking", "--against", &against, "--annotations", "github"];

    let text = "string total_cents = 3;";
    let said = exits_with(1, &broker, &orders("", "", text), &breaking);
    let line = approval(&said);
    assert_eq!(approval(&exits_with(1, &broker, &orders("", "", text), &["apply"])), line);

    let other = orders("", line, "double total_cents = 3;");
    exits_with(1, &broker, &other, &breaking);
    exits_with(1, &broker, &other, &["apply"]);

    let approved = orders("", line, text);
    let verdict = exits_with(0, &broker, &approved, &breaking);
    assert!(verdict.contains("which is approved") && !verdict.contains("::error"), "{verdict}");
    contains_all(&apply(&broker, &approved, &[]), &["the file approves this break"]);

    // The approval of a stale checkout does not undo a later break.
    apply(&broker, &other, &["--force", "orders"]);
    contains_all(
        &exits_with(1, &broker, &approved, &["apply"]),
        &["a stale checkout of version 2"],
    );
    let revert = exits_with(1, &broker, &main, &["apply"]);
    apply(&broker, &orders("", approval(&revert), TOTAL), &[]);

    let short = orders("", "approve_break = ['abc']", text);
    contains_all(&exits_with(2, &broker, &short, &["apply"]), &["`abc` is not a fingerprint"]);
}

#[test]
fn a_leftover_rule_none_is_warned_of_until_it_is_pruned() {
    let broker = Broker::start(&[]);
    assert!(!apply(&broker, &orders("", "compatibility = 'none'", TOTAL), &[]).contains("warning"));

    let project = orders("", "", TOTAL);
    contains_all(&apply(&broker, &project, &[]), &["warning: the broker still has `compatibility"]);
    assert!(!apply(&broker, &project, &["--prune"]).contains("warning"));
}

#[test]
fn protected_readers_stop_a_change_under_every_rule() {
    let protects = "protect_readers = true";
    let reserved = "reserved 3; reserved 'total_cents';";
    for rule in ["wire-json", "wire,backward", "none"] {
        let broker = Broker::start(&[]);
        let keys = format!("compatibility = '{rule}'");
        apply(&broker, &orders(protects, &keys, TOTAL), &[]);
        let _billing = reader(&broker);

        for project in [
            orders(protects, &keys, reserved),
            orders("", &format!("{keys}\n{protects}"), reserved),
        ] {
            let said = exits_with(1, &broker, &project, &["apply"]);
            contains_all(
                &said,
                &["breaks `billing` at shop.v1.Order.total_cents", "--force orders"],
            );
        }
        let exempt = orders(protects, &format!("{keys}\nprotect_readers = false"), reserved);
        exits_with(4, &broker, &exempt, &["apply", "--dry-run"]);

        apply(&broker, &orders(protects, &keys, &format!("{TOTAL} string note = 9;")), &[]);
        apply(&broker, &orders(protects, &keys, reserved), &["--force", "orders"]);
    }
}

#[test]
fn an_updated_reader_replaces_its_earlier_build() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", "", TOTAL), &[]);
    let removed = orders("protect_readers = true", "", "reserved 3; reserved 'total_cents';");

    let earlier = reader(&broker);
    let _updated = reader_of(&broker, Some(wire::Reads { fields: vec!["id".to_owned()] }), &[]);
    exits_with(1, &broker, &removed, &["apply"]);

    drop(earlier);
    until("the change is accepted", || {
        command(&broker, &removed, &["apply"]).finish().status.success()
    });
}

#[test]
fn an_approved_break_waits_for_protected_readers() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", "", TOTAL), &[]);
    let text = "string total_cents = 3;";
    let said = exits_with(1, &broker, &orders("", "", text), &["apply"]);
    let approved = orders("protect_readers = true", approval(&said), text);
    exits_with(4, &broker, &approved, &["apply", "--dry-run"]);

    let _billing = reader(&broker);
    contains_all(&exits_with(1, &broker, &approved, &["apply"]), &["breaks `billing`"]);
}

/// Returns the fingerprint that a client generated from the project would declare.
fn fingerprint(broker: &Broker, project: &Project) -> [u8; 32] {
    project.ok(&broker.broker(), &[]);
    let lock = Lock::of_earlier_run(project.folder.path());
    lock.contract("orders").expect("it is locked").fingerprint
}

#[test]
fn a_fingerprint_approves_only_its_own_contract() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", "", TOTAL), &[]);
    let text = "string total_cents = 3;";
    let digits = hex::encode(fingerprint(&broker, &orders("", "", text)));
    let line = format!("approve_break = ['{digits:.12}']");

    exits_with(1, &broker, &orders("", &line, "double total_cents = 3;"), &["apply"]);
    apply(&broker, &orders("", &line, text), &[]);
}

#[test]
fn a_reader_built_from_the_new_contract_does_not_block_it() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", "", TOTAL), &[]);
    let removed = orders("protect_readers = true", "", "reserved 3; reserved 'total_cents';");

    let _updated = reader_of(&broker, None, &fingerprint(&broker, &removed));
    assert!(!apply(&broker, &removed, &[]).contains("breaks `billing`"));
}

#[test]
fn a_reader_that_is_already_broken_blocks_only_further_breaks() {
    for keys in ["", "compatibility = 'none'"] {
        let broker = Broker::start(&[]);
        let project = orders("protect_readers = true", keys, TOTAL);
        apply(&broker, &project, &[]);
        drop(reader_of(&broker, None, &fingerprint(&broker, &project)));
        project.edit("order.proto", TOTAL, "string total_cents = 3;");
        apply(&broker, &project, &["--force", "orders"]);

        project.edit("order.proto", "string total", "string note = 9; optional string total");
        let said = apply(&broker, &project, &[]);
        assert_eq!(said.matches("breaks `billing`").count(), 1, "{said}");

        project.edit("order.proto", "Customer customer = 2;", "reserved 2; reserved 'customer';");
        let said = exits_with(1, &broker, &project, &["apply"]);
        contains_all(&said, &["breaks `billing` at shop.v1.Order.customer\n"]);
    }
}

#[test]
fn an_approval_does_not_depend_on_the_versions_of_known_clients() {
    let broker = Broker::start(&[]);
    let main = orders("", "", TOTAL);
    apply(&broker, &main, &[]);
    let _old = reader_of(&broker, None, &fingerprint(&broker, &main));
    main.edit("order.proto", TOTAL, "string total_cents = 3;");
    apply(&broker, &main, &["--force", "orders"]);

    let renamed = "string total = 3;";
    let breaking = ["contract", "breaking", "--against", &main.path("").display().to_string()];
    let said = exits_with(1, &broker, &orders("", "", renamed), &breaking);
    contains_all(&said, &["drain ordered queues before the break"]);
    apply(&broker, &orders("", approval(&said), renamed), &[]);
}
