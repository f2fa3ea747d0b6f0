//! A guess about which file is being applied may refuse or warn, but removes nothing.

use super::{apply, exits_with, queue, setup, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};

const OWNER: &str = "owner = 'shop'\n";
const BILLING: &str = "[[queue.group]]\nname = 'billing'\n";
const NIGHTLY: &str = "[[queue.schedule]]\nname = 'nightly'\nevery = '1d'\nbody = { id = 'a' }\n";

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
fn two_files_that_take_turns_are_no_rollbacks() {
    let dead = untyped("dead", "max_messages = 1000");
    let linked = |name| untyped(name, "dead_letter_queue = 'dead'");
    let pairs = [
        [linked("mails") + &dead, linked("payouts") + NIGHTLY + &dead],
        [dead.clone(), linked("payouts") + NIGHTLY + &dead],
        [OWNER.to_owned() + &typed("mails"), OWNER.to_owned() + &typed("payouts") + NIGHTLY],
    ];
    for pair in pairs {
        let broker = Broker::start(&[]);
        for file in pair.iter().cycle().take(5) {
            apply(&broker, &shop(file), &[]);
        }
        assert_eq!(schedules(&broker), ["nightly of payouts"]);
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
fn a_second_file_without_an_owner_needs_force_to_delete_the_schedule_of_the_first() {
    let broker = Broker::start(&[]);
    apply(&broker, &shop(&(typed("orders") + "max_deliveries = 3\n" + NIGHTLY)), &[]);
    for (top, keys) in [(OWNER, ""), ("", BILLING), ("", "max_in_flight = 3\n")] {
        let consumer = shop(&[top, &typed("orders"), keys].concat());
        contains_all(&exits_with(1, &broker, &consumer, &["apply"]), &["[schedule-removed]"]);
    }
    apply(&broker, &shop(&(typed("orders") + BILLING)), &["--force", "orders"]);
    assert!(schedules(&broker).is_empty());
}

#[test]
fn serve_apply_does_not_run_the_schedule_of_a_renamed_queue_twice() {
    for other in [String::new(), queue("customers", "shop.v1.Customer")] {
        let start = shop(&(other + &typed("orders") + NIGHTLY));
        let path = start.path("qwerq.toml").display().to_string();
        let mut broker = Broker::start(&["--apply", &path]);
        start.edit("qwerq.toml", "'orders'", "'sales'");
        for _ in 0..2 {
            broker.kill();
            broker.restart();
            assert_eq!(schedules(&broker), ["nightly of orders"]);
        }
        apply(&broker, &start, &["--force", "orders"]);
        assert_eq!(schedules(&broker), ["nightly of sales"]);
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
fn an_owner_cannot_rename_its_only_queue_together_with_an_option_or_its_type() {
    let edits = [
        [untyped("orders", "max_deliveries = 4"), untyped("sales", "max_deliveries = 5")],
        [typed("orders"), queue("sales", "shop.v1.Customer")],
    ];
    for edit in edits {
        let broker = Broker::start(&[]);
        let [before, after] = edit.map(|table| shop(&[OWNER, &table, NIGHTLY].concat()));
        apply(&broker, &before, &[]);
        contains_all(&exits_with(1, &broker, &after, &["apply"]), &["[queue-removed]"]);
    }
}

#[test]
fn a_table_that_has_lost_its_last_setting_gets_a_remedy_that_works() {
    let broker = Broker::start(&[]);
    let file = |keys: &str| shop(&[OWNER, &untyped("orders", keys), BILLING].concat());
    apply(&broker, &file(NIGHTLY), &[]);
    contains_all(&apply(&broker, &file(""), &[]), &["add `mode = \"queue\"`"]);
    assert_eq!(schedules(&broker), ["nightly of orders"]);
    apply(&broker, &file("mode = 'queue'"), &[]);
    assert!(schedules(&broker).is_empty());
}

#[test]
fn a_consumer_without_an_owner_is_warned_of_a_renamed_group() {
    let broker = Broker::start(&[]);
    apply(&broker, &shop(&untyped("orders", "mode = 'stream'")), &[]);
    apply(&broker, &shop(&untyped("orders", BILLING)), &[]);
    run_ok(&broker, &words("publish orders hello"));
    run_ok(&broker, &words("consume orders -g billing -n 1"));

    let renamed = shop(&untyped("orders", &BILLING.replace("billing", "invoices")));
    contains_all(&apply(&broker, &renamed, &[]), &["a new name for billing", "1 event again"]);
}
