//! All files with one `owner`, or without any, count as the same file.

use super::{apply, exits_with, queue, setup, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};

const OWNER: &str = "owner = 'shop'\n";
const BILLING: &str = "[[queue.group]]\nname = 'billing'\n";
const NIGHTLY: &str = "[[queue.schedule]]\nname = 'nightly'\nevery = '1d'\nbody = { id = 'a' }\n";
const OWN_OWNER: &str =
    "instead: if another file declares it, give this file an `owner` of its own";

fn typed(name: &str) -> String {
    queue(name, "shop.v1.Order")
}

fn untyped(name: &str, keys: &str) -> String {
    format!("[[queue]]\nname = '{name}'\n{keys}\n")
}

fn schedules(broker: &Broker) -> Vec<String> {
    let names = setup(broker).into_keys();
    names.filter_map(|name| Some(name.strip_prefix("schedule ")?.to_owned())).collect()
}

#[test]
fn a_second_file_is_refused_until_it_has_an_owner_of_its_own() {
    for top in ["", OWNER] {
        let broker = Broker::start(&[]);
        let file = |top: &str, name: &str| shop(&[top, &typed(name), NIGHTLY].concat());
        apply(&broker, &file(top, "eu"), &[]);
        for line in ["apply", "apply --force * --prune", "apply --force e*"] {
            let refusal = exits_with(1, &broker, &file(top, "us"), &words(line));
            contains_all(&refusal, &[OWN_OWNER, "schedule: nightly of eu", "--force eu"]);
        }

        apply(&broker, &file("owner = 'us'\n", "us"), &[]);
        assert_eq!(schedules(&broker), ["nightly of eu", "nightly of us"]);
    }
}

#[test]
fn two_files_that_take_turns_lose_no_schedule_and_no_rpc() {
    let broker = Broker::start(&[]);
    let jobs = shop("[[queue]]\njobs = 'shop.v1.Mail'\n");
    let service = "service Mail { rpc Send(Customer) returns (Customer); }";
    jobs.write("order.proto", &(jobs.read("order.proto") + service));
    apply(&broker, &jobs, &[]);

    let payouts = shop(&(typed("payouts") + NIGHTLY));
    let said = apply(&broker, &payouts, &[]);
    contains_all(&said, &["the rpc stays until `--force` names the queue"]);
    assert!(!said.contains("-   jobs"), "{said}");
    contains_all(&exits_with(1, &broker, &jobs, &["apply"]), &[OWN_OWNER, "nightly of payouts"]);

    let said = apply(&broker, &payouts, &["--force", "mail.send"]);
    contains_all(&said, &["-   jobs = \"shop.v1.Mail\""]);
    assert_eq!(schedules(&broker), ["nightly of payouts"]);
}

#[test]
fn a_queue_that_is_renamed_with_its_schedule_runs_it_once_also_in_the_rollback() {
    let broker = Broker::start(&[]);
    let file =
        |name: &str| shop(&[OWNER, &typed(name), &NIGHTLY.replace("nightly", name)].concat());
    apply(&broker, &file("pay"), &[]);
    for (from, to) in [("pay", "payouts"), ("payouts", "pay")] {
        contains_all(&exits_with(1, &broker, &file(to), &["apply"]), &["[queue-removed]"]);
        assert_eq!(schedules(&broker), [format!("{from} of {from}")]);
        apply(&broker, &file(to), &["--force", from]);
        assert_eq!(schedules(&broker), [format!("{to} of {to}")]);
    }
}

#[test]
fn a_table_that_only_refers_to_a_queue_removes_none_of_its_settings() {
    let tables = [
        [untyped("orders", NIGHTLY), untyped("orders", BILLING)],
        [typed("orders") + NIGHTLY, untyped("orders", "max_in_flight = 3")],
        [typed("orders") + "max_deliveries = 3\n", untyped("orders", "")],
    ];
    for [declared, reference] in tables {
        let broker = Broker::start(&[]);
        apply(&broker, &shop(&declared), &[]);
        let before = setup(&broker);
        let refusal = exits_with(1, &broker, &shop(&reference), &["apply"]);
        contains_all(&refusal, &["[settings-removed]", OWN_OWNER, "`mode = \"queue\"`"]);
        assert_eq!(setup(&broker), before);
    }

    let broker = Broker::start(&[]);
    apply(&broker, &shop(&untyped("orders", NIGHTLY)), &[]);
    apply(&broker, &shop(&untyped("orders", "mode = 'queue'")), &[]);
    assert!(schedules(&broker).is_empty());
}

#[test]
fn a_consumers_turn_is_no_rollback_of_the_file_that_declares_the_queue() {
    let broker = Broker::start(&[]);
    let consumer = shop(&untyped("orders", BILLING));
    apply(&broker, &consumer, &[]);
    apply(&broker, &shop(&(typed("orders") + "max_deliveries = 3\n")), &[]);
    contains_all(&exits_with(1, &broker, &consumer, &["apply"]), &["[settings-removed]"]);
}

#[test]
fn the_refusal_of_a_renamed_group_advises_no_deletion() {
    for mode in ["stream", "queue"] {
        let broker = Broker::start(&[]);
        let file = |group: &str| {
            let groups = format!("group = [{{ name = 'audit' }}, {{ name = '{group}' }}]");
            shop(&untyped("orders", &format!("mode = '{mode}'\n{groups}")))
        };
        apply(&broker, &file("billing"), &[]);
        run_ok(&broker, &words("publish orders hello"));
        run_ok(&broker, &words("consume orders -g billing -n 1"));

        let refusal = exits_with(1, &broker, &file("invoices"), &["apply"]);
        contains_all(&refusal, &["would handle its events again", "otherwise keep its name"]);
        let mut advice = refusal.lines().filter(|line| line.contains("instead:"));
        assert!(advice.all(|line| !line.contains("group delete")), "{refusal}");
    }
}

mod compat {
    use std::process::Command;

    use super::*;
    use crate::support::child::Finish;
    use crate::support::report::skipped;

    #[test]
    fn the_other_file_of_an_owner_from_the_last_release_stays_foreign() {
        let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
            skipped("QWERQ_OLDER_BINARY is not set; run `cargo xtask test gen --only compat`");
            return;
        };
        let broker = Broker::start(&[]);
        let dead = untyped("dead", "max_messages = 1000");
        let file = |table: String, schedule: &str| {
            shop(&[OWNER, &table, "dead_letter_queue = 'dead'\n", schedule, &dead].concat())
        };
        for project in
            [file(typed("mail"), NIGHTLY), file(queue("pay", "shop.v1.Customer"), NIGHTLY)]
        {
            let mut apply = Command::new(&older);
            apply.arg("apply").current_dir(project.folder.path());
            broker.configure_client(&mut apply);
            let output = apply.finish();
            assert!(output.status.success(), "{output:?}");
        }

        for schedule in ["", &NIGHTLY.replace("nightly", "daily"), ""] {
            let said = apply(&broker, &file(typed("mail"), schedule), &[]);
            assert!(!said.contains("pay"), "{said}");
        }
        assert_eq!(schedules(&broker), ["nightly of pay"]);
    }
}

#[test]
fn a_rollback_deletes_the_schedule_of_an_added_queue_but_not_of_a_swapped_one() {
    let broker = Broker::start(&[]);
    let common = queue("customers", "shop.v1.Customer");
    let first = shop(&(common.clone() + &typed("mails")));
    apply(&broker, &first, &[]);
    apply(&broker, &shop(&(common.clone() + &typed("mails") + &typed("payouts") + NIGHTLY)), &[]);
    apply(&broker, &first, &[]);
    assert!(schedules(&broker).is_empty());

    apply(&broker, &shop(&(common + &typed("payouts") + NIGHTLY)), &[]);
    contains_all(&exits_with(1, &broker, &first, &["apply"]), &["schedule: nightly of payouts"]);
    apply(&broker, &first, &["--force", "payouts"]);
    assert!(schedules(&broker).is_empty());
}

#[test]
fn serve_apply_does_not_run_the_schedule_of_a_renamed_queue_twice() {
    for other in [String::new(), queue("customers", "shop.v1.Customer")] {
        let start = shop(&(other + &typed("orders") + NIGHTLY));
        let path = start.path("qwerq.toml").display().to_string();
        let mut broker = Broker::start(&["--apply", &path]);
        start.edit("qwerq.toml", "'orders'", "'sales'");
        start.edit("qwerq.toml", "'nightly'", "'daily'");
        for _ in 0..2 {
            broker.kill();
            broker.restart();
            assert_eq!(schedules(&broker), ["nightly of orders"]);
        }
        run_ok(&broker, &words("schedule delete nightly -q orders"));
        apply(&broker, &start, &[]);
        assert_eq!(schedules(&broker), ["daily of sales"]);
    }
}

#[test]
fn a_first_owner_or_contract_keeps_the_record_of_a_queue() {
    let daily = NIGHTLY.replace("nightly", "daily");
    for (before, top) in [(typed("orders"), OWNER), (untyped("orders", ""), "")] {
        let broker = Broker::start(&[]);
        apply(&broker, &shop(&(before + NIGHTLY)), &[]);
        apply(&broker, &shop(&[top, &typed("orders"), &daily].concat()), &[]);
        assert_eq!(schedules(&broker), ["daily of orders"]);
    }
}

#[test]
fn a_queue_that_returns_without_its_option_loses_it() {
    let broker = Broker::start(&[]);
    let file = |table: &str| shop(&(queue("customers", "shop.v1.Customer") + table));
    apply(&broker, &file(&(typed("orders") + "max_deliveries = 3\n")), &[]);
    apply(&broker, &file(""), &[]);
    contains_all(&apply(&broker, &file(&typed("orders")), &[]), &["-   max_deliveries = 3"]);
}

#[test]
fn the_name_of_the_file_of_serve_apply_does_not_stop_a_removal() {
    let project = shop(&typed("mail"));
    project.write("mounted.toml", &(typed("mail") + NIGHTLY));
    let path = project.path("mounted.toml").display().to_string();
    let broker = Broker::start(&["--apply", &path]);
    assert_eq!(schedules(&broker), ["nightly of mail"]);

    apply(&broker, &project, &[]);
    assert!(schedules(&broker).is_empty());
}

#[test]
fn a_renamed_file_needs_no_force_and_then_removes_its_settings() {
    let broker = Broker::start(&[]);
    let project = shop(&(typed("mail") + NIGHTLY));
    apply(&broker, &project, &[]);
    for keys in [NIGHTLY, ""] {
        project.write("queues.toml", &(typed("mail") + keys));
        exits_with(0, &broker, &project, &words("apply --config queues.toml"));
    }
    assert!(schedules(&broker).is_empty());
}
