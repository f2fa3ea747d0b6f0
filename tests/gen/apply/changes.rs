//! What `apply` prints and changes, and what it leaves alone.

use serde_json::{Value, json};

use super::{apply, exits_with, setup, shop, trail};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok};
use crate::support::project::{NOBODY, Project, order};

const FILE: &str = r#"[[queue]]
name = "orders"
message = "shop.v1.Order"
max_deliveries = 10
lane_by = "customer.id"

[[queue.group]]
name = "billing"
rate = "100/s"

[[queue.schedule]]
name = "nightly"
cron = "0 3 * * *"
body = { id = "close-the-day" }
"#;

#[test]
fn the_plan_is_a_diff_and_a_second_run_changes_nothing() {
    let broker = Broker::start(&[]);
    let project = shop(FILE);
    let plan = "+ queue orders\n+   max_deliveries = 10\n+   lane_by = \"customer.id\"\n+ \
        contract of orders\n+   message = \"shop.v1.Order\"\n+ group billing of orders\n+   rate \
        = \"100/s\"\n+ schedule nightly of orders\n+   cron = \"0 3 * * *\"\n+   body = { id = \
        \"close-the-day\" }\n";
    assert!(exits_with(4, &broker, &project, &["apply", "--dry-run"]).starts_with(plan));
    assert_eq!(setup(&broker).len(), 0);
    assert_eq!(apply(&broker, &project, &[]), format!("{plan}made 4 changes\n"));

    let before = trail(&broker);
    assert_eq!(apply(&broker, &project, &[]), "the broker matches qwerq.toml; nothing to change\n");
    assert_eq!(trail(&broker), before);

    project.edit("qwerq.toml", "= 10\n", "= 12\n");
    project.edit("qwerq.toml", "\"100/s\"", "\"inherit\"");
    let plan = "~ queue orders\n-   max_deliveries = 10\n+   max_deliveries = 12\n~ group billing \
        of orders\n-   rate = \"100/s\"\n";
    assert_eq!(apply(&broker, &project, &[]), format!("{plan}made 2 changes\n"));
}

#[test]
fn other_spellings_of_a_value_are_no_difference() {
    let file = |options: &str, group: &str, schedule: &str| {
        let queue = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"";
        format!(
            "{queue}\n{options}\n[[queue.group]]\nname = \"g\"\n{group}\n[[queue.schedule]]\nname \
             = \"s\"\n{schedule}\n"
        )
    };
    let first = file(
        "visibility_timeout = \"2m\"\nmax_bytes = \"1MiB\"\ncompatibility = \"wire,full,last\"\n\
         lane_by = \"id\"\ndelay = \"none\"",
        "rate = \"100/s\"\nwhere = '''total_cents > 1\n  && id != \"\"'''",
        "cron = \"0 3 * * *\"\ntz = \"Europe/Berlin\"\nheaders = { a = \"1\", b = \"2\" }\nbody = \
         { id = \"x\", total_cents = 5, tags = { a = \"1\", b = \"2\" } }",
    );
    let second = file(
        "visibility_timeout = \"120000ms\"\nmax_bytes = 1_048_576\ncompatibility = \"wire\"\n\
         lane_by = \" id \"\ndelay = 0",
        "rate = \"100 / 1000ms\"\nwhere = '''total_cents > 1\n  && id != \"\"'''",
        "cron = \" 0  3 * * * \"\ntz = \"europe/berlin\"\nheaders = { b = \"2\", a = \"1\" }\n\
         priority = 4\nkey = \"s\"\nbody = '{\"tags\": {\"b\": \"2\", \"a\": \"1\"}, \
         \"totalCents\": \"5\", \"id\": \"x\"}'",
    );
    let broker = Broker::start(&[]);
    let project = shop(&first);
    apply(&broker, &project, &[]);
    project.write("qwerq.toml", &format!("\u{feff}{}", second.replace('\n', "\r\n")));
    exits_with(0, &broker, &project, &["apply", "--dry-run"]);
}

#[test]
fn apply_keeps_pauses_positions_due_times_and_undeclared_settings() {
    let broker = Broker::start(&[]);
    let project = shop(&format!(
        "{FILE}\n[[queue.schedule]]\nname = \"often\"\nevery = \"1d\"\nbody = {{ id = \"a\" \
             }}\n"
    ));
    apply(&broker, &project, &[]);
    for command in [
        "publish orders {\"id\":\"o-1\"}",
        "consume orders -g billing -n 1",
        "queue update orders --max-messages 7",
        "group update billing -q orders --max-deliveries 2",
        "schedule update nightly -q orders --priority 9",
        "queue pause orders",
        "group pause billing -q orders",
        "schedule pause nightly -q orders",
        "group create biling -q orders",
        "schedule create old -q orders --every 1d --hex=0a0161",
        "queue create theirs",
    ] {
        assert!(broker.run(&command.split(' ').collect::<Vec<_>>()).status.success(), "{command}");
    }

    let one = |command: &str| {
        json_lines(&broker, &command.split(' ').chain(["--json"]).collect::<Vec<_>>()).remove(0)
    };
    let next = one("schedule info often -q orders")["next"].clone();
    for (from, to) in [
        ("= 10\n", "= 11\n"),
        ("100/s\"", "5/s\"\nfrom = \"beginning\""),
        ("close-the-day", "other"),
        ("\"a\"", "\"b\""),
    ] {
        project.edit("qwerq.toml", from, to);
    }

    let said = apply(&broker, &project, &[]);
    contains_all(
        &said,
        &[
            "? group biling of orders is not in qwerq.toml",
            "? schedule old of orders is not in qwerq.toml",
            "made 4 changes",
        ],
    );
    contains_all(
        &said,
        &[
            "? max_messages = 7 of queue",
            "? max_deliveries = 2 of group",
            "? priority = 9 of schedule",
        ],
    );
    assert!(!said.contains("close-the-day") && !said.contains("theirs"), "{said}");

    let all = setup(&broker);
    contains_all(&all["queue orders"], &["max_messages: Some(7)", "max_deliveries: Some(11)"]);
    contains_all(&all["group billing of orders"], &["max_deliveries: Some(2)", "5/s"]);
    contains_all(&all["schedule nightly of orders"], &["priority: Some(9)", "other"]);
    assert!(
        ["queue theirs", "group biling of orders", "schedule old of orders"]
            .iter()
            .all(|name| all.contains_key(*name))
    );
    assert!(next.is_array() && one("schedule info often -q orders")["next"] == next);
    assert_eq!(one("schedule info nightly -q orders")["paused"], true);
    assert_eq!(one("group info billing -q orders")["ack_floor"], 1);

    let resumed = broker.run(&["queue", "resume", "orders"]);
    contains_all(
        &String::from_utf8_lossy(&[resumed.stdout, resumed.stderr].concat()),
        &["group billing of orders is still paused"],
    );
}

#[test]
fn json_and_annotations_locate_each_change_and_error() {
    let broker = Broker::start(&[]);
    let project = shop(FILE);
    let objects = |exit| -> Vec<Value> {
        exits_with(exit, &broker, &project, &["apply", "--dry-run", "--json"])
            .lines()
            .map_while(|line| serde_json::from_str(line).ok())
            .collect()
    };
    let group = json!({
        "action": "create", "kind": "group", "queue": "orders", "name": "billing", "file": "qwerq.toml", "line": 8,
        "values": [{"key": "rate", "before": null, "after": "100/s"}], "breaks": [], "warnings": [], "notes": [],
    });
    assert_eq!((objects(4).len(), &objects(4)[2]), (4, &group));

    let annotated = |exit| {
        exits_with(exit, &broker, &project, &["apply", "--dry-run", "--annotations", "github"])
    };
    contains_all(
        &annotated(4),
        &["\n::notice file=qwerq.toml,line=8,col=8,title=create group billing of orders::+   \
             rate = \"100/s\"\n"],
    );
    apply(&broker, &project, &[]);
    assert_eq!(objects(0).len(), 0);

    project.edit("order.proto", "int64 total_cents", "string total_cents");
    contains_all(
        &annotated(1),
        &[
            "::warning file=order.proto,line=8,col=3,title=field-type-incompatible",
            "::error file=qwerq.toml,line=3,",
        ],
    );
    project.edit("qwerq.toml", "max_deliveries", "max_delivery");
    assert_eq!(
        (&objects(2)[0]["line"], &objects(2)[0]["help"]),
        (&json!(4), &json!("did you mean `max_deliveries`?"))
    );
}

#[test]
fn a_break_needs_force_for_its_own_queue() {
    let file = "[[queue]]\nname = \"a\"\nmessage = \"shop.v1.Order\"\n[[queue]]\nname = \
        \"orders\"\nmessage = \"shop.v1.Order\"\n";
    let broker = Broker::start(&[]);
    let project = shop(file);
    let run =
        |exit, flags: &[&str]| exits_with(exit, &broker, &project, &[&["apply"], flags].concat());
    run(0, &[]);
    project.edit("order.proto", "int64 total_cents", "string total_cents");
    let before = setup(&broker);
    contains_all(&run(1, &[]), &["field-type-incompatible", "--force"]);
    contains_all(&run(2, &["--force", "ordrs"]), &["did you mean orders?"]);
    run(1, &["--force", "a"]);
    assert_eq!(setup(&broker), before);
    run(0, &["--force", "a", "--force", "orders"]);
    exits_with(0, &broker, &project, &["apply", "--dry-run"]);
}

#[test]
fn a_contract_is_checked_by_the_compatibility_rule_in_its_own_file() {
    let file =
        "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\ncompatibility = \"none\"\n";
    let broker = Broker::start(&[]);
    let project = shop(file);
    let earlier = shop(file);
    apply(&broker, &project, &[]);
    project.edit("order.proto", "int64 total_cents", "string total_cents");
    let against = earlier.folder.path().to_str().expect("a path in UTF-8");
    exits_with(0, &broker, &project, &["schema", "breaking", "--against", against]);
    exits_with(
        1,
        &broker,
        &project,
        &["schema", "breaking", "--against", against, "--compatibility", "wire"],
    );
    project.edit("qwerq.toml", "none", "wire");
    contains_all(
        &exits_with(1, &broker, &project, &["apply"]),
        &["breaks the rule wire,full,last"],
    );
    apply(&broker, &project, &["--force", "orders"]);
    contains_all(
        &apply(&broker, &earlier, &[]),
        &["version 1 becomes active again", "-  string total_cents", "+  int64 total_cents"],
    );
}

#[test]
fn a_repository_declares_its_group_on_the_queue_of_another_one() {
    let broker = Broker::start(&[]);
    let theirs = shop(FILE);
    let file = "owner = \"vat\"\n[[output]]\nlang = \"rust\"\nout = \"queues\"\n[[queue]]\n\
        name = \"orders\"\n[[queue.group]]\nname = \"large\"\nwhere = \"total_cents > 100\"\n";
    let ours = Project::new(file);
    apply(&broker, &theirs, &[]);
    contains_all(&apply(&broker, &ours, &[]), &["made 1 change\n"]);
    contains_all(&apply(&broker, &theirs, &[]), &["the broker matches"]);
    ours.ok(&broker.broker(), &[]);
    ours.ok(NOBODY, &["--check"]);
    contains_all(&ours.read("queues/clients.rs"), &["pub fn orders("]);
}

#[test]
fn services_queues_without_contracts_and_an_inner_file_work_with_apply_and_gen() {
    let project = Project::new(
        "from = \"proto\"\n[[output]]\nlang = \"rust\"\nout = \"queues\"\n[[queue]]\nname = \
         \"events\"\nmode = \"stream\"\n[[queue]]\nname = \"orders\"\n[[queue.group]]\nname = \
         \"billing\"\n",
    );
    project.write(
        "proto/order.proto",
        &(order("")
            + "service Desk { rpc Ask(Order) returns (Order); rpc Tell(Order) returns (Order); }"),
    );
    project.write(
        "proto/qwerq.toml",
        "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n[[queue]]\nservice = \
         \"shop.v1.Desk\"\nmax_deliveries = 2\n",
    );
    let broker = Broker::start(&[]);
    apply(&broker, &project, &[]);
    let all = setup(&broker);
    assert_eq!(
        Vec::from_iter(all.keys()),
        [
            "group billing of orders",
            "queue desk.ask",
            "queue desk.tell",
            "queue events",
            "queue orders"
        ]
    );

    contains_all(&all["queue desk.tell"], &["max_deliveries: Some(2)", "shop.v1.Order"]);
    contains_all(&all["queue orders"], &["shop.v1.Order"]);
    for args in [&[][..], &["--check"], &["verify"]] {
        project.exits_with(0, &broker.broker(), args);
    }
}

#[test]
fn a_missing_permission_fails_before_any_change_and_a_dry_run_needs_only_look() {
    let broker = Broker::protected(&[]);
    let project = shop(&format!("[[queue]]\nname = \"first\"\n{FILE}"));
    for rights in [
        "--look * --contract *",
        "--manage first --publish * --contract *",
        "--manage * --publish *",
        "--manage * --contract *",
    ] {
        broker.limit(&rights.split(' ').collect::<Vec<_>>());
        contains_all(
            &exits_with(1, &broker, &project, &["apply"]),
            &["nothing is changed", "qwerq.toml:4:8: ", "help: use a token"],
        );
        assert_eq!(run_ok(&broker, &["queue", "list", "--json"]), "", "{rights:?}");
    }

    broker.limit(&["--manage", "*", "--publish", "orders", "--contract", "orders"]);
    apply(&broker, &project, &[]);
    broker.limit(&["--look", "orders"]);
    project.write("qwerq.toml", FILE);
    project.edit("order.proto", "int64 total_cents", "string total_cents");
    contains_all(
        &exits_with(1, &broker, &project, &["apply", "--dry-run"]),
        &["field-type-incompatible"],
    );
    exits_with(0, &broker, &project, &["export", "-o", "seen"]);
    assert!(
        project.read("seen/qwerq.toml").contains("orders")
            && !project.read("seen/qwerq.toml").contains("first")
    );
}

#[test]
fn a_thousand_queues_with_three_groups_each_are_applied() {
    let queue = |number| {
        let groups = "[[queue.group]]\nname = \"a\"\n[[queue.group]]\nname = \"b\"\n\
            [[queue.group]]\nname = \"c\"\nrate = \"9/s\"\n";
        format!("[[queue]]\nname = \"q{number}\"\nmax_deliveries = 3\n{groups}")
    };
    let broker = Broker::start(&[]);
    let project = Project::new(&(0..1_000).map(queue).collect::<String>());
    assert!(apply(&broker, &project, &[]).ends_with("made 4,000 changes\n"));
    assert_eq!(setup(&broker).len(), 4_000);
}

#[test]
fn the_plan_names_an_expiry_and_a_filter_that_make_a_group_miss_messages() {
    let file = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\ngroup_expiry = \"1h\"\n\
        [[queue.group]]\nname = \"large\"\n";
    let broker = Broker::start(&[]);
    let project = shop(&format!("{file}where = \"total_cents > 100\"\n"));
    contains_all(
        &apply(&broker, &project, &[]),
        &["warning: group_expiry also deletes the declared groups of orders (large) after 1h"],
    );
    let file = file.replace("1h", "none");
    project.write("qwerq.toml", &file);
    contains_all(&apply(&broker, &project, &[]), &["-   where = \"total_cents > 100\""]);
}

#[test]
fn prune_resets_settings_of_another_declarer_and_deletes_no_message() {
    let bare = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n[[queue.group]]\nname \
        = \"billing\"\n";
    let file = FILE
        .replace("rate =", "where = \"id != ''\"\nrate =")
        .replace("lane_by", "on_expiry = \"dlq\"\nlane_by");
    let broker = Broker::start(&[]);
    let fresh = Broker::start(&[]);
    let project = shop(&format!("owner = 'sales'\n{file}"));
    apply(&broker, &project, &[]);
    run_ok(&broker, &["publish", "orders", r#"{"id":"o-1"}"#]);
    project.write("qwerq.toml", &format!("owner = 'shop'\n{bare}"));
    apply(&broker, &project, &["--take-over", "orders"]);
    contains_all(
        &apply(&broker, &project, &[]),
        &["? lane_by = ", "? rate = ", "? filter of", "? schedule nightly", "--prune"],
    );
    exits_with(4, &broker, &project, &["apply", "--prune", "--dry-run"]);
    contains_all(
        &apply(&broker, &project, &["--prune"]),
        &["- schedule nightly", "? on_expiry = ", "could delete messages"],
    );
    run_ok(&broker, &["consume", "orders", "-g", "billing", "-n", "1"]);
    apply(&broker, &project, &["--prune"]);
    apply(&fresh, &project, &[]);
    assert_eq!(setup(&broker), setup(&fresh));
}
