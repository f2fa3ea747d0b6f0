//! Runs this build's `apply` against an older broker. `QWERQ_OLDER_BINARY` is its path.

use crate::apply::{apply, command, exits_with, queue, shop};
use crate::support::broker::{Broker, other_binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr};
use crate::support::report::skipped;

#[test]
fn the_check_and_the_warning_about_a_reused_number_need_no_new_broker() {
    let Some((older, _home)) = older_broker() else { return };
    crate::apply::check::check_reused_number(&older, "");
}

/// Starts the older broker, and returns it with its directory. Returns `None` to skip the test.
fn older_broker() -> Option<(Broker, tempfile::TempDir)> {
    let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
        skipped("QWERQ_OLDER_BINARY is not set; run `cargo xtask test gen --only compat`");
        return None;
    };
    let home = tempfile::tempdir().expect("a temporary directory");
    Some((Broker::start_via(other_binary(&older, ""), home.path().join("data")), home))
}

/// Brokers before 0.1.5 cannot re-encode the body, and refuse the contract.
#[test]
fn a_dry_run_predicts_whether_a_schedule_blocks_a_contract() {
    let Some((older, _home)) = older_broker() else { return };
    let current = Broker::start(&[]);

    let project = shop(&queue("orders", "shop.v1.Order"));
    for broker in [&older, &current] {
        apply(broker, &project, &[]);
        let create = r#"schedule create daily -q orders --every 1d --body {"totalCents":991}"#;
        run_ok(broker, &create.split(' ').collect::<Vec<_>>());
    }
    project.edit("order.proto", "int64 total_cents = 3", "string note = 3; int64 total_cents = 5");

    let dry_run = ["apply", "--force", "orders", "--dry-run"];
    exits_with(4, &current, &project, &dry_run);
    apply(&current, &project, &["--force", "orders"]);

    // Exit code 4 means that changes are pending. Applying them must then succeed.
    let plan = command(&older, &project, &dry_run).finish();
    if plan.status.code() == Some(4) {
        apply(&older, &project, &["--force", "orders"]);
    } else {
        contains_all(&stderr(&plan), &["its schedule `daily`"]);
    }
}
