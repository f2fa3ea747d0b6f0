//! A broker that has skipped some versions gives the same verdicts as one that has them all.

use super::breaks::{TOTAL, approval, orders};
use super::{apply, exits_with};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::project::{Project, register};

const TEXT: &str = "string total_cents = 3;";
const OUTPUT: &str = "[[output]]\nlang = 'rust'\nout = 'out'\n";

/// Starts staging and production with the first version of `orders`.
fn brokers() -> [Broker; 2] {
    let brokers = [Broker::start(&[]), Broker::start(&[])];
    for broker in &brokers {
        apply(broker, &orders("", "", TOTAL), &[]);
    }
    brokers
}

#[test]
fn approvals_accumulate_and_survive_harmless_changes() {
    let [staging, production] = brokers();
    let first = exits_with(1, &staging, &orders("", "", TEXT), &["apply"]);
    contains_all(&first, &["drain ordered queues before the break"]);
    // Users commit this line, so it must stay the same in later releases.
    contains_all(approval(&first), &["\"field-type-incompatible:Order.total_cents:2db02b44b4"]);
    let project = orders("", approval(&first), TEXT);
    apply(&staging, &project, &[]);

    project.edit("order.proto", "Customer customer", "Customer buyer");
    exits_with(1, &production, &project, &["apply"]);
    let second = exits_with(1, &staging, &project, &["apply"]);
    project.edit("qwerq.toml", approval(&first), approval(&second));
    apply(&staging, &project, &[]);

    project.edit("order.proto", "string total", "string note = 9; optional string total");
    project.edit("order.proto", "shop.v1", "shop.v2");
    project.edit("qwerq.toml", "shop.v1", "shop.v2");
    apply(&staging, &project, &[]);
    contains_all(&apply(&production, &project, &[]), &["the file approves this break"]);
}

#[test]
fn an_approval_covers_no_other_queue_or_old_type_and_no_rollback() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", "", TOTAL), &[]);
    let said = exits_with(1, &broker, &orders("", "", TEXT), &["apply"]);

    let refunds = orders("", approval(&said), TOTAL);
    refunds.edit("qwerq.toml", "'orders'", "'refunds'");
    apply(&broker, &refunds, &[]);
    refunds.edit("order.proto", TOTAL, TEXT);
    exits_with(1, &broker, &refunds, &["apply"]);

    apply(&broker, &orders("", approval(&said), TEXT), &[]);
    let stale = orders("", approval(&said), &format!("{TEXT} string note = 9;"));
    apply(&broker, &stale, &[]);
    apply(&broker, &orders("", "", &format!("{TOTAL} string note = 9;")), &["--force", "orders"]);
    exits_with(1, &broker, &stale, &["apply"]);

    apply(&broker, &orders("", "", "double total_cents = 3;"), &["--force", "orders"]);
    let newer = orders("", approval(&said), &format!("{TEXT} string gift = 10;"));
    exits_with(1, &broker, &newer, &["apply"]);
}

#[test]
fn verify_accepts_a_skipped_version_unless_its_code_would_fail() {
    let [staging, production] = brokers();
    let verify = words("gen verify --allow-compatible");
    let skipped = orders("", OUTPUT, &format!("{TOTAL} string note = 9;"));
    let consumer = Project::new(OUTPUT);
    apply(&staging, &skipped, &[]);
    let expect = |exit| {
        exits_with(exit, &production, &skipped, &verify);
        exits_with(exit, &production, &consumer, &verify);
    };
    exits_with(0, &staging, &skipped, &["gen"]);
    exits_with(0, &staging, &consumer, &["gen"]);
    expect(0);

    apply(&production, &orders("", "", &format!("{TOTAL} string note = 9; bool gift = 10;")), &[]);
    expect(0);
    run_ok(&production, &words("queue update orders --schema-mode strict"));
    expect(5);
    run_ok(&production, &words("queue update orders --schema-mode permissive"));

    let removal = orders("", OUTPUT, "string note = 9;");
    exits_with(0, &production, &removal, &["gen"]);
    exits_with(5, &production, &removal, &verify);
    let retyped = orders("", "", &format!("{TEXT} string note = 9;"));
    apply(&production, &retyped, &["--force", "orders"]);
    expect(5);
}

#[test]
fn verify_accepts_a_version_that_restores_a_field_after_a_rollback() {
    let broker = Broker::start(&[]);
    for fields in ["", TOTAL, "", "bool gift = 10;"] {
        apply(&broker, &orders("", "", fields), &[]);
    }

    let restored = orders("", OUTPUT, &format!("{TOTAL} bool gift = 10;"));
    exits_with(0, &broker, &restored, &["gen"]);
    let said = exits_with(0, &broker, &restored, &words("gen verify --allow-compatible"));
    contains_all(&said, &["warning: shop.v1.Order.total_cents"]);
    apply(&broker, &restored, &[]);
}

#[test]
fn check_ignores_the_brokers_version_number_in_every_language() {
    let [staging, production] = [Broker::start(&[]), Broker::start(&[])];
    let plain = |broker, fields| register(broker, "orders", fields, &[]);
    plain(&staging, "");
    plain(&staging, TOTAL);
    plain(&production, TOTAL);

    let project = Project::empty();
    for lang in ["rust", "python", "typescript", "go --go-module example.com/queues"] {
        let command = format!("gen --out {lang} --lang {}", words(lang)[0]);
        exits_with(0, &staging, &project, &words(&command));
        exits_with(0, &production, &project, &words(&format!("{command} --check")));
    }
    plain(&production, "int64 total_cents = 3; string note = 9;");
    exits_with(1, &production, &project, &words("gen --out rust --lang rust --check"));
}
