//! `contract breaking` reports what `apply` would refuse after the merge.

use super::{apply, exits_with, queue, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::project::Project;

const KEYS: &str = "lane_by = 'customer.id'\nrules = 'enforce'\nretry_backoff = '1s..1h'\n\
    dead_letter_queue = 'failed'\ngroup = [{ name = 'big', where = 'total_cents > 5' }]\n\
    schedule = [{ name = 'daily', cron = '0 3 * * *', body = { id = 'close' } }]\n\
    [[queue]]\nname = 'failed'\n[[queue]]\nname = 'log'\nmode = 'stream'\n";

const WITHOUT_CUSTOMER: &str = "reserved 2; reserved 'customer';";

fn project() -> Project {
    shop(&(queue("orders", "shop.v1.Order") + KEYS))
}

#[test]
fn the_offline_check_reports_the_same_errors_as_apply() {
    let broker = Broker::start(&[]);
    let base = project();
    apply(&broker, &base, &[]);
    // Without a broker, the check assumes that a queue has held messages.
    run_ok(&broker, &["publish", "log", "--body", "a"]);
    let against = base.path("").display().to_string();
    let check = ["contract", "breaking", "--against", &against, "--annotations", "github"];
    exits_with(0, &broker, &project(), &check);
    for (file, from, to, exit, says) in [
        ("qwerq.toml", "total_cents", "totl_cents", 1, "totl_cents"),
        ("qwerq.toml", "1s..1h", "soon", 2, "retry_backoff"),
        ("qwerq.toml", "0 3 *", "0 25 *", 1, "25"),
        ("qwerq.toml", "'close'", "''", 1, "would refuse the message"),
        ("qwerq.toml", "'stream'", "'queue'", 1, "cannot become a queue"),
        ("order.proto", "Customer customer = 2;", WITHOUT_CUSTOMER, 1, "lane_by cannot be"),
        ("order.proto", "min_len = 1", "min_len = 2", 1, "breaks publishers"),
    ] {
        let branch = project();
        branch.edit(file, from, to);
        contains_all(
            &exits_with(1, &broker, &branch, &check),
            &[says, "::error file=qwerq.toml,line="],
        );
        contains_all(&exits_with(exit, &broker, &branch, &["apply"]), &[says]);
    }
}

#[test]
fn an_undeclared_dead_letter_queue_is_a_warning_because_another_team_may_own_it() {
    let broker = Broker::start(&[]);
    let base = project();
    let branch = project();
    branch.edit("qwerq.toml", "dead_letter_queue = 'failed'", "dead_letter_queue = 'shared'");
    let against = base.path("").display().to_string();
    let check = ["contract", "breaking", "--against", &against, "--annotations", "github"];

    contains_all(
        &exits_with(0, &broker, &branch, &check),
        &["`shared` is not declared here", "::warning file=qwerq.toml,line="],
    );
    contains_all(&exits_with(1, &broker, &branch, &["apply"]), &["there is no such queue"]);

    exits_with(0, &broker, &branch, &["queue", "create", "shared"]);
    apply(&broker, &branch, &[]);

    // The file alone shows that a stream cannot take dead letters.
    branch.edit("qwerq.toml", "'shared'", "'log'");
    contains_all(&exits_with(1, &broker, &branch, &check), &["it is a stream"]);
}

#[test]
fn a_setting_leaves_the_file_together_with_its_field() {
    let broker = Broker::start(&[]);
    let base = project();
    let branch = project();
    apply(&broker, &base, &[]);
    branch.edit("order.proto", "Customer customer = 2;", WITHOUT_CUSTOMER);
    let against = base.path("").display().to_string();
    let commands = [&["contract", "breaking", "--against", &against][..], &["apply"]];
    for command in commands {
        exits_with(1, &broker, &branch, command);
    }

    branch.edit("qwerq.toml", "lane_by = 'customer.id'\n", "");
    for command in commands {
        exits_with(0, &broker, &branch, command);
    }
}

#[test]
fn a_filter_on_a_foreign_queue_is_checked_against_the_lock() {
    let broker = Broker::start(&[]);
    apply(&broker, &project(), &[]);
    let own = queue("customers", "shop.v1.Customer");
    let foreign = "[[queue]]\nname = 'orders'\ngroup = [{ name = 'crm', where = 'totl > 5' }]\n";
    let base = shop(&own);
    let branch = shop(&(own + foreign));
    let against = base.path("").display().to_string();
    let check = ["contract", "breaking", "--against", &against];
    contains_all(
        &exits_with(0, &broker, &branch, &check),
        &["the contract of `orders` is unknown"],
    );
    exits_with(0, &broker, &branch, &["gen"]);
    contains_all(&exits_with(1, &broker, &branch, &check), &["totl"]);
    branch.edit("qwerq.toml", "totl", "total_cents");
    exits_with(0, &broker, &branch, &check);
}
