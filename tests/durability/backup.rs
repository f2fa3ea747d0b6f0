//! `qwer-q backup` and `qwer-q restore`: contents, destinations and refusals. `backup_load.rs`
//! tests backups under load.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};

use crate::damage::{doctor, find_in_files, findings, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout, words};
use crate::support::http::{Answer, ask};
use crate::support::memory::own_bytes;
use crate::support::patience::until;
use crate::support::raw::{Raw, header};
use crate::support::regions;

const LAST_BACKUP: &str = "qwerq_last_backup_timestamp_seconds";

/// The admin token of the brokers that have tokens.
const ADMIN: &str = "s3cret";

/// A hundred years.
const LONG_MS: u64 = 100 * 365 * 24 * 3_600_000;

/// Runs `qwer-q restore` with these bytes on its stdin.
fn restore(file: &[u8], args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command
        .args(["restore", "--from", "-"])
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    // The command may fail before it has read everything.
    let _ = child.stdin.take().expect("stdin is piped").write_all(file);
    child.finish()
}

fn refused(file: &[u8], args: &[&str]) -> String {
    let output = restore(file, args);
    assert_eq!(
        (output.status.code(), stdout(&output).as_str()),
        (Some(1), ""),
        "{}",
        stderr(&output)
    );
    stderr(&output)
}

/// Returns the report of `restore --json`.
fn contents(file: &[u8], args: &[&str]) -> Value {
    let output = restore(file, &[args, &["--json"]].concat());
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", stderr(&output)))
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a temporary directory has a plain name")
}

fn piped(broker: &Broker) -> Vec<u8> {
    let output = broker.run(&["backup", "--to", "-"]);
    assert!(output.status.success(), "{}", stderr(&output));
    output.stdout
}

fn rest(broker: &Broker, token: &str, method: &str, path: &str, body: &Value) -> Answer {
    let bearer = format!("Bearer {token}");
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let headers = [("content-type", "application/json"), ("authorization", &bearer)];
    ask(broker.http, method, &format!("/api/v1{path}"), &headers, body.as_bytes())
}

/// Returns a broker with every kind of stored data, and the secret of its token `shop`.
fn populated_broker() -> (Broker, String) {
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", ADMIN)]);
    let send = |method, path: &str, body: Value| rest(&broker, ADMIN, method, path, &body).ok();
    send(
        "PUT",
        "/queues/orders",
        json!({"dedup_window_ms": LONG_MS, "retry_backoff_first_ms": 1, "retry_backoff_max_ms": 1}),
    );
    send(
        "POST",
        "/schemas/orders",
        json!({"files": {"o.proto": "syntax = \"proto3\"; message Order { string id = 1; }"}}),
    );
    send("PUT", "/queues/orders/groups/billing", json!({}));
    for id in ["acked", "rejected", "failed", "waiting"] {
        send("POST", "/queues/orders/messages", json!({"body": {"id": id}, "idempotency_key": id}));
    }

    for how in ["ack", "reject", "nack"] {
        let fetched = send("POST", "/queues/orders/fetch", json!({"group": "billing", "max": 1}));
        send(
            "POST",
            &format!("/queues/orders/{how}"),
            json!({"lease_ids": [fetched["messages"][0]["lease_id"]]}),
        );
    }

    send("POST", "/queues/later/messages", json!({"payload_text": "delayed", "delay_ms": LONG_MS}));
    send("PUT", "/queues/log", json!({"mode": "stream", "max_age_ms": 0}));
    send("POST", "/queues/log/messages", json!({"payload_text": "x".repeat(2_000)}));
    let token = send(
        "POST",
        "/tokens",
        json!({"name": "shop", "rights": [{"right": "publish", "queues": "orders"}]}),
    );
    let secret = token["secret"].as_str().expect("a secret").to_owned();
    (broker, secret)
}

/// Restores a backup of [`populated_broker`], and checks that nothing is missing.
fn restores_whole(file: &[u8]) {
    let home = tempfile::tempdir().expect("a temporary directory");
    // Imitate the root of a new file system.
    fs::create_dir(home.path().join("lost+found")).expect("writable");
    let said = contents(file, &["--data-dir", text(home.path())]);
    let counts =
        ["queues", "messages", "tokens", "expiring", "damaged"].map(|name| said[name].clone());
    assert_eq!(counts, [json!(4), json!(5), json!(1), json!(0), json!([])], "{said}");
    assert_eq!(findings(&doctor(home.path(), &[], 0)), &[] as &[Value]);

    let broker = Broker::start_via(
        crate::run::runner(&format!("--auth-token {ADMIN}")),
        home.path().to_owned(),
    );
    let get = |path: &str| rest(&broker, ADMIN, "GET", path, &Value::Null).ok();
    let post = |path: &str, body: Value| rest(&broker, ADMIN, "POST", path, &body);
    let fetched = post("/queues/orders/fetch", json!({"group": "billing", "max": 1})).ok();
    let first = &fetched["messages"][0];
    let other = &post("/queues/orders/fetch", json!({"group": "billing", "wait_ms": 60_000})).ok();
    let mut delivered = [first, &other["messages"][0]]
        .map(|message| format!("{} {}", message["body"]["id"], message["attempt"]));
    delivered.sort();
    assert_eq!(delivered, ["\"failed\" 2", "\"waiting\" 1"]);
    assert_eq!(get("/queues/orders")["depth"], 2);

    contains_all(&get("/queues/orders/dlq").to_string(), &["rejected", "billing"]);
    assert_eq!(
        post("/queues/orders/messages", json!({"body": {"id": "x"}, "idempotency_key": "acked"}))
            .ok()["duplicate"],
        true
    );
    assert_eq!(post("/queues/orders/messages", json!({"payload_text": "no protobuf"})).status, 422);
    assert_eq!(
        (&get("/queues/later")["delayed"], &get("/queues/log")["bytes"]),
        (&json!(1), &json!(2_000))
    );
    assert_eq!(get("/tokens/shop")["name"], "shop");

    contains_all(
        &get("/audit").to_string(),
        &["contract.register", "token.create", "backup.begin", "backup.restore"],
    );
}

#[test]
fn a_backup_by_rest_needs_an_admin_and_holds_everything() {
    let (broker, shop) = populated_broker();
    rest(&broker, &shop, "GET", "/backup", &Value::Null).problem(403, "forbidden");
    let backup = rest(&broker, ADMIN, "GET", "/backup", &Value::Null);
    assert_eq!(
        (backup.status, backup.header("content-type")),
        (200, Some("application/octet-stream"))
    );
    contains_all(
        &rest(&broker, ADMIN, "GET", "/audit", &Value::Null).ok().to_string(),
        &["backup.end", &backup.body.len().to_string()],
    );
    restores_whole(&backup.body);
}

#[test]
fn a_format_1_backup_restores_completely() {
    let sample = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/stored/format-1.qwerq");
    if !sample.exists() && std::env::var_os("QWERQ_BLESS").is_some() {
        fs::write(&sample, rest(&populated_broker().0, ADMIN, "GET", "/backup", &Value::Null).body)
            .expect("writable");
    }
    restores_whole(&fs::read(sample).expect("the sample is there"));
}

#[test]
fn a_backup_file_is_atomic_and_private_and_its_timestamp_survives_a_restart() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let file = home.path().join("shop.qwerq");
    Raw::hello(broker.address).publish_payloads("orders", &[b"one"]);
    assert_eq!(broker.metric(LAST_BACKUP), 0.0);

    contains_all(
        &run_ok(&broker, &["backup", "--to", text(&file)]),
        &["1 queue with 1 message", "shop.qwerq"],
    );
    assert_eq!(fs::metadata(&file).expect("it is there").permissions().mode() & 0o777, 0o600);

    let status = run_ok(&broker, &["status"]);
    let at_format = status.find("; data: format ").expect("`status` prints the format");
    let data_format = status[at_format..].lines().next().expect("a line");
    contains_all(
        &run_ok(&broker, &["restore", "--from", text(&file), "--check"]),
        &["1 message", "0 messages will expire", "is intact", data_format],
    );
    let at = broker.metric(LAST_BACKUP);
    let whole = fs::read(&file).expect("it is there");
    assert!(at > 1.7e9, "{at}");

    // Another backup is running, so this one fails. It leaves no partial file, and keeps the
    // previous one.
    let mut other = Raw::hello(broker.address);
    other.send(qwerq_proto::Opcode::Backup, Some(1), &qwerq_proto::wire::Backup::default());
    other.next().expect("the first part");
    contains_all(
        &fails(&broker, 1, &["backup", "--to", text(&file)]),
        &["another backup is running"],
    );
    assert_eq!(
        (
            fs::read_dir(home.path()).expect("a folder").count(),
            fs::read(&file).expect("it is there")
        ),
        (1, whole)
    );

    contains_all(&fails(&broker, 2, &["backup", "--to", text(home.path())]), &["is a directory"]);
    contains_all(
        &fails(&broker, 1, &["backup", "--to", text(&file.join("x"))]),
        &["cannot write the backup"],
    );

    broker.kill();
    broker.restart();
    assert_eq!(broker.metric(LAST_BACKUP), at, "a backup that has not ended does not count");
    let actions: Vec<Value> = json_lines(&broker, &["audit", "--json"])
        .iter()
        .map(|record| record["action"].clone())
        .collect();
    assert_eq!(actions[..3], ["backup.begin", "backup.end", "backup.begin"]);
}

#[test]
fn a_damaged_backup_is_refused_and_an_unfinished_restore_blocks_startup() {
    let broker = Broker::start(&[]);
    Raw::hello(broker.address).publish_payloads("orders", &[&[7_u8; 700_000][..]; 4]);
    let file = piped(&broker);
    let home = tempfile::tempdir().expect("a temporary directory");
    let data = home.path().join("data");
    let into = ["--data-dir", text(&data)];
    contains_all(&refused(b"", &into), &["it is empty"]);
    contains_all(&refused(b"{\"detail\": \"forbidden\"}", &into), &["not a backup"]);
    contains_all(&refused(b"\x28\xb5\x2f\xfd and so on", &into), &["zstd -dc"]);
    let serve = || {
        Command::new(binary())
            .args(["serve", "--port", "0", "--metrics-port", "0"])
            .args(into)
            .finish()
    };
    contains_all(&stderr(&serve()), &["is unfinished"]);
    let mut damaged = file.clone();
    damaged[2_000_000] ^= 4;
    contains_all(&refused(&damaged, &["--check"]), &["damaged at byte 140"]);
    contains_all(&refused(&file[..2_000_000], &into), &["truncated", "byte 2000000"]);

    let serve = serve();
    assert_eq!(serve.status.code(), Some(1));
    contains_all(&stderr(&serve), &["is unfinished", "qwer-q restore"]);
    assert_eq!(contents(&file, &into)["messages"], 4);
    contains_all(&refused(&file, &into), &["has the data of a broker"]);
    contains_all(&refused(&file, &["--data-dir", text(broker.data())]), &["in use"]);
    assert_eq!(Raw::hello(Broker::start_via(Vec::new(), data).address).stored("orders").len(), 4);
}

#[test]
fn restore_and_compact_leave_other_files_where_they_are() {
    let broker = Broker::start(&[]);
    Raw::hello(broker.address).publish_payloads("orders", &[b"one"]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let into = ["--data-dir", text(home.path())];
    let folders =
        ["journal", "store", "restoring", "rebuilding"].map(|name| home.path().join(name));
    for folder in &folders {
        fs::create_dir(folder)
            .and_then(|()| fs::write(folder.join("notes"), "mine"))
            .expect("writable");
    }

    fs::set_permissions(&folders[0], fs::Permissions::from_mode(0o700)).expect("it is ours");
    let compact = || Command::new(binary()).arg("compact").args(into).finish();
    assert_eq!(compact().status.code(), Some(1), "there is no data yet");
    assert_eq!(contents(&piped(&broker), &into)["messages"], 1);
    assert!(compact().status.success());
    assert_eq!(
        Raw::hello(Broker::start_via(Vec::new(), home.path().to_owned()).address)
            .stored("orders")
            .len(),
        1
    );
    assert!(folders.iter().all(|folder| folder.join("notes").exists()));
    assert_eq!(fs::metadata(&folders[0]).expect("it is there").permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_backup_follows_a_dangling_symlink() {
    let broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let link = home.path().join("latest.qwerq");
    std::os::unix::fs::symlink("monday.qwerq", &link).expect("writable");
    run_ok(&broker, &["backup", "--to", text(&link)]);
    assert!(link.is_symlink() && home.path().join("monday.qwerq").is_file());
    contains_all(
        &fails(&broker, 2, &["backup", "--to", text(&home.path().join("new/"))]),
        &["is a directory"],
    );
}

#[test]
fn a_backup_corrects_one_flipped_bit_and_lists_worse_damage_as_a_dead_letter() {
    let mut broker = Broker::start(&[]);
    let payloads: [&[u8]; 3] =
        [b"a sound message", b"one with a flipped bit", b"one that is beyond repair"];
    Raw::hello(broker.address).publish_payloads("orders", &payloads);
    // The backup's checkpoint moves the messages to the store.
    piped(&broker);
    assert_eq!(broker.terminate().code(), Some(0));
    for (payload, mask) in [(payloads[1], 0x01), (payloads[2], 0xff)] {
        for (path, at) in find_in_files(&broker.data().join("store"), payload) {
            flip_bits(&path, at as u64, mask);
        }
    }

    broker.restart();
    let backup = broker.run(&["backup", "--to", "-"]);
    assert!(backup.status.success(), "{}", stderr(&backup));
    contains_all(&stderr(&backup), &["damaged", "queue orders, message 2"]);

    let home = tempfile::tempdir().expect("a temporary directory");
    let said = contents(&backup.stdout, &["--data-dir", text(home.path())]);
    assert_eq!(
        said["damaged"],
        json!([{"queue": "orders", "delayed": false, "first": 2, "last": 2}])
    );
    assert_eq!(
        findings(&doctor(home.path(), &[], 0)),
        &[] as &[Value],
        "a cluster can begin only without damage"
    );
    assert_eq!(fs::read_dir(home.path()).expect("a folder").count(), 2, "no old files stay");

    let restored = Broker::start_via(Vec::new(), home.path().to_owned());
    let mut raw = Raw::hello(restored.address);
    assert_eq!(
        raw.stored("orders").iter().map(|message| &message.payload[..]).collect::<Vec<_>>(),
        payloads[..2]
    );
    assert_eq!(header(&raw.dead_letters("orders")[0], "qwerq-reason"), Some("damaged"));
}

#[test]
fn the_check_counts_the_messages_that_have_expired_since_the_backup() {
    let broker = Broker::start(&[]);
    // Double the time to live until the backup is fast enough to contain both messages.
    let with_both = (0..).find_map(|doubled| {
        let messages = json!([{"payload_text": "brief", "ttl_ms": 500 << doubled}, {"payload_text": "lasting", "ttl_ms": LONG_MS}]);
        rest(&broker, "", "POST", "/queues/orders/messages", &messages).ok();
        let file = piped(&broker);
        run_ok(&broker, &["queue", "purge", "orders", "--yes"]);
        (contents(&file, &["--check"])["messages"] == 2).then_some(file)
    });
    let file = with_both.expect("it went on until the backup had both");
    until("the brief one counts as expired", || contents(&file, &["--check"])["expiring"] == 1);
}

#[test]
fn a_restore_lists_overdue_schedules_and_can_pause_or_skip_them() {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &[
            "schedule", "create", "payout", "-q", "jobs", "--every", "1s", "--missed", "all",
            "--body", "pay",
        ],
    );
    let file = piped(&broker);
    let due = |said: &Value| said["due_schedules"][0]["times"].as_u64().unwrap_or(0);
    until("the schedule has been due twice", || due(&contents(&file, &["--check"])) >= 2);
    contains_all(
        &stdout(&restore(&file, &["--check", "--schedules", "catch-up"])),
        &["schedule payout of queue jobs", "will run again"],
    );
    for (flags, how) in [(&["--schedules", "pause"][..], "pause"), (&[], "from-now")] {
        let is_paused = how == "pause";
        let home = tempfile::tempdir().expect("a temporary directory");
        let said = contents(&file, &[&["--data-dir", text(home.path())], flags].concat());
        let restored = Broker::start_via(Vec::new(), home.path().to_owned());
        let schedule =
            json_lines(&restored, &["schedule", "info", "payout", "-q", "jobs", "--json"])
                .remove(0);
        assert_eq!(schedule["paused"], is_paused, "{schedule}");
        assert!(is_paused || schedule["dropped"].as_u64() >= Some(due(&said)), "{schedule}");
        contains_all(&run_ok(&restored, &["audit", "--json"]), &["backup.restore", how]);
    }
}

/// Restores a backup, and starts a broker on it.
fn restored_in(home: &Path, file: &[u8]) -> Broker {
    contents(file, &["--data-dir", text(home)]);
    Broker::start_via(Vec::new(), home.to_owned())
}

#[test]
fn a_restored_stream_reuses_no_offset_and_has_no_gap() {
    let run = |broker: &Broker, line: &str| run_ok(broker, &words(line));
    let publish = |broker: &Broker| {
        let results = Raw::hello(broker.address).publish_payloads("log", &[&b"event"[..]; 3]);
        assert!(results.iter().all(|result| result.error.is_none()), "{results:?}");
        Raw::hello(broker.address).info("log").next_seq
    };
    let page = |broker: &Broker, from: u64| -> Value {
        let path = format!("/api/v1/streams/log/messages?from=offset={from}");
        serde_json::from_str(&broker.get(&path).1).expect("REST answers with JSON")
    };
    let original = Broker::start(&[]);
    run(&original, "queue create log --mode stream --max-messages 9");
    publish(&original);
    run(&original, "group create behind -q log");
    run(&original, "group create current -q log --from end");
    let file = piped(&original);
    let lost = publish(&original);

    let homes = [(); 3].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let first = restored_in(homes[0].path(), &file);
    assert_eq!(page(&first, lost)["skipped"], Value::Null);
    let used = publish(&first);
    let second = restored_in(homes[1].path(), &file);
    assert!(Raw::hello(second.address).info("log").next_seq > used);
    publish(&second);

    let mut third = restored_in(homes[2].path(), &piped(&second));
    assert!(publish(&third) < 1 << 53);
    third.kill();
    assert_eq!(findings(&doctor(homes[2].path(), &[], 0)), [] as [Value; 0]);
    third.restart();
    for (from, count) in [(0, 9), (lost, 6), (used, 6)] {
        let page = page(&third, from);
        assert_eq!(page["messages"].as_array().map(Vec::len), Some(count), "{page}");
        assert!(page["skipped"].is_null(), "{page}");
    }

    let mut raw = Raw::hello(third.address);
    let lags: Vec<_> = raw.info("log").groups.iter().map(|group| group.lag).collect();
    assert_eq!(lags, [9, 6]);
    assert_eq!(
        json_lines(&third, &words("message list log -g behind --state waiting --json")).len(),
        9
    );
    for (group, count) in [("behind", 9), ("current", 6)] {
        let messages = regions::fetch(&mut raw, "log", group);
        assert_eq!(messages.iter().map(|it| it.skipped).collect::<Vec<_>>(), vec![0; count]);
        let replay = third.run(&words(&format!("group seek log -g {group} --from beginning")));
        assert!(replay.status.success() && !stderr(&replay).contains("warning"), "{replay:?}");
        run(&third, &format!("group seek log -g {group} --from end --yes"));
    }
    contains_all(&run(&third, "status --check"), &["No problems"]);

    // Retention and the dashboard cross the unused offsets in a few steps.
    contains_all(&third.get("/queues/log").1, &["event"]);
    publish(&third);
    publish(&third);
    until("the events of both backups are deleted", || raw.info("log").depth == 9);
    assert_eq!(page(&third, 0)["skipped"], 6);
}

#[test]
fn restored_data_fits_the_size_that_check_reports() {
    use std::os::unix::fs::MetadataExt;
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    for _ in 0..8 {
        raw.publish_payloads("orders", &[&[7_u8; 16 << 10][..]; 128]);
    }
    let file = piped(&broker);
    let home = tempfile::tempdir().expect("a temporary directory");
    let said = contents(&file, &["--check"])["disk_bytes"].as_u64().expect("a size");
    contents(&file, &["--data-dir", text(home.path())]);
    let taken = |folder: &str| -> u64 {
        let files = fs::read_dir(home.path().join(folder)).expect("it was made").flatten();
        files.map(|file| file.metadata().expect("it is ours").blocks() * 512).sum()
    };
    let store = taken("store");
    let all = store + taken("journal");
    assert!(all <= said && store < file.len() as u64 * 103 / 100, "{store} and {all} of {said}");
    let restored = Broker::start_via(Vec::new(), home.path().to_owned());
    assert_eq!(rest(&restored, "", "GET", "/queues/orders", &Value::Null).ok()["depth"], 1_024);
}

#[test]
fn repeated_backups_reuse_their_memory() {
    // This is glibc's limit on two cores.
    let broker = Broker::start_with(&[], &[("MALLOC_ARENA_MAX", "16")]);
    let mut raw = Raw::hello(broker.address);
    for _ in 0..10 {
        raw.publish_payloads("q", &[&[b'.'; 500][..]; 1_000]);
    }
    let memory_after = |backups: usize| {
        for _ in 0..backups {
            run_ok(&broker, &["backup", "--to", "/dev/null"]);
        }
        own_bytes(&broker)
    };

    let before = memory_after(2);
    let after = memory_after(14);
    assert!(after < before + (20 << 20), "{before} bytes grew to {after}");
}
