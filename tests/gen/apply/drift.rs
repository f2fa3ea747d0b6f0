//! The broker's state has changed since the file was written.

use qwerq::Client;
use qwerq_proto::wire;

use super::{ORDER, apply, exits_with, queue, setup, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stdout};

fn with_field(field: &str) -> String {
    ORDER.replace("tags = 4;", &format!("tags = 4; {field};"))
}

#[test]
fn the_previous_file_rolls_back_and_waiting_messages_stay_readable() {
    let broker = Broker::start(&[]);
    let project = shop(&queue("orders", "shop.v1.Order"));
    apply(&broker, &project, &[]);
    project.write("order.proto", &with_field("string note = 5"));
    apply(&broker, &project, &[]);
    run_ok(&broker, &["publish", "orders", r#"{"id":"a","note":"fragile"}"#]);

    project.write("order.proto", ORDER);
    contains_all(&apply(&broker, &project, &[]), &["version 1 becomes active again"]);
    contains_all(&run_ok(&broker, &["peek", "orders"]), &["fragile"]);

    project.write("order.proto", &with_field("int64 weight = 5"));
    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["version 2: string note = 5"]);
    project.write("order.proto", &with_field("int64 weight = 6"));
    apply(&broker, &project, &[]);
}

#[test]
fn serve_apply_skips_only_drifted_settings_and_status_reports_them() {
    let file = queue("orders", "shop.v1.Order")
        + "max_messages = 1\non_full = 'drop-oldest'\n\
           [[queue.group]]\nname = 'big'\nwhere = 'total_cents > 100'\n";
    let deployed = shop(&file);
    let newer = shop(&file.replace("= 1", "= 9").replace("100", "0"));
    let path = deployed.path("qwerq.toml").display().to_string();
    let mut broker = Broker::start(&["--apply", &path]);
    newer.write("order.proto", &with_field("string note = 5"));
    apply(&broker, &newer, &[]);
    for _ in 0..2 {
        run_ok(&broker, &["publish", "orders", r#"{"id":"a","total_cents":5}"#]);
    }
    let before = setup(&broker);

    broker.kill();
    deployed.write("qwerq.toml", &format!("{file}[[queue.group]]\nname = 'audit'\n"));
    broker.restart();
    let mut after = setup(&broker);
    assert!(after.remove("group audit of orders").is_some());
    assert_eq!(after, before);

    contains_all(
        &stdout(&broker.run(&["status", "--json"])),
        &["apply-skipped", "skipped the contract", "max_messages", "skipped group big"],
    );
}

#[test]
fn schedules_from_code_are_neither_pruned_nor_exported() {
    let broker = Broker::start(&[]);
    let project = shop("[[queue]]\nname = 'jobs'\n");
    apply(&broker, &project, &[]);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(broker.broker()).await.expect("the broker is running");
        for (name, from_code) in [("tenant", true), ("manual", false)] {
            let set = wire::ScheduleSet {
                queue: "jobs".to_owned(),
                name: name.to_owned(),
                every_ms: Some(3_600_000),
                from_code,
                ..wire::ScheduleSet::default()
            };
            client.create_schedule(&set).await.expect("it is valid");
        }
    });

    assert!(!apply(&broker, &project, &[]).contains("tenant"));
    apply(&broker, &project, &["--prune"]);
    assert_eq!(Vec::from_iter(setup(&broker).keys()), ["queue jobs", "schedule tenant of jobs"]);
    contains_all(
        &exits_with(0, &broker, &project, &["export", "-o", "copy"]),
        &["left out 1 schedule"],
    );
    assert!(!project.read("copy/qwerq.toml").contains("tenant"));
}
