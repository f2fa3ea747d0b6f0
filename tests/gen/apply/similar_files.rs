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
        run_ok(&broker, &words("schedule delete nightly -q orders"));
        apply(&broker, &start, &[]);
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
fn the_second_repository_of_a_team_needs_no_force() {
    let refunds = BILLING.replace("billing", "refunds");
    let other_body = NIGHTLY.replace("'a'", "'b'");
    let other_times = NIGHTLY.replace("1d", "2d");
    let pairs = [
        [typed("payouts") + NIGHTLY, queue("cleanup", "shop.v1.Customer") + NIGHTLY],
        [typed("payouts") + BILLING + NIGHTLY, typed("cleanup") + &refunds + &other_body],
        [untyped("payouts", "max_deliveries = 4") + NIGHTLY, untyped("cleanup", "") + &other_times],
    ];
    for pair in pairs {
        let broker = Broker::start(&[]);
        for table in pair.iter().cycle().take(4) {
            apply(&broker, &shop(&[OWNER, table].concat()), &[]);
        }
        assert_eq!(schedules(&broker), ["nightly of cleanup", "nightly of payouts"]);
    }
}

#[test]
fn force_neither_deletes_nor_doubles_the_schedule_of_a_similar_file() {
    for top in ["", OWNER] {
        let broker = Broker::start(&[]);
        let file = |top: &str, name: &str| shop(&[top, &typed(name), NIGHTLY].concat());
        apply(&broker, &file(top, "eu"), &[]);
        for line in ["apply", "apply --force eu", "apply --force * --prune"] {
            let refusal = exits_with(1, &broker, &file(top, "us"), &words(line));
            contains_all(&refusal, &["its own `owner`", "schedule delete nightly -q eu"]);
            assert!(!refusal.contains("--force"), "{refusal}");
        }

        apply(&broker, &file("owner = 'us'\n", "us"), &[]);
        assert_eq!(schedules(&broker), ["nightly of eu", "nightly of us"]);
    }
}

#[test]
fn a_similar_file_that_was_forced_once_leaves_the_first_one_alone() {
    let broker = Broker::start(&[]);
    let file = |name: &str, keys: &str| shop(&[OWNER, &typed(name), keys].concat());
    apply(&broker, &file("eu", ""), &[]);
    run_ok(&broker, &["publish", "eu", r#"{"id": "a"}"#]);
    contains_all(&exits_with(1, &broker, &file("us", ""), &["apply"]), &["1 waiting in eu"]);
    apply(&broker, &file("us", ""), &["--force", "eu"]);

    let daily = NIGHTLY.replace("nightly", "daily");
    for (name, schedule) in [("eu", NIGHTLY), ("us", &daily), ("eu", NIGHTLY)] {
        apply(&broker, &file(name, schedule), &[]);
    }
    assert_eq!(schedules(&broker), ["daily of us", "nightly of eu"]);
}

#[test]
fn the_rollback_of_a_renamed_queue_does_not_run_its_schedule_twice() {
    for has_second_queue in [false, true] {
        let broker = Broker::start(&[]);
        let file = |name: &str| {
            let second = has_second_queue.then(|| typed(&format!("{name}-log")));
            let first = untyped(name, "rate = '5/s'") + NIGHTLY;
            shop(&[OWNER, &first, &second.unwrap_or_default()].concat())
        };
        apply(&broker, &file("pay"), &[]);

        for (from, to) in [("pay", "payouts"), ("payouts", "pay")] {
            let remedy = format!("schedule delete nightly -q {from}");
            let refusal = exits_with(1, &broker, &file(to), &["apply"]);
            contains_all(&refusal, &["[similar-file]", &remedy]);
            assert_eq!(schedules(&broker), [format!("nightly of {from}")]);

            run_ok(&broker, &words(&remedy));
            apply(&broker, &file(to), &[]);
            assert_eq!(schedules(&broker), [format!("nightly of {to}")]);
        }
    }
}

#[test]
fn a_queue_that_is_renamed_and_edited_does_not_run_its_schedule_twice() {
    let pairs = [
        [untyped("pay", "rate = '5/s'"), untyped("payouts", "rate = '6/s'")],
        [typed("pay"), typed("payouts") + BILLING],
    ];
    for pair in pairs {
        let broker = Broker::start(&[]);
        let [before, after] = pair.map(|table| shop(&[OWNER, &table, NIGHTLY].concat()));
        apply(&broker, &before, &[]);
        contains_all(&exits_with(1, &broker, &after, &["apply"]), &["[similar-file]"]);
        assert_eq!(schedules(&broker), ["nightly of pay"]);
    }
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
fn a_file_of_another_name_needs_force_to_remove_a_setting() {
    let timeout = "visibility_timeout = '1m'\n";
    let limited_group = format!("{BILLING}rate = '5/s'\n");
    let cases = [
        ("rate = '5/s'\n", ""),
        (NIGHTLY, ""),
        (&format!("{NIGHTLY}priority = 9\n"), NIGHTLY),
        (&limited_group, BILLING),
    ];
    for ((base, production), top) in cases.into_iter().zip(["", OWNER].into_iter().cycle()) {
        let broker = Broker::start(&[]);
        let project = shop(&[top, &typed("mail"), timeout, base].concat());
        let longer = timeout.replace("1m", "5m");
        project.write("prod.toml", &[top, &typed("mail"), &longer, production].concat());
        apply(&broker, &project, &[]);

        let before = setup(&broker);
        let refusal = exits_with(1, &broker, &project, &words("apply --config prod.toml"));
        contains_all(&refusal, &["that qwerq.toml has declared [other-file]"]);
        assert_eq!(setup(&broker), before);

        exits_with(0, &broker, &project, &words("apply --config prod.toml --force mail"));
        let fresh = Broker::start(&[]);
        exits_with(0, &fresh, &project, &words("apply --config prod.toml"));
        assert_eq!(setup(&broker), setup(&fresh));
    }
}

#[test]
fn a_base_file_is_no_rollback_of_its_extension() {
    let service = "[[queue]]\nservice = 'shop.v1.Desk'\n";
    for extension in [NIGHTLY, &(typed("payouts") + NIGHTLY), service] {
        let broker = Broker::start(&[]);
        let project = shop(&typed("mail"));
        let desk = "service Desk { rpc Get(Customer) returns (Customer); }";
        project.write("order.proto", &(project.read("order.proto") + desk));
        project.write("prod.toml", &(typed("mail") + extension));
        apply(&broker, &project, &[]);
        exits_with(0, &broker, &project, &words("apply --config prod.toml"));

        let before = setup(&broker);
        contains_all(&exits_with(1, &broker, &project, &["apply"]), &["not safe to deploy"]);
        assert_eq!(setup(&broker), before);
    }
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
