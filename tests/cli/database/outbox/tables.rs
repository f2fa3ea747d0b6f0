//! Tables of 0.1.1, their migration, and tables that another tool has changed.

use super::Fixture;
use super::commands::fails;
use crate::support::cli::{contains_all, stdout};

const DROP: &str = "drop table qwerq_outbox, qwerq_outbox_refused, qwerq_outbox_lease;";

#[test]
fn old_tables_are_refused_and_their_migration_keeps_all_rows() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.postgres.sql(&format!("{DROP} {}", include_str!("tables-0.1.1.sql")));
    fixture.run_on_broker("queue create a");
    fixture.insert_json("a", "1");
    fixture.insert("a", &["2"]);
    fixture.postgres.sql(
        "insert into qwerq_outbox_refused
            (id, queue, message_id, payload, created_at, error_code, error)
        values (7, 'a', gen_random_uuid(), '3', now(), 'message-too-large', 'too large');
        insert into qwerq_outbox_lease values (true, 'a killed relay', now(), '')",
    );

    let broker = fixture.broker.broker();
    for command in [&["relay", "--broker", &broker][..], &["status"]] {
        let error = fails(&fixture.postgres.url(), 1, command);
        contains_all(&error, &["need a migration", "`qwer-q outbox sql`", "keep all rows"]);
    }
    assert_eq!(fixture.postgres.count("qwerq_outbox where sent_as is null"), 2);

    fixture.postgres.sql(&stdout(&fixture.run(&["sql"])));
    let status = fixture.status();
    assert_eq!((&status["waiting"], &status["refused"]), (&2.into(), &1.into()));

    let relay = fixture.relay();
    relay.until("the outbox is bound", || fixture.status()["broker_id"].is_string());
    // PostgreSQL 18 refuses to change such a table if it has a generated column.
    fixture.postgres.sql(
        "alter table qwerq_outbox replica identity full; create publication cdc for all tables",
    );
    assert_eq!(fixture.postgres.count("pg_attribute where attgenerated <> ''"), 0);

    assert!(fixture.run(&["retry"]).status.success());
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("a"), ["1", "2", "3"]);
}

#[test]
fn tables_of_0_1_7_need_no_migration() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.postgres.sql("alter table qwerq_outbox add bytes integer default 0");
    fixture.insert("a", &["1", "2"]);

    let relay = fixture.relay();
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("a"), ["1", "2"]);
}

#[test]
fn a_wrong_column_or_missing_primary_key_is_reported_at_startup() {
    let Some(fixture) = Fixture::new() else { return };
    for (change, expected) in [
        ("qwerq_outbox drop contract", "qwerq_outbox has no column contract"),
        ("qwerq_outbox alter id type integer", "id is int4 instead of int8"),
        ("qwerq_outbox alter sent_as set default ''", "sent_as must be nullable"),
        ("qwerq_outbox_refused drop error", "qwerq_outbox_refused has no column error"),
        ("qwerq_outbox_lease drop constraint qwerq_outbox_lease_pkey", "primary key"),
    ] {
        fixture.postgres.sql(&format!("{DROP} {} alter table {change}", qwerq_outbox::TABLES));
        let error =
            fails(&fixture.postgres.url(), 1, &["relay", "--broker", &fixture.broker.broker()]);
        contains_all(&error, &[expected, "qwer-q outbox sql"]);
    }
}

#[test]
fn a_constraint_holds_one_queue_and_is_reported_with_its_detail() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.insert("a", &["1"]);
    fixture.insert("b", &["1"]);
    fixture.postgres.sql(
        "create table audit as select queue, id from qwerq_outbox where queue = 'a';
        alter table audit add foreign key (queue, id) references qwerq_outbox",
    );
    let relay = fixture.relay_with_long_lease();
    fixture.until_outbox_has(&relay, 1);
    contains_all(&relay.log(), &["on hold", "Key (queue, id)=(a, 1) is still referenced"]);
}
