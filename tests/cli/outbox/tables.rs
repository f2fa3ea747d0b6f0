//! Tables of 0.1.1, their migration, and tables that another tool has changed.

use super::Scene;
use super::commands::fails;
use crate::support::cli::contains_all;

const DROP: &str = "drop table qwerq_outbox, qwerq_outbox_refused, qwerq_outbox_lease;";

#[test]
fn old_tables_work_with_a_warning_and_migrate_under_a_running_relay() {
    let Some(scene) = Scene::new() else { return };
    scene.postgres.sql(&format!("{DROP} {}", include_str!("tables-0.1.1.sql")));
    scene.insert_json("a", "1");
    let relay = scene.relay();
    scene.until_left(&relay, 0);
    contains_all(&relay.log(), &["those of 0.1.1", "sent as text"]);
    contains_all(&fails(&scene.postgres.url(), 0, &["status"]), &["those of 0.1.1"]);

    scene.postgres.sql(qwerq_outbox::TABLES);
    relay.until("the outbox is bound", || scene.status()["broker_id"].is_string());
    // PostgreSQL 18 refuses to change such a table if it has a generated column.
    scene.postgres.sql(
        "alter table qwerq_outbox replica identity full; create publication cdc for all tables",
    );
    assert_eq!(scene.postgres.count("pg_attribute where attgenerated <> ''"), 0);

    scene.insert_json("a", "2");
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("a"), ["1", "2"]);
}

#[test]
fn a_wrong_shape_is_reported_at_startup() {
    let Some(scene) = Scene::new() else { return };
    for (change, expected) in [
        ("qwerq_outbox drop contract", "qwerq_outbox has no column contract"),
        ("qwerq_outbox alter id type integer", "id is int4 instead of int8"),
        ("qwerq_outbox alter sent_as set default ''", "sent_as must be nullable"),
        ("qwerq_outbox_refused drop error", "qwerq_outbox_refused has no column error"),
        ("qwerq_outbox_lease drop constraint qwerq_outbox_lease_pkey", "primary key"),
    ] {
        scene.postgres.sql(&format!("{DROP} {} alter table {change}", qwerq_outbox::TABLES));
        let error = fails(&scene.postgres.url(), 1, &["relay", "--broker", &scene.broker.broker()]);
        contains_all(&error, &[expected, "qwer-q outbox sql"]);
    }
}

#[test]
fn a_constraint_holds_one_queue_and_is_reported_with_its_detail() {
    let Some(scene) = Scene::new() else { return };
    scene.insert("a", &["1"]);
    scene.insert("b", &["1"]);
    scene.postgres.sql(
        "create table audit as select queue, id from qwerq_outbox where queue = 'a';
        alter table audit add foreign key (queue, id) references qwerq_outbox",
    );
    let relay = scene.relay_with_long_lease();
    scene.until_left(&relay, 1);
    contains_all(&relay.log(), &["on hold", "Key (queue, id)=(a, 1) is still referenced"]);
}
