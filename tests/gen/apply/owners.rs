//! Teams that share a broker: owners, tables with only groups, and tokens for one group.

use serde_json::Value;

use super::{apply, exits_with, export_and_compare, queue, setup, shop, trail};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::project::Project;
use crate::support::raw::Raw;

const SETTINGS: &str = "max_deliveries = 20
sqs_tags = { team = 'shop' }
schedule = [{ name = 'yearly', cron = '@yearly', body = { id = 'a' } }]
";

const CONSUMER: &str = "[[queue]]
name = 'orders'
group = [{ name = 'billing', max_in_flight = 3 }]
";

const OUTPUT: &str = "[[output]]\nlang = 'python'\nout = 'out'\n";

/// A repository that declares `orders`. `top` has its top-level keys.
fn orders(top: &str, keys: &str) -> Project {
    shop(&format!("{top}\n{}{keys}", queue("orders", "shop.v1.Order")))
}

fn router(top: &str, package: &str, rpc: &str) -> Project {
    let project = Project::new(&format!("{top}\n[[queue]]\njobs = '{package}.Jobs'\n"));
    let rpcs = format!("rpc {rpc}(Task) returns (Task); rpc Cleanup(Task) returns (Task);");
    let types = format!("service Jobs {{ {rpcs} }} message Task {{ string id = 1; }}");
    project.write("jobs.proto", &format!("syntax = 'proto3'; package {package}; {types}"));
    project
}

fn info(broker: &Broker, name: &str) -> Value {
    json_lines(broker, &["queue", "info", name, "--json"]).remove(0)
}

/// The settings of a protected broker.
fn exported(broker: &Broker) -> String {
    let project = Project::empty();
    exits_with(0, broker, &project, &["export"]);
    project.read("qwerq.toml")
}

fn token(broker: &Broker, flags: &str) -> String {
    run_ok(broker, &words(&format!("token create ci {flags}"))).trim().to_owned()
}

#[test]
fn a_consumer_prunes_only_its_own_groups() {
    let broker = Broker::start(&[]);
    let owner = orders("", SETTINGS);
    let consumer = Project::new(&[CONSUMER, OUTPUT].concat());
    apply(&broker, &owner, &[]);
    consumer.ok(&broker.broker(), &[]);
    assert!(!apply(&broker, &consumer, &[]).contains('?'));

    consumer.edit("qwerq.toml", ", max_in_flight = 3", "");
    let said = apply(&broker, &consumer, &["--prune"]);
    contains_all(&said, &["-   max_in_flight", "warning: --prune leaves", "made 1 change"]);
    consumer.write("qwerq.lock", "<<<<<<< HEAD\n");
    apply(&broker, &consumer, &["--prune"]);
    exits_with(0, &broker, &owner, &["apply", "--dry-run"]);
}

#[test]
fn the_owner_declares_a_stream_after_a_worker_has_created_its_queue() {
    let broker = Broker::start(&[]);
    let mut worker = Raw::hello(broker.address);
    worker.consume("orders", "billing", 1);
    apply(&broker, &Project::new(&format!("owner = 'billing'\n{CONSUMER}")), &[]);

    let owner = orders("owner = 'shop'", "mode = 'stream'\ngroups = 'auto'");
    apply(&broker, &owner, &[]);
    let fresh = Broker::start(&[]);
    apply(&fresh, &owner, &[]);
    assert_eq!(info(&broker, "orders")["options"], info(&fresh, "orders")["options"]);

    run_ok(&broker, &["publish", "orders", "--body", r#"{"id": "a"}"#]);
    let delivered = worker.take_one();
    worker.ack(&delivered);
    contains_all(&run_ok(&broker, &["peek", "orders"]), &["\"a\""]);
    owner.edit("qwerq.toml", "'stream'", "'queue'");
    contains_all(&exits_with(1, &broker, &owner, &["apply"]), &["cannot become a queue"]);
}

#[test]
fn another_owner_is_refused_until_it_takes_the_queue_over() {
    let mut broker = Broker::start(&[]);
    let first = orders("owner = 'shop'", SETTINGS);
    let second = orders("owner = 'sales'", "max_deliveries = 2");
    apply(&broker, &first, &[]);
    apply(&broker, &Project::new(&format!("owner = 'billing'\n{CONSUMER}")), &["--prune"]);
    broker.kill();
    broker.restart();

    let before = setup(&broker);
    contains_all(
        &exits_with(1, &broker, &second, &["apply"]),
        &["owned by `shop`", "--take-over orders"],
    );
    exits_with(1, &broker, &orders("owner = 'sales'", SETTINGS), &["apply"]);
    exits_with(2, &broker, &second, &["apply", "--take-over", "order"]);
    assert_eq!(setup(&broker), before);

    let plan = apply(&broker, &second, &["--take-over", "orders"]);
    contains_all(&plan, &["-   owner = \"shop\"", "+   owner = \"sales\""]);
    contains_all(&exits_with(1, &broker, &first, &["apply"]), &["owned by `sales`"]);
    assert_eq!(info(&broker, "orders")["groups"][0]["owner"], "billing");
    contains_all(&trail(&broker), &["\"owner\"", "sales"]);
}

#[test]
fn a_file_without_an_owner_is_refused_but_can_release_the_queue() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("owner = 'shop'", ""), &[]);
    assert!(!apply(&broker, &orders("", ""), &[]).contains("warning"));

    let keyless = orders("", "max_deliveries = 2");
    for flags in ["apply", "apply --check", "apply --force *"] {
        contains_all(&exits_with(1, &broker, &keyless, &words(flags)), &["which `shop` owns"]);
    }
    assert_eq!(info(&broker, "orders")["owner"], "shop");
    apply(&broker, &keyless, &["--take-over", "*"]);
    assert_eq!(info(&broker, "orders")["owner"], Value::Null);
}

#[test]
fn owners_are_shown_and_exported() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("owner = 'team-a'", "group = [{ name = 'audit' }]"), &[]);

    for command in ["contract list", "queue info orders", "group list -q orders"] {
        contains_all(&run_ok(&broker, &words(command)), &["team-a"]);
    }
    for page in ["/contracts", "/queues/orders", "/api/v1/queues/orders"] {
        contains_all(&broker.get(page).1, &["team-a"]);
    }
    contains_all(&export_and_compare(&broker).0.read("qwerq.toml"), &["owner = \"team-a\""]);

    run_ok(&broker, &words("group delete audit -q orders"));
    run_ok(&broker, &words("group create audit -q orders"));
    assert_eq!(info(&broker, "orders")["groups"][0]["owner"], Value::Null);
}

#[test]
fn replacing_another_teams_router_fails_with_or_without_an_owner() {
    let broker = Broker::start(&[]);
    let mail = router("owner = 'mail'", "mail", "Send");
    apply(&broker, &mail, &[]);

    let media = router("owner = 'media'", "media", "Resize");
    contains_all(&exits_with(1, &broker, &media, &["apply"]), &["jobs.cleanup is owned by `mail`"]);
    exits_with(0, &broker, &mail, &["apply", "--dry-run"]);

    let said = exits_with(1, &broker, &router("", "media", "Resize"), &["apply"]);
    contains_all(&said, &["router jobs, which `mail`"]);
    apply(&broker, &media, &["--take-over", "jobs"]);
    assert_eq!(info(&broker, "jobs.cleanup")["owner"], "media");
}

#[test]
fn a_second_service_in_one_router_is_warned_of() {
    let broker = Broker::start(&[]);
    apply(&broker, &router("owner = 'mail'", "mail", "Send"), &[]);
    let media = router("owner = 'media'", "media", "Resize");
    media.edit("jobs.proto", "Cleanup", "Crop");

    contains_all(&apply(&broker, &media, &[]), &["router jobs also has job types of mail.Jobs"]);
}

#[test]
fn merely_naming_a_queue_or_a_declared_group_claims_neither() {
    let broker = Broker::start(&[]);
    apply(&broker, &Project::new("owner = 'web'\n[[queue]]\nname = 'orders'\n"), &[]);
    let keys = "mode = 'stream'\ngroups = 'declared'\ngroup = [{ name = 'billing' }]";
    let owner = orders("owner = 'shop'", keys);
    apply(&broker, &owner, &[]);

    let consumer = Project::new(&format!("owner = 'billing'\n{CONSUMER}"));
    apply(&broker, &consumer, &[]);
    apply(&broker, &owner, &["--prune"]);
    exits_with(0, &broker, &consumer, &["apply", "--dry-run"]);
}

#[test]
fn a_group_of_a_queue_that_is_declared_by_default_belongs_to_its_file() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("owner = 'shop'", "group = [{ name = 'billing' }]"), &[]);

    let other = Project::new(&format!("owner = 'other'\n{CONSUMER}"));
    contains_all(&exits_with(1, &broker, &other, &["apply"]), &["billing", "`shop`"]);
}

#[test]
fn a_token_for_one_group_applies_that_group_and_nothing_else() {
    let broker = Broker::protected(&[]);
    let token = token(&broker, "--manage orders:billing");
    let with_token = |command: &str| format!("{command} --auth-token {token}");
    let consumer = Project::new(&format!("owner = 'billing'\n{CONSUMER}"));
    exits_with(0, &broker, &consumer, &words(&with_token("apply")));
    apply(&broker, &orders("owner = 'shop'", "group = [{ name = 'audit' }]"), &[]);

    let before = exported(&broker);
    for command in [
        "queue purge orders --yes",
        "queue delete orders --yes",
        "queue pause orders",
        "queue update orders --max-deliveries 1",
        "queue create refunds",
        "group create other -q orders",
        "group delete audit -q orders",
        "group pause audit -q orders",
        "group update audit -q orders --max-in-flight 1",
    ] {
        contains_all(&fails(&broker, 1, &words(&with_token(command))), &["the token `ci`"]);
    }

    consumer.edit("qwerq.toml", "3 }", "4 }, { name = 'other' }");
    let said = exits_with(1, &broker, &consumer, &words(&with_token("apply")));
    contains_all(&said, &["may manage only the group `billing`", "nothing is changed"]);
    assert_eq!(exported(&broker), before);

    for command in ["pause billing", "resume billing", "delete billing"] {
        run_ok(&broker, &words(&with_token(&format!("group {command} -q orders"))));
    }
}

#[test]
fn a_token_with_only_contract_registers_under_its_name_but_records_no_owner() {
    let broker = Broker::protected(&[]);
    let token = token(&broker, "--contract orders --look orders");

    let said =
        exits_with(0, &broker, &orders("owner = 'shop'", ""), &["apply", "--auth-token", &token]);
    contains_all(&said, &["warning: queue orders gets no owner"]);
    let version = json_lines(&broker, &words("contract history orders --json")).remove(0);
    assert_eq!(version["token"], "ci");
    assert!(!version["registered_by"].to_string().contains("token"));
    contains_all(&run_ok(&broker, &words("contract history orders")), &["TOKEN", " ci"]);
}

#[test]
fn a_prune_without_publish_changes_nothing() {
    let broker = Broker::protected(&[]);
    let token = token(&broker, "--contract orders --manage orders");
    apply(&broker, &orders("", SETTINGS), &[]);

    let before = exported(&broker);
    let said =
        exits_with(1, &broker, &orders("", ""), &["apply", "--prune", "--auth-token", &token]);
    contains_all(&said, &["`publish`", "nothing is changed"]);
    assert_eq!(exported(&broker), before);
}

#[test]
fn a_skipped_prune_names_each_setting_and_the_remedy() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", SETTINGS), &[]);
    run_ok(&broker, &words("queue create untyped --max-deliveries 7"));
    let project = Project::new(&format!("[[queue]]\nname = 'orders'\n{OUTPUT}"));
    project.ok(&broker.broker(), &[]);

    let said = apply(&broker, &project, &["--prune"]);
    contains_all(
        &said,
        &["? max_deliveries = 20", "? sqs_tags", "? schedule yearly", "`mode = \"queue\"`"],
    );
    assert!(!said.contains("matches"), "{said}");

    // Without the descriptor file, a queue that is not in the lock may be another team's too.
    std::fs::remove_file(project.path("qwerq.descriptors.binpb")).expect("gen has written it");
    project.write(
        "qwerq.lock",
        &format!("\u{feff}{}", project.read("qwerq.lock").replace('\n', "\r\n")),
    );
    let untyped = "[[queue]]\nname = 'untyped'\n";
    project.write("qwerq.toml", &format!("{untyped}[[queue]]\nname = 'orders'\n"));
    contains_all(&apply(&broker, &project, &["--prune"]), &["? max_deliveries = 7"]);

    // A table with groups may be that of a consumer in another repository of the same owner.
    let owned = format!("owner = 'shop'\n{untyped}");
    apply(&broker, &Project::new(&format!("{owned}max_deliveries = 7\n")), &[]);
    project.write("qwerq.toml", &format!("{owned}group = [{{ name = 'billing' }}]\n"));
    contains_all(&apply(&broker, &project, &["--prune"]), &["? max_deliveries = 7"]);

    // With an owner and no groups, only the queue with a downloaded contract is skipped.
    project.write("qwerq.toml", &format!("{owned}[[queue]]\nname = 'orders'\n"));
    contains_all(
        &apply(&broker, &project, &["--prune"]),
        &["-   max_deliveries = 7", "? schedule yearly"],
    );

    project.edit("qwerq.toml", "'orders'", "'orders'\nmode = 'queue'");
    contains_all(&apply(&broker, &project, &["--prune"]), &["- schedule yearly"]);
}

#[test]
fn creating_another_teams_deleted_queue_is_warned_of() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("owner = 'shop'", SETTINGS), &[]);
    let consumer = Project::new(&format!("owner = 'billing'\n{CONSUMER}{OUTPUT}"));
    consumer.ok(&broker.broker(), &[]);
    assert!(!apply(&broker, &consumer, &["--prune"]).contains("warning"));

    run_ok(&broker, &words("queue delete orders --yes"));
    contains_all(&apply(&broker, &consumer, &[]), &["warning: this creates queue orders without"]);
}
