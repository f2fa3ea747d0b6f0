//! Each committed row arrives once, in the promised order, and no other row arrives.

use rustix::process::Signal;

use super::{Fixture, assert_numbers, insert, insert_numbers};
use crate::support::child::Finish;
use crate::support::relay::Relay;

/// Makes every delete fail, which stops a relay between the broker's acknowledgement and the
/// delete.
const KEEP_ROWS: &str = "create function keep() returns trigger language plpgsql as $$ begin raise 'rows are kept'; end $$;
    create trigger keep before delete on qwerq_outbox for each statement execute function keep();";

#[test]
fn a_lower_id_that_commits_late_arrives_and_an_open_transaction_delays_nothing() {
    let Some(fixture) = Fixture::new() else { return };
    let relay = fixture.relay();
    let late = fixture.session();
    let undone = fixture.session();
    late.run(&format!("begin; {}", insert("a", &["late", "later"])));
    undone.run(&format!("begin; {}", insert("a", &["rolled back"])));
    fixture.insert("a", &["early"]);
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("a"), ["early"]);
    late.run(&format!("savepoint s; {} rollback to s; commit", insert("a", &["rolled back"])));
    undone.run("rollback");
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("a"), ["early", "late", "later"]);
}

#[test]
fn a_late_commit_with_rows_on_both_sides_of_the_relays_position_keeps_its_order() {
    let Some(fixture) = Fixture::new() else { return };
    // The relay waits in the delete of its third batch until the table `gate` has a row.
    fixture.postgres.sql(
        "create table gate ();
        create function wait() returns trigger language plpgsql as $$ begin
            while not exists (select from gate) loop perform pg_sleep(0.01); end loop; return old;
        end $$;
        create trigger wait before delete on qwerq_outbox
            for each row when (old.payload = '1200') execute function wait();",
    );
    let late = fixture.session();
    late.run(&format!("begin; {}", insert("a", &["first"])));
    fixture.postgres.sql(&insert_numbers("a", 1_700));
    late.run(&format!("savepoint s; {} release s", insert("a", &["second"])));
    fixture.postgres.sql(
        "insert into qwerq_outbox (queue, payload)
        select 'a', n::text::bytea from generate_series(1701, 3000) n",
    );

    let relay =
        Relay::start(&fixture.postgres.url(), &fixture.broker.broker(), &["--lease", "60s"]);
    relay.until("it waits", || {
        fixture.postgres.count("pg_stat_activity where wait_event = 'PgSleep'") == 1
    });
    late.run("commit");
    fixture.insert("a", &["third"]);
    fixture.postgres.sql("insert into gate default values");
    fixture.until_outbox_has(&relay, 0);

    let (numbers, words): (Vec<String>, Vec<String>) =
        fixture.texts("a").into_iter().partition(|text| text.parse::<u64>().is_ok());
    assert_eq!(words, ["first", "second", "third"]);
    assert_numbers(&numbers, 3_000);
}

#[test]
fn a_backlog_does_not_keep_the_queues_before_and_after_it_waiting() {
    let Some(fixture) = Fixture::new() else { return };
    // The delete of row 1200 adds a row to two other queues. The last delete in `b` records how
    // many of them are left.
    fixture.postgres.sql(&format!(
        "create table waiting (others bigint);
        create function watch() returns trigger language plpgsql as $$ begin
            if old.payload = '1200' then {} {}
            else insert into waiting select count(*) from qwerq_outbox where queue <> 'b';
            end if; return old;
        end $$;
        create trigger watch before delete on qwerq_outbox
            for each row when (old.payload in ('1200', '20000')) execute function watch(); {}",
        insert("a", &["1"]),
        insert("c", &["1"]),
        insert_numbers("b", 20_000)
    ));
    fixture.until_outbox_has(&fixture.relay_with_long_lease(), 0);

    assert_eq!(fixture.postgres.sql("select others from waiting"), "0");
    assert_numbers(&fixture.texts("b"), 20_000);
}

#[test]
fn writers_that_lock_the_business_row_first_keep_their_order_whoever_began_first() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.run_on_broker("queue create a");
    fixture.postgres.sql("create table account (version int); insert into account values (0)");
    let first = fixture.session();
    let second = fixture.session();
    let publish =
        "insert into qwerq_outbox (queue, body) select 'a', to_json(version) from account";

    // The second writer starts earlier, has a lower transaction id and has inserted before. None of
    // that may put its row first.
    second.run(&format!("{publish} where false; {}", insert("other", &["x"])));
    second.run("begin; select txid_current()");
    for writer in [&first, &second] {
        writer.run(&format!("update account set version = version + 1; {publish}"));
    }

    second.run("commit");
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_numbers(&fixture.texts("a"), 2);
}

#[test]
fn polls_make_no_serializable_writer_fail() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.postgres.sql("create table price (cents int); insert into price values (1)");
    fixture.postgres.sql("alter database shop set default_transaction_isolation = serializable");
    let relay = fixture.relay();
    let writer = fixture.session();
    writer.run("begin; select cents from price");
    fixture.postgres.sql("update price set cents = 2");
    let lease = || fixture.postgres.sql("select until from qwerq_outbox_lease");

    // The relay polls between two renewals.
    for _ in 0..2 {
        let before = lease();
        relay.until("it renews its lease", || lease() != before);
    }

    writer.run(&format!("{} commit", insert("a", &["1"])));
    fixture.until_outbox_has(&relay, 0);
    assert_numbers(&fixture.texts("a"), 1);
}

#[test]
fn a_published_but_undeleted_row_is_stored_once_after_relay_broker_and_database_crash() {
    let Some(mut fixture) = Fixture::with(&["--dedup-max-keys", "10"]) else { return };
    fixture.postgres.sql(&format!("{KEEP_ROWS} {}", insert_numbers("a", 700)));
    fixture.postgres.restart(&["synchronous_commit=off", "wal_writer_delay=10s"]);
    let relay = fixture.relay();
    relay.until_logged("rows are kept");
    drop(relay);
    assert_numbers(&fixture.texts("a"), 500);

    fixture.crash_broker();
    fixture.postgres.restart(&[]);
    assert_eq!(
        fixture.postgres.count("qwerq_outbox where sent_as is not null"),
        500,
        "the claim has waited for the disk"
    );

    fixture.postgres.sql("drop trigger keep on qwerq_outbox");
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_numbers(&fixture.texts("a"), 700);
}

#[test]
fn rows_with_reused_ids_arrive_after_a_database_restore() {
    let Some(fixture) = Fixture::new() else { return };
    let dump = tempfile::NamedTempFile::new().expect("a temporary file");
    let run = |program: &str, flags: &[&str]| {
        let output = fixture.postgres.client(program).args(flags).arg(dump.path()).finish();
        assert!(output.status.success(), "{output:?}");
    };
    run("pg_dump", &["--clean", "--file"]);
    let relay = fixture.relay();
    fixture.insert("a", &["1", "2", "3"]);
    fixture.until_outbox_has(&relay, 0);

    // A lease restored from another machine's dump may expire far in the future.
    run("psql", &["-Xq", "-v", "ON_ERROR_STOP=1", "--file"]);
    fixture.postgres.sql(
        "insert into qwerq_outbox_lease values (true, 'gone', now() + '1 day', '')
        on conflict (only_row) do update set holder = 'gone', until = excluded.until",
    );
    assert_eq!(
        fixture
            .postgres
            .sql("insert into qwerq_outbox (queue, payload) values ('a', '4') returning id"),
        "1"
    );

    fixture.until_outbox_has(&relay, 0);
    relay.until("it has the lease again", || {
        fixture.postgres.count("qwerq_outbox_lease where holder = 'gone'") == 0
    });
    assert_numbers(&fixture.texts("a"), 4);
}

#[test]
fn one_relay_is_active_and_the_standby_takes_over_after_a_graceful_shutdown() {
    let Some(fixture) = Fixture::new() else { return };
    let start = |lease: &str| {
        Relay::start(&fixture.postgres.url(), &fixture.broker.broker(), &["--lease", lease])
    };
    let mut first = start("1m");
    first.until_logged("this relay is active");
    let second = start("1s");
    second.until_logged("stands by");
    fixture.insert("a", &["1"]);
    first.until("it has sent the row", || first.metric("sent_rows_total") == 1.0);
    assert_eq!(
        (first.metric("working"), second.metric("working"), second.get("/readyz").0),
        (1.0, 0.0, 200)
    );
    assert!(
        fixture.status()["relay"]
            .as_str()
            .is_some_and(|name| name.contains(&format!("process {} ", first.pid())))
    );
    assert!(first.terminate().success());
    assert_eq!(fixture.postgres.count("qwerq_outbox_lease where until > now() + '2s'"), 0);

    fixture.insert("a", &["2"]);
    fixture.until_outbox_has(&second, 0);
    assert_numbers(&fixture.texts("a"), 2);
}

#[test]
fn a_relay_that_was_frozen_is_replaced_and_stands_by_when_it_wakes() {
    let Some(fixture) = Fixture::new() else { return };
    let first = fixture.relay();
    first.until_logged("this relay is active");
    fixture.postgres.sql(&insert_numbers("a", 3_000));
    first.signal(Signal::STOP);
    let second =
        Relay::start(&fixture.postgres.url(), &fixture.broker.broker(), &["--lease", "1m"]);
    second.until_logged("this relay is active");
    fixture.until_outbox_has(&second, 0);
    first.signal(Signal::CONT);
    first.until_logged("stands by");
    assert_numbers(&fixture.texts("a"), 3_000);
}

#[test]
fn a_relay_that_cannot_reach_the_broker_leaves_the_work_to_one_that_can() {
    let Some(fixture) = Fixture::new() else { return };
    let first = Relay::start(
        &fixture.postgres.url(),
        &fixture.link.address.to_string(),
        &["--lease", "1m"],
    );
    first.until_logged("this relay is active");
    let second =
        Relay::start(&fixture.postgres.url(), &fixture.broker.broker(), &["--lease", "1s"]);
    // Drop the existing connections, and send new ones to a port that is not a broker.
    fixture.link.forward_to(second.http);
    fixture.link.heal();
    first.until("it is not ready", || {
        first.get("/readyz") == (503, "no connection to the broker\n".to_owned())
    });
    assert_eq!(first.get("/healthz").0, 200);
    fixture.insert("a", &["1"]);
    fixture.until_outbox_has(&second, 0);
    assert_numbers(&fixture.texts("a"), 1);
}
