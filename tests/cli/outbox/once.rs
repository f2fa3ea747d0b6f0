//! Each committed row arrives once, in the promised order, and no other row arrives.

use rustix::process::Signal;

use super::{Scene, assert_numbers, insert, insert_numbers};
use crate::support::child::Finish;
use crate::support::relay::Relay;

/// Makes each delete fail, so that a relay stays between the broker's answer and the delete.
const KEEP_ROWS: &str = "create function keep() returns trigger language plpgsql as $$ begin raise 'rows are kept'; end $$;
    create trigger keep before delete on qwerq_outbox for each statement execute function keep();";

#[test]
fn a_lower_id_that_commits_late_arrives_and_an_open_transaction_delays_nothing() {
    let Some(scene) = Scene::new() else { return };
    let relay = scene.relay();
    let late = scene.session();
    let undone = scene.session();
    late.run(&format!("begin; {}", insert("a", &["late", "later"])));
    undone.run(&format!("begin; {}", insert("a", &["rolled back"])));
    scene.insert("a", &["early"]);
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("a"), ["early"]);
    late.run(&format!("savepoint s; {} rollback to s; commit", insert("a", &["rolled back"])));
    undone.run("rollback");
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("a"), ["early", "late", "later"]);
}

#[test]
fn writers_that_lock_the_business_row_first_keep_their_order_whoever_began_first() {
    let Some(scene) = Scene::new() else { return };
    scene.tell("queue create a");
    scene.postgres.sql("create table account (version int); insert into account values (0)");
    let first = scene.session();
    let second = scene.session();
    let publish =
        "insert into qwerq_outbox (queue, body) select 'a', to_json(version) from account";

    // An earlier start, a lower transaction id and earlier rows of its session give the second
    // writer no earlier place.
    second.run(&format!("{publish} where false; {}", insert("other", &["x"])));
    second.run("begin; select txid_current()");
    for writer in [&first, &second] {
        writer.run(&format!("update account set version = version + 1; {publish}"));
    }

    second.run("commit");
    scene.until_left(&scene.relay(), 0);
    assert_numbers(&scene.texts("a"), 2);
}

#[test]
fn polls_make_no_serializable_writer_fail() {
    let Some(scene) = Scene::new() else { return };
    scene.postgres.sql("create table price (cents int); insert into price values (1)");
    scene.postgres.sql("alter database shop set default_transaction_isolation = serializable");
    let relay = scene.relay();
    let writer = scene.session();
    writer.run("begin; select cents from price");
    scene.postgres.sql("update price set cents = 2");
    let lease = || scene.postgres.sql("select until from qwerq_outbox_lease");

    // The relay polls between two renewals.
    for _ in 0..2 {
        let before = lease();
        relay.until("it renews its lease", || lease() != before);
    }

    writer.run(&format!("{} commit", insert("a", &["1"])));
    scene.until_left(&relay, 0);
    assert_numbers(&scene.texts("a"), 1);
}

#[test]
fn a_row_that_was_published_and_not_deleted_is_stored_once_through_crashes_of_all_three() {
    let Some(mut scene) = Scene::with(&["--dedup-max-keys", "10"]) else { return };
    scene.postgres.sql(&format!("{KEEP_ROWS} {}", insert_numbers("a", 700)));
    scene.postgres.restart(&["synchronous_commit=off", "wal_writer_delay=10s"]);
    let relay = scene.relay();
    relay.until_logged("rows are kept");
    drop(relay);
    assert_numbers(&scene.texts("a"), 500);

    scene.crash_broker();
    scene.postgres.restart(&[]);
    assert_eq!(
        scene.postgres.count("qwerq_outbox where sent_as is not null"),
        500,
        "the claim has waited for the disk"
    );

    scene.postgres.sql("drop trigger keep on qwerq_outbox");
    scene.until_left(&scene.relay(), 0);
    assert_numbers(&scene.texts("a"), 700);
}

#[test]
fn nothing_depends_on_the_ids_before_a_restore() {
    let Some(scene) = Scene::new() else { return };
    let dump = tempfile::NamedTempFile::new().expect("a temporary file");
    let run = |program: &str, flags: &[&str]| {
        let output = scene.postgres.client(program).args(flags).arg(dump.path()).finish();
        assert!(output.status.success(), "{output:?}");
    };
    run("pg_dump", &["--clean", "--file"]);
    let relay = scene.relay();
    scene.insert("a", &["1", "2", "3"]);
    scene.until_left(&relay, 0);

    // The lease in the dump of another machine may end far in the future.
    run("psql", &["-Xq", "-v", "ON_ERROR_STOP=1", "--file"]);
    scene.postgres.sql(
        "insert into qwerq_outbox_lease values (true, 'gone', now() + '1 day', '')
        on conflict (only_row) do update set holder = 'gone', until = excluded.until",
    );
    assert_eq!(
        scene
            .postgres
            .sql("insert into qwerq_outbox (queue, payload) values ('a', '4') returning id"),
        "1"
    );

    scene.until_left(&relay, 0);
    relay.until("it has the lease again", || {
        scene.postgres.count("qwerq_outbox_lease where holder = 'gone'") == 0
    });
    assert_numbers(&scene.texts("a"), 4);
}

#[test]
fn one_relay_works_and_the_next_takes_over_at_once_after_a_clean_stop() {
    let Some(scene) = Scene::new() else { return };
    let start = |lease: &str| {
        Relay::start(&scene.postgres.url(), &scene.broker.broker(), &["--lease", lease])
    };
    let mut first = start("1m");
    first.until_logged("this relay is active");
    let second = start("1s");
    second.until_logged("stands by");
    scene.insert("a", &["1"]);
    first.until("it has sent the row", || first.metric("sent_rows_total") == 1.0);
    assert_eq!(
        (first.metric("working"), second.metric("working"), second.get("/readyz").0),
        (1.0, 0.0, 200)
    );
    assert!(
        scene.status()["relay"]
            .as_str()
            .is_some_and(|name| name.contains(&format!("process {} ", first.pid())))
    );
    assert!(first.terminate().success());
    assert_eq!(scene.postgres.count("qwerq_outbox_lease where until > now() + '2s'"), 0);

    scene.insert("a", &["2"]);
    scene.until_left(&second, 0);
    assert_numbers(&scene.texts("a"), 2);
}

#[test]
fn a_relay_that_was_frozen_is_replaced_and_stands_by_when_it_wakes() {
    let Some(scene) = Scene::new() else { return };
    let first = scene.relay();
    first.until_logged("this relay is active");
    scene.postgres.sql(&insert_numbers("a", 3_000));
    first.signal(Signal::STOP);
    let second = Relay::start(&scene.postgres.url(), &scene.broker.broker(), &["--lease", "1m"]);
    second.until_logged("this relay is active");
    scene.until_left(&second, 0);
    first.signal(Signal::CONT);
    first.until_logged("stands by");
    assert_numbers(&scene.texts("a"), 3_000);
}

#[test]
fn a_relay_that_cannot_reach_the_broker_leaves_the_work_to_one_that_can() {
    let Some(scene) = Scene::new() else { return };
    let first =
        Relay::start(&scene.postgres.url(), &scene.link.address.to_string(), &["--lease", "1m"]);
    first.until_logged("this relay is active");
    let second = Relay::start(&scene.postgres.url(), &scene.broker.broker(), &["--lease", "1s"]);
    // It ends the connections, and no new one passes.
    scene.link.forward_to(second.http);
    scene.link.heal();
    first.until("it is not ready", || {
        first.get("/readyz") == (503, "no connection to the broker\n".to_owned())
    });
    assert_eq!(first.get("/healthz").0, 200);
    scene.insert("a", &["1"]);
    scene.until_left(&second, 0);
    assert_numbers(&scene.texts("a"), 1);
}
