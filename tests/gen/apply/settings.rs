//! The verdict on a change of settings agrees with what happens when it is forced through.
//! `tests/clients/slow/deployments.rs` has the same table for contracts.

use super::{apply, command, exits_with, setup, shop};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{json_lines, run_ok, words};
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::raw::Raw;

const BREAKS: bool = true;
const PASSES: bool = false;

/// The number of published orders. Their totals count up from 1.
const ORDERS: u64 = 10;

/// Each row has the keys of `orders` before and after the change, the number of orders that group
/// `billing` has handled, and the expected verdict. See [`repository`] for the capital words.
const CHANGES: &[(&str, &str, u64, bool)] = &[
    ("STREAM max_age = '1d'", "STREAM max_age = '1ms'", 0, BREAKS),
    ("STREAM max_age = '1d'", "STREAM max_age = '1ms'", ORDERS, BREAKS),
    ("STREAM max_age = '180d'", "STREAM max_age = '90d'", 0, PASSES),
    ("STREAM max_age = '1d'", "STREAM", 4, PASSES),
    ("STREAM", "STREAM max_messages = 3", ORDERS, BREAKS),
    ("STREAM", "STREAM max_messages = 100", ORDERS, PASSES),
    ("STREAM", "STREAM max_messages = 11", 0, PASSES),
    ("on_full = 'drop-oldest'", "on_full = 'drop-oldest'\nmax_messages = 3", 0, BREAKS),
    ("on_full = 'drop-oldest'", "on_full = 'drop-oldest'\nmax_messages = 3", 8, PASSES),
    ("max_messages = 100", "max_messages = 3", 8, PASSES),
    ("", "max_messages = 3\non_full = 'drop-oldest'", 0, BREAKS),
    ("", "WHERE total_cents > 100", 0, BREAKS),
    ("STREAM WHERE total_cents > 0", "STREAM WHERE total_cents < 0", 4, BREAKS),
    ("", "WHERE total_cents > 4", 4, PASSES),
    ("WHERE total_cents > 0", "", 0, PASSES),
    ("", "group_expiry = '1ms'", 0, BREAKS),
    ("", "group_expiry = '7d'", 0, PASSES),
    ("STREAM", "STREAM NEW_GROUP", ORDERS, BREAKS),
    ("", "NEW_QUEUE", 4, BREAKS),
    ("", "NEW_QUEUE", ORDERS, PASSES),
    ("keep_finished = '1d'", "", 4, BREAKS),
    ("keep_finished = '1d'", "keep_finished = '1h'", 4, PASSES),
];

/// Returns a repository with its queue and group. `STREAM` sets the mode, `NEW_QUEUE` and
/// `NEW_GROUP` rename, and the text after `WHERE` is the group's filter.
fn repository(keys: &str) -> (Project, &'static str, &'static str) {
    let queue = if keys.contains("NEW_QUEUE") { "sales" } else { "orders" };
    let group = if keys.contains("NEW_GROUP") { "invoices" } else { "billing" };
    let (keys, filter) = match keys.split_once("WHERE ") {
        Some((keys, filter)) => (keys, format!("where = '{filter}'")),
        None => (keys, String::new()),
    };
    let keys = keys.replace("STREAM", "mode = 'stream'\n");
    let keys = keys.replace("NEW_QUEUE", "").replace("NEW_GROUP", "");
    let table = super::queue(queue, "shop.v1.Order");
    (shop(&format!("{table}{keys}\n[[queue.group]]\nname = '{group}'\n{filter}\n")), queue, group)
}

/// Returns the backlog of a group, and the messages and records that its queue stores.
fn holdings(broker: &Broker, queue: &str, group: &str) -> [u64; 3] {
    let mut raw = Raw::hello(broker.address);
    let info = raw.info(queue);
    let backlog = info.groups.iter().find(|it| it.name == group).map_or(0, |it| it.lag);
    [backlog, raw.stored(queue).len() as u64, info.records.map_or(0, |it| it.count)]
}

fn handle(broker: &Broker, queue: &str, group: &str, count: u64) -> Vec<serde_json::Value> {
    if count == 0 {
        return Vec::new();
    }
    json_lines(broker, &words(&format!("consume {queue} -g {group} -n {count} --json")))
}

#[test]
fn apply_refuses_a_setting_exactly_if_the_forced_change_does_harm() {
    assert_eq!(2 * CHANGES.iter().filter(|(.., breaks)| *breaks).count(), CHANGES.len());
    for &(before, after, handled, breaks) in CHANGES {
        println!("{before:?} > {after:?}, after {handled} orders");
        let broker = Broker::start(&[]);
        apply(&broker, &repository(before).0, &[]);
        for total in 1..=ORDERS {
            let order = format!(r#"{{"id": "o", "total_cents": {total}}}"#);
            run_ok(&broker, &["publish", "orders", &order]);
        }
        handle(&broker, "orders", "billing", handled);
        let held = holdings(&broker, "orders", "billing");
        let settings = setup(&broker);

        let (changed, queue, group) = repository(after);
        exits_with(i32::from(breaks), &broker, &changed, &["apply", "--check"]);
        exits_with(i32::from(breaks), &broker, &changed, &["apply"]);
        if breaks {
            assert_eq!((setup(&broker), holdings(&broker, "orders", "billing")), (settings, held));
            exits_with(0, &broker, &changed, &words("apply --check --force *"));
            let forced = command(&broker, &changed, &words("apply --force orders")).finish();
            assert!(forced.status.success(), "{forced:?}");
            until("the change does its harm", || holdings(&broker, queue, group) != held);
        } else {
            assert_eq!(holdings(&broker, queue, group), held);
            let rest = handle(&broker, queue, group, ORDERS - handled);
            assert_eq!(rest.len() as u64, ORDERS - handled);
        }
    }
}

#[test]
fn a_filter_is_refused_if_it_takes_a_delayed_message_that_the_old_one_matches() {
    let broker = Broker::start(&[]);
    apply(&broker, &repository("WHERE total_cents > 1").0, &[]);
    for order in [r#"{"id": "a", "total_cents": 1}"#, r#"{"id": "b", "total_cents": 5}"#] {
        run_ok(&broker, &["publish", "orders", order, "--delay", "1d"]);
    }

    let said = exits_with(1, &broker, &repository("WHERE total_cents > 50").0, &["apply"]);
    assert!(said.contains("takes 1 waiting message from group billing"), "{said}");
    apply(&broker, &repository("WHERE total_cents > 4").0, &[]);
}
