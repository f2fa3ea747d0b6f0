//! Dead letter handlers: which letters they receive, and that they change nothing else.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, run_ok, stdout, words};
use crate::support::groups::{MAILER, OPS, connected, create_tokens};
use crate::support::handlers::{fail, handle, handler, register, reject_next, subscribed, waiting};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

/// Starts a broker, and runs commands on it.
fn start(commands: &[&str]) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    for command in commands {
        run_ok(&broker, &words(command));
    }
    let raw = Raw::hello(broker.address);
    (broker, raw)
}

#[test]
fn exceptions_timeouts_lost_workers_and_expiry_are_all_reported() {
    let (broker, mut raw) = start(&["queue create q --max-deliveries 1 --on-expiry dlq"]);
    let mut reports = subscribed(broker.address, "q", "g");
    let mut next_cause = || {
        let report = reports.take_one();
        reports.ack(&report);
        assert_eq!((header(&report, "qwerq-source-queue"), report.attempt), (Some("q"), 1));
        let [reason, error] = ["qwerq-reason", "qwerq-error"].map(|name| header(&report, name));
        format!("{}: {}", reason.expect("a reason"), error.expect("an error"))
    };

    fail(&mut raw, "q", "g", "rejected");
    assert_eq!(next_cause(), "rejected: no luck");

    raw.publish_payloads("q", &[b"crashes"]);
    let mut worker = Raw::hello(broker.address);
    worker.consume("q", "g", 1);
    worker.take_one();
    drop(worker);
    assert_eq!(next_cause(), "max-deliveries: the consumer's connection ended");

    raw.publish_payloads("q", &[b"hangs"]);
    let fetch = wire::Fetch {
        queue: "q".to_owned(),
        group: "g".to_owned(),
        visibility_timeout_ms: 50,
        ..wire::Fetch::default()
    };
    let _: wire::Fetched = raw.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
    assert_eq!(next_cause(), "max-deliveries: the lease ran out");

    let items = vec![wire::PublishItem { ttl_ms: Some(1), ..wire::PublishItem::default() }];
    raw.publish(&wire::Publish { queue: "q".to_owned(), items, ..wire::Publish::default() });
    assert!(next_cause().starts_with("expired"));
    assert_eq!(raw.dead_letters("q").len(), 4);
}

#[test]
fn existing_letters_are_reported_once_and_stay_as_they_are() {
    let (broker, mut raw) = start(&[]);
    fail(&mut raw, "q", "", "one");
    fail(&mut raw, "q", "", "two");
    let visible = || {
        let lines = ["queue list", "group list q", "group list q.dlq", "dlq list q --json"]
            .map(|command| stdout(&broker.run(&words(command))).lines().count());

        let folder = tempfile::tempdir().unwrap();
        run_ok(&broker, &["export", "--output", folder.path().to_str().unwrap()]);
        (lines, std::fs::read_to_string(folder.path().join("qwerq.toml")).unwrap())
    };
    let before = (visible(), raw.dead_letters("q"));

    let mut reports = subscribed(broker.address, "q", "");
    assert_eq!(handle(&mut reports, 2), ["one", "two"]);
    assert_eq!((visible(), raw.dead_letters("q")), before);

    register(&mut raw, "q", "");
    assert_eq!(waiting(&mut raw, "q", "default"), 0);

    let mut consumer = Raw::hello(broker.address);
    consumer.consume("q.dlq", "", 1);
    assert_eq!(handle(&mut consumer, 2), ["one", "two"]);
    assert_eq!(raw.info("q.dlq").depth, 0);
}

#[test]
fn more_old_letters_than_one_step_copies_are_all_reported() {
    let (broker, mut raw) = start(&["queue create q --message-ttl 1ms --on-expiry dlq"]);
    raw.publish_payloads("q", &[b"old".as_slice(); 2_500]);
    until("all have expired", || raw.info("q").depth == 0);

    let mut reports = Raw::hello(broker.address);
    reports.consume_as(&wire::Consume { prefetch: 5_000, ..handler("q", "g") });
    reports.take(2_500);
    assert_eq!(waiting(&mut raw, "q", "g"), 2_500);
}

#[test]
fn a_letter_is_reported_even_if_it_is_redriven_purged_or_consumed_first() {
    let (broker, mut raw) = start(&[]);
    register(&mut raw, "q", "g");
    fail(&mut raw, "q", "g", "dies twice");
    run_ok(&broker, &words("dlq redrive q"));
    reject_next(&mut raw, "q", "g");
    run_ok(&broker, &words("dlq purge q --yes"));

    let mut consumer = Raw::hello(broker.address);
    consumer.consume("q.dlq", "", 1);
    fail(&mut raw, "q", "g", "consumed");
    handle(&mut consumer, 1);

    let mut reports = subscribed(broker.address, "q", "g");
    assert_eq!(handle(&mut reports, 3), ["consumed", "dies twice", "dies twice"]);
}

#[test]
fn a_shared_dead_letter_queue_reports_only_the_letters_of_the_queue_and_group() {
    let (_broker, mut raw) = start(&[
        "queue create failed",
        "queue create a --dead-letter-queue failed",
        "queue create b --dead-letter-queue failed --mode stream",
        "group create a -g x",
        "group create a -g y",
        "group create b -g x",
    ]);
    let handlers = [("a", "x"), ("a", "y"), ("b", "x")];
    fail(&mut raw, "a", "x", "old");
    fail(&mut raw, "b", "x", "old");
    raw.publish_payloads("failed", &[b"no dead letter"]);
    for (queue, group) in &handlers {
        register(&mut raw, queue, group);
    }
    reject_next(&mut raw, "a", "y");
    fail(&mut raw, "b", "x", "new");

    assert_eq!(handlers.map(|(queue, group)| waiting(&mut raw, queue, group)), [1, 1, 2]);
    assert_eq!(raw.info("failed").depth, 5);

    raw.send(Opcode::Consume, None, &handler("b", ""));
    raw.expect_error("invalid-argument");
}

#[test]
fn a_letter_without_a_group_is_reported_to_each_group_whose_filter_accepts_it() {
    let (broker, mut raw) = start(&["queue create q --on-invalid dlq"]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let proto = home.path().join("m.proto");
    std::fs::write(&proto, "syntax = 'proto3'; package t; message M { string region = 1; }")
        .expect("it is writable");
    let proto = proto.to_str().expect("a plain name");
    run_ok(&broker, &["contract", "register", "q", "-p", proto, "-m", "t.M"]);
    for group in ["eu", "us"] {
        let filter = format!("region == '{group}'");
        let created = broker.run(&["group", "create", "q", "-g", group, "--where", &filter]);
        assert!(created.status.success(), "{created:?}");
        register(&mut raw, "q", group);
    }

    let unmet = r#"publish q --parts 1 --delay 50ms --delay-key k --body {"region":"eu"}"#;
    run_ok(&broker, &words(unmet));
    let mut reports = subscribed(broker.address, "q", "eu");
    assert_eq!(header(&reports.take_one(), "qwerq-reason"), Some("parts-failed"));
    assert_eq!(waiting(&mut raw, "q", "us"), 0);

    // No filter can judge an invalid payload.
    raw.publish_payloads("q", &[b"\xff"]);
    assert_eq!(["eu", "us"].map(|group| waiting(&mut raw, "q", group)), [2, 1]);
}

#[test]
fn a_failing_handler_is_retried_shown_in_status_and_blocks_no_other_report() {
    let (broker, mut raw) = start(&["queue create q --max-deliveries 1"]);
    let mut reports = subscribed(broker.address, "q", "");
    let status = || stdout(&broker.run(&["status"]));
    fail(&mut raw, "q", "", "hard");

    let report = reports.take_one();
    let reason = "the database is down".to_owned();
    let later = wire::Settle { reason, delay_ms: Some(3_600_000), ..wire::Settle::default() };
    reports.settle(Opcode::Nack, &report, later);
    contains_all(&status(), &["dead letter handler that is failing", "the database is down"]);

    fail(&mut raw, "q", "", "easier");
    let report = reports.take_one();
    let (_, mut meanwhile) = reports.settle(Opcode::Reject, &report, wire::Settle::default());
    let retried = meanwhile.pop().unwrap_or_else(|| reports.take_one());
    assert_eq!((&retried.payload[..], retried.attempt), (&b"easier"[..], 2));
    assert_eq!(raw.dead_letters("q").len(), 2);

    run_ok(&broker, &words("group delete q -g default:dead-letters --yes"));
    assert!(!status().contains("dead letter handler"));
}

#[test]
fn the_ack_says_whether_failures_become_dead_letters() {
    for rule in ["dlq", "drop", "retry-forever"] {
        let (_broker, mut raw) = start(&[&format!("queue create q --on-failure {rule}")]);
        let ack = raw.consume_as(&handler("q", ""));
        assert_eq!((ack.on_failure.as_str(), ack.group.as_str()), (rule, "default"));
    }
}

#[test]
fn the_ack_warns_if_expired_messages_bypass_the_handler() {
    let (broker, mut raw) = start(&[
        "queue create plain",
        "queue create kept --message-ttl 1h --on-expiry dlq",
        "queue create dropped --message-ttl 1h",
        "queue create own",
    ]);
    let items = vec![wire::PublishItem { ttl_ms: Some(3_600_000), ..wire::PublishItem::default() }];
    raw.publish(&wire::Publish { queue: "own".to_owned(), items, ..wire::Publish::default() });

    for (queue, warns) in [("plain", false), ("kept", false), ("dropped", true), ("own", true)] {
        let ack = Raw::hello(broker.address).consume_as(&handler(queue, ""));
        assert_eq!(ack.warning.contains("on_expiry"), warns, "{queue}");
    }
}

#[test]
fn a_group_token_handles_only_the_dead_letters_of_its_group() {
    let (broker, mut raw) = start(&[]);
    fail(&mut raw, "mails", "mailer", "bounced");
    create_tokens(broker.address);

    let mut mailer = connected(broker.address, MAILER);
    for (queue, group) in [("mails", "billing"), ("mails", ""), ("mails.dlq", "mailer")] {
        mailer.send(Opcode::Consume, None, &handler(queue, group));
        mailer.expect_error("forbidden");
    }
    mailer.consume_as(&handler("mails", "mailer"));
    assert_eq!(handle(&mut mailer, 1), ["bounced"]);
    assert_eq!(waiting(&mut connected(broker.address, OPS), "mails", "mailer"), 0);
}

#[test]
fn a_handler_ends_with_its_group_or_queue_or_when_it_is_removed() {
    for command in
        ["group delete q -g g:dead-letters", "group delete q -g g", "queue delete q --yes"]
    {
        let (broker, _) = start(&[]);
        let mut reports = subscribed(broker.address, "q", "g");
        run_ok(&broker, &words(command));
        let ended: wire::SubscriptionEnded = reports.expect(Opcode::SubscriptionEnded);
        assert_eq!(ended.reason.expect("a reason").name, "group-not-found", "{command}");
        fails(&broker, 1, &words("group delete q -g g:dead-letters"));
    }
}

#[test]
fn a_handler_does_not_keep_an_unused_group_from_expiring() {
    let (broker, mut raw) = start(&["queue create q --group-expiry 1s"]);
    let mut worker = Raw::hello(broker.address);
    worker.consume("q", "g", 1);
    let mut reports = subscribed(broker.address, "q", "g");
    drop(worker);
    let _: wire::SubscriptionEnded = reports.expect(Opcode::SubscriptionEnded);
    assert_eq!(raw.info("q").groups, []);
}
