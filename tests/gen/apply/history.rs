//! What `apply` does with the record of its earlier runs: removals, rollbacks, and several files.

use qwerq_proto::wire::control::Change;
use qwerq_proto::{Opcode, wire};

use super::{apply, exits_with, queue, setup, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, stdout, words};
use crate::support::project::Project;
use crate::support::raw::Raw;

const ADMIN: &str = "the admin token";
const BILLING: &str = "[[queue.group]]\nname = 'billing'\n";
const NIGHTLY: &str = "[[queue.schedule]]\nname = 'nightly'\nevery = '1d'\nbody = { id = 'a' }\n";

fn orders(keys: &str) -> Project {
    shop(&(queue("orders", "shop.v1.Order") + keys))
}

fn with_note(project: Project) -> Project {
    project.edit("order.proto", "tags = 4;", "tags = 4; string note = 5;");
    project
}

fn publish(broker: &Broker, queue: &str) {
    run_ok(broker, &["publish", queue, r#"{"id": "a"}"#]);
}

fn has_schedule(broker: &Broker, name: &str) -> bool {
    setup(broker).contains_key(&format!("schedule {name}"))
}

#[test]
fn what_leaves_the_file_leaves_the_broker_also_after_restarts() {
    let full = format!(
        "max_deliveries = 7\nretry_backoff = '1s..9s'\ncompatibility = 'none'\n\
         sqs_tags = {{ team = 'shop' }}\n{BILLING}where = 'total_cents > 1'\nrate = '5/s'\n\
         {NIGHTLY}priority = 9\nttl = '1h'\n{}",
        NIGHTLY.replace("nightly", "weekly")
    );
    let bare = orders(&[BILLING, NIGHTLY].concat());
    let fresh = Broker::start(&[]);
    apply(&fresh, &bare, &[]);

    // After a kill the record is in the journal, and after a stop in the store.
    for is_killed in [true, false] {
        let mut broker = Broker::start(&[]);
        apply(&broker, &orders(&full), &[]);
        if is_killed {
            broker.kill();
        } else {
            broker.terminate();
        }
        broker.restart();

        let said = apply(&broker, &bare, &[]);
        contains_all(&said, &["- schedule weekly", "-   where = ", "-   sqs_tags.team"]);
        assert_eq!(setup(&broker), setup(&fresh));
        contains_all(&apply(&broker, &bare, &[]), &["the broker matches"]);
    }
}

#[test]
fn a_restored_backup_has_the_record() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders(NIGHTLY), &[]);
    let folder = Project::empty();
    let [backup, data] = ["backup", "data"].map(|it| folder.path(it).display().to_string());
    run_ok(&broker, &["backup", "--to", &backup]);
    folder.run_in("", 0, &["restore", "--from", &backup, "--data-dir", &data]);
    folder.run_in("", 0, &["doctor", "--repair", "--data-dir", &data]);

    let restored = Broker::start_via(Vec::new(), data.into());
    contains_all(&apply(&restored, &orders(""), &[]), &["- schedule nightly"]);
}

#[test]
fn a_value_that_was_changed_by_hand_stays_until_it_is_pruned() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders(&format!("max_deliveries = 7\n{BILLING}rate = '5/s'\n")), &[]);
    run_ok(&broker, &words("queue update orders --max-deliveries 50"));
    run_ok(&broker, &words("group update billing -q orders --rate 9/s"));

    let bare = orders(BILLING);
    contains_all(&apply(&broker, &bare, &[]), &["? max_deliveries = 50", "? rate = \"9/s\""]);
    contains_all(&apply(&broker, &bare, &["--prune"]), &["-   max_deliveries = 50", "-   rate"]);
}

#[test]
fn prune_does_not_lower_a_limit_of_a_stream_that_has_events() {
    for (limit, stays) in [("0", true), ("5GiB", true), ("5MiB", false)] {
        let broker = Broker::start(&[]);
        let stream = orders("mode = 'stream'\n");
        apply(&broker, &stream, &[]);
        publish(&broker, "orders");
        run_ok(&broker, &["queue", "update", "orders", "--max-bytes", limit]);

        let before = setup(&broker);
        let said = apply(&broker, &stream, &["--prune"]);
        assert_eq!(setup(&broker) == before, stays, "{said}");
    }
}

#[test]
fn the_first_run_on_a_broker_without_records_removes_nothing() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create payouts --max-deliveries 7"));
    run_ok(&broker, &words("schedule create old -q payouts --every 1d --body x"));
    let project = Project::new("[[queue]]\nname = 'payouts'\nmax_deliveries = 7\n");
    contains_all(&apply(&broker, &project, &[]), &["? schedule old", "nothing to change"]);

    // That run has recorded the option, although it has not set it.
    project.edit("qwerq.toml", "max_deliveries = 7", "mode = 'queue'");
    contains_all(&apply(&broker, &project, &[]), &["? schedule old", "-   max_deliveries = 7"]);
}

#[test]
fn a_renamed_queue_needs_force_for_a_schedule_or_a_backlog() {
    let file = |name: &str| {
        shop(
            &[&queue("customers", "shop.v1.Customer"), &queue(name, "shop.v1.Order"), NIGHTLY]
                .concat(),
        )
    };
    let broker = Broker::start(&[]);
    apply(&broker, &file("orders"), &[]);
    contains_all(&exits_with(1, &broker, &file("sales"), &["apply"]), &["nightly of orders"]);
    apply(&broker, &file("sales"), &["--force", "orders"]);
    assert!(
        has_schedule(&broker, "nightly of sales") && !has_schedule(&broker, "nightly of orders")
    );

    publish(&broker, "sales");
    let renamed = file("deals");
    let said = exits_with(1, &broker, &renamed, &["apply"]);
    contains_all(&said, &["[queue-removed]", "1 waiting in sales", "--force sales"]);
    apply(&broker, &renamed, &["--force", "sales"]);
    contains_all(
        &apply(&broker, &renamed, &[]),
        &["? queue sales is not in qwerq.toml, and stays with 1 waiting message"],
    );
}

#[test]
fn a_consumer_cannot_rename_its_group_on_another_teams_queue_unnoticed() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("mode = 'stream'\n"), &[]);
    let consumer =
        Project::new(&format!("owner = 'billing'\n[[queue]]\nname = 'orders'\n{BILLING}"));
    apply(&broker, &consumer, &[]);
    publish(&broker, "orders");

    consumer.edit("qwerq.toml", "name = 'billing'", "name = 'invoices'");
    contains_all(&exits_with(1, &broker, &consumer, &["apply"]), &["group billing was removed"]);
    run_ok(&broker, &words("group delete billing -q orders --yes"));
    apply(&broker, &consumer, &[]);
}

#[test]
fn an_ordinary_week_needs_no_force() {
    let broker = Broker::start(&[]);
    let deploy = |keys: &str, fields: &str, rpcs: &str| {
        let project = orders(&format!("{keys}[[queue]]\nservice = 'shop.v1.Desk'\n"));
        let rpcs: String =
            rpcs.split(' ').map(|it| format!("rpc {it}(Customer) returns (Customer);")).collect();
        project.edit("order.proto", "tags = 4;", &format!("tags = 4; {fields}"));
        project.write(
            "order.proto",
            &format!("{}service Desk {{ {rpcs} }}", project.read("order.proto")),
        );
        exits_with(0, &broker, &project, &["apply", "--check"]);
        apply(&broker, &project, &[]);
        publish(&broker, "orders");
    };
    let call = |client: &mut Raw, queue: &str| {
        let call = wire::Call { queue: queue.to_owned(), ..wire::Call::default() };
        client.send(Opcode::Call, Some(1), &call);
        client.expect_error("no-responders");
    };
    let note = "string note = 5;";
    let limited = format!("max_messages = 100\n{BILLING}");
    let raised = format!("max_messages = 1000\n{BILLING}");
    let audited = format!("{raised}[[queue.group]]\nname = 'audit'\nwhere = 'gift'\n{NIGHTLY}");

    deploy(&format!("{limited}[[queue]]\nname = 'spare'\nmode = 'queue'\n"), "", "Get Unused");
    let mut billing = Raw::hello(broker.address);
    billing.consume("orders", "billing", 1);
    let mut web = Raw::hello(broker.address);
    call(&mut web, "desk.get");

    deploy(&limited, note, "Get");
    deploy(&raised, note, "Get");
    deploy(&audited, &format!("{note} bool gift = 6;"), "Get Find");
    call(&mut web, "desk.find");
    let mut audit = Raw::hello(broker.address);
    audit.consume("orders", "audit", 1);

    deploy(&raised, note, "Get");
}

#[test]
fn a_rollback_pauses_an_added_group_whose_filter_reads_an_added_field() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders(BILLING), &[]);
    let gifts = format!("{BILLING}[[queue.group]]\nname = 'gifts'\nwhere = 'note != \"\"'\n");
    apply(&broker, &with_note(orders(&gifts)), &[]);
    contains_all(&apply(&broker, &orders(BILLING), &[]), &["-   where = ", "group resume gifts"]);
    publish(&broker, "orders");
    let gifts = json_lines(&broker, &words("group info gifts -q orders --json")).remove(0);
    assert!(gifts["paused"] == true && gifts["lag"] == 1, "{gifts}");
}

#[test]
fn only_the_previous_file_is_a_rollback() {
    let broker = Broker::start(&[]);
    let first = orders(BILLING);
    let second = with_note(orders(&[BILLING, NIGHTLY].concat()));
    apply(&broker, &first, &[]);
    apply(&broker, &second, &[]);
    let mut billing = Raw::hello(broker.address);
    billing.consume("orders", "billing", 1);

    // Neither a repeated run nor a changed rollback counts.
    apply(&broker, &second, &[]);
    exits_with(1, &broker, &orders(&format!("max_deliveries = 3\n{BILLING}")), &["apply"]);
    let said = apply(&broker, &first, &[]);
    contains_all(&said, &["warning: shop.v1.Order.note", "- schedule nightly"]);

    apply(&broker, &second, &[]);
    apply(&broker, &with_note(orders(BILLING)), &[]);
    contains_all(&exits_with(1, &broker, &first, &["apply"]), &["break: shop.v1.Order.note"]);
}

#[test]
fn a_rollback_fails_if_it_deletes_messages_or_undoes_a_forced_break() {
    let broker = Broker::start(&[]);
    let small = orders("on_full = 'drop-oldest'\nmax_messages = 1\n");
    apply(&broker, &small, &[]);
    apply(&broker, &orders("on_full = 'drop-oldest'\n"), &[]);
    publish(&broker, "orders");
    publish(&broker, "orders");
    contains_all(&exits_with(1, &broker, &small, &["apply"]), &["[limit-deletes]"]);

    apply(&broker, &orders(BILLING), &[]);
    apply(&broker, &orders(&BILLING.replace("billing", "invoices")), &["--force", "orders"]);
    contains_all(&exits_with(1, &broker, &orders(BILLING), &["apply"]), &["group invoices"]);
}

#[test]
fn a_rollback_may_break_the_rule_unless_its_version_was_forced() {
    let broker = Broker::start(&[]);
    let retyped = |keys: &str| {
        let project = orders(keys);
        project.edit("order.proto", "int64 total_cents", "string total_cents");
        project
    };
    let first = orders("");
    apply(&broker, &first, &[]);
    apply(&broker, &retyped("compatibility = 'none'\n"), &[]);
    exits_with(0, &broker, &first, &["apply", "--check"]);
    contains_all(&apply(&broker, &first, &[]), &["warning: shop.v1.Order.total_cents"]);

    apply(&broker, &retyped(""), &["--force", "orders"]);
    exits_with(1, &broker, &first, &["apply"]);
    apply(&broker, &first, &["--force", "orders"]);

    // A version that was registered by hand is not part of the last deployment.
    apply(&broker, &with_note(orders("")), &[]);
    let register = words("contract register orders -p order.proto -m shop.v1.Order --force");
    exits_with(0, &broker, &retyped(""), &register);
    exits_with(1, &broker, &first, &["apply"]);
}

#[test]
fn serve_apply_removes_only_what_it_has_declared_and_skips_a_rollback() {
    let schedules = |names: &[&str]| -> String {
        names.iter().map(|name| NIGHTLY.replace("nightly", name)).collect()
    };
    let start = orders(&schedules(&["old"]));
    let path = start.path("qwerq.toml").display().to_string();
    let mut broker = Broker::start(&["--apply", &path]);
    let restart = |broker: &mut Broker, keys: &str| {
        start.write("qwerq.toml", &(queue("orders", "shop.v1.Order") + keys));
        broker.kill();
        broker.restart();
        ["old", "new", "deployed"].map(|it| has_schedule(broker, &format!("{it} of orders")))
    };

    apply(&broker, &orders(&schedules(&["old", "deployed"])), &[]);
    assert_eq!(restart(&mut broker, &schedules(&["old"])), [true, false, true]);
    assert_eq!(restart(&mut broker, &schedules(&["new"])), [false, true, true]);

    apply(&broker, &orders(""), &[]);
    assert_eq!(restart(&mut broker, &schedules(&["new"])), [false, false, false]);
    contains_all(&stdout(&broker.run(&["status", "--json"])), &["undo the last `apply`"]);
}

#[test]
fn serve_apply_does_not_bring_back_what_apply_has_removed() {
    let start = orders(&format!("max_deliveries = 3\n{BILLING}where = 'id != \"\"'\n{NIGHTLY}"));
    let path = start.path("qwerq.toml").display().to_string();
    let mut broker = Broker::start(&["--apply", &path]);
    let daily = NIGHTLY.replace("nightly", "daily");
    for attempts in [8, 9] {
        apply(&broker, &orders(&format!("max_deliveries = {attempts}\n{BILLING}{daily}")), &[]);
    }

    let deployed = setup(&broker);
    for _ in 0..2 {
        broker.kill();
        broker.restart();
        assert_eq!(setup(&broker), deployed);
        contains_all(&stdout(&broker.run(&["status", "--json"])), &["schedule nightly"]);
    }
}

#[test]
fn serve_apply_does_not_restore_a_schedule_that_apply_has_changed() {
    for (from, to) in [("'1d'", "'Nd'"), ("'a'", "'aN'")] {
        let start = orders(NIGHTLY);
        let path = start.path("qwerq.toml").display().to_string();
        let mut broker = Broker::start(&["--apply", &path]);
        for number in ["2", "3"] {
            apply(&broker, &orders(&NIGHTLY.replace(from, &to.replace('N', number))), &[]);
        }

        let deployed = setup(&broker);
        broker.kill();
        broker.restart();
        assert_eq!(setup(&broker), deployed);
        contains_all(&stdout(&broker.run(&["status", "--json"])), &["schedule nightly"]);
    }
}

#[test]
fn a_paused_schedule_or_its_queue_is_not_renamed_without_force() {
    for (from, to) in [("'nightly'", "'daily'"), ("'orders'", "'sales'")] {
        let start = orders(&(NIGHTLY.to_owned() + &queue("customers", "shop.v1.Customer")));
        let path = start.path("qwerq.toml").display().to_string();
        let mut broker = Broker::start(&["--apply", &path]);
        run_ok(&broker, &words("schedule pause nightly -q orders"));
        let paused = |broker: &Broker| -> Vec<_> {
            let listed = json_lines(broker, &words("schedule list --json"));
            listed.iter().map(|schedule| schedule["paused"].clone()).collect()
        };

        start.edit("qwerq.toml", from, to);
        let refusal = exits_with(1, &broker, &start, &["apply"]);
        contains_all(&refusal, &["[pause-lost]", "schedule delete nightly -q orders"]);
        for _ in 0..2 {
            broker.kill();
            broker.restart();
            assert_eq!(paused(&broker), [true]);
        }

        apply(&broker, &start, &["--force", "orders"]);
        assert_eq!(paused(&broker), [false]);
    }
}

#[test]
fn a_paused_schedule_stops_only_a_new_schedule_with_its_times() {
    let schedule = |name: &str, hour: u8| {
        let timing = format!("cron = '0  {hour} * * *'");
        NIGHTLY.replace("nightly", name).replace("every = '1d'", &timing)
    };
    let broker = Broker::start(&[]);
    let first = orders(&schedule("daily", 3));
    apply(&broker, &first, &[]);
    apply(&broker, &orders(&schedule("faulty", 4)), &[]);
    run_ok(&broker, &words("schedule pause faulty -q orders"));

    let renamed = orders(&(schedule("daily", 3) + &schedule("late", 4)));
    let refusal = exits_with(1, &broker, &renamed, &["apply"]);
    contains_all(&refusal, &["the new schedule late would run [pause-lost]"]);

    apply(&broker, &first, &[]);
    assert!(has_schedule(&broker, "daily of orders") && !has_schedule(&broker, "faulty of orders"));
}

#[test]
fn a_renamed_stream_group_may_not_start_in_its_history() {
    let broker = Broker::start(&[]);
    let first = orders(&format!("mode = 'stream'\n{BILLING}"));
    let renamed = |from: &str| {
        orders(&format!("mode = 'stream'\n[[queue.group]]\nname = 'invoices'\nfrom = '{from}'\n"))
    };
    let handle = |group: &str| {
        publish(&broker, "orders");
        run_ok(&broker, &["consume", "orders", "-g", group, "-n", "1"]);
    };
    apply(&broker, &first, &[]);
    handle("billing");
    for from in ["offset=0", "time=2020-01-01T00:00:00Z"] {
        contains_all(&exits_with(1, &broker, &renamed(from), &["apply"]), &["events again"]);
    }

    apply(&broker, &renamed("end"), &[]);
    handle("invoices");
    contains_all(&apply(&broker, &first, &[]), &["group billing would handle its events again"]);
}

#[test]
fn a_group_that_leaves_the_file_is_reported_once_with_its_remedy() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders(BILLING), &[]);
    let remedy = "qwer-q group delete billing -q orders";
    contains_all(&apply(&broker, &orders(""), &[]), &[remedy]);
    assert!(!apply(&broker, &orders(""), &[]).contains(remedy));
}

#[test]
fn a_queue_with_a_backlog_cannot_leave_in_two_steps() {
    let broker = Broker::start(&[]);
    let file = |table: &str| shop(&(queue("customers", "shop.v1.Customer") + table));
    apply(&broker, &file(&queue("orders", "shop.v1.Order")), &[]);
    publish(&broker, "orders");
    apply(&broker, &file("[[queue]]\nname = 'orders'\n"), &[]);
    contains_all(&exits_with(1, &broker, &file(""), &["apply"]), &["1 waiting in orders"]);
}

#[test]
fn an_undeclared_option_of_many_queues_has_one_line() {
    let broker = Broker::start(&[]);
    let mut file = String::new();
    for name in ["a", "b", "c", "d"] {
        run_ok(&broker, &["queue", "create", name, "--max-deliveries", "5"]);
        file += &queue(name, "shop.v1.Order");
    }
    let said = apply(&broker, &shop(&file), &[]);
    contains_all(&said, &["? max_deliveries = 5 of queue a and 3 more is not in"]);
    assert_eq!(said.matches("max_deliveries").count(), 1, "{said}");
}

#[test]
fn serve_apply_skips_a_break_of_a_reader_and_a_renamed_group() {
    let start = with_note(orders(BILLING));
    let path = start.path("qwerq.toml").display().to_string();
    let mut broker = Broker::start(&["--apply", &path]);
    publish(&broker, "orders");
    let mut billing = Raw::hello(broker.address);
    billing.consume("orders", "billing", 0);
    drop(billing);
    let before = setup(&broker);

    broker.terminate();
    start.edit("order.proto", "string note = 5;", "reserved 5; reserved 'note';");
    broker.restart();
    contains_all(&stdout(&broker.run(&["status", "--json"])), &["skipped the contract"]);

    broker.terminate();
    start.edit("order.proto", "reserved 5; reserved 'note';", "string note = 5;");
    start.edit("qwerq.toml", "billing", "invoices");
    broker.restart();
    contains_all(&stdout(&broker.run(&["status", "--json"])), &["skipped group invoices"]);
    assert_eq!(setup(&broker), before);
}

#[test]
fn the_manager_of_a_group_cannot_write_the_record_of_its_queue() {
    let broker = Broker::start(&["--auth-token", ADMIN]);
    let project = orders(BILLING);
    exits_with(0, &broker, &project, &["apply", "--auth-token", ADMIN]);
    let create = ["token", "create", "ci", "--manage", "orders:billing", "--auth-token", ADMIN];
    let token = stdout(&broker.run(&create));
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: qwerq_proto::PROTOCOL_VERSION,
        max_protocol: qwerq_proto::PROTOCOL_VERSION,
        token: token.trim().to_owned(),
        ..wire::Hello::default()
    };
    raw.send(Opcode::Hello, None, &hello);
    raw.expect::<wire::HelloAck>(Opcode::HelloAck);

    for (slot, bytes, error) in [("", 1, "forbidden"), ("file", 300_000, "invalid-argument")] {
        let content = vec![b'x'; bytes].into();
        let declaration = wire::Declaration {
            slot: slot.to_owned(),
            content,
            rpc_removed: true,
            ..Default::default()
        };
        let change = Some(Change::Declare(declaration));
        let control = wire::Control { queue: "orders".to_owned(), change, ..Default::default() };
        raw.send(Opcode::Control, Some(1), &control);
        raw.expect_error(error);
    }
}
