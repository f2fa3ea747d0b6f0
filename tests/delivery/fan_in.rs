//! Retrying a set of parts, sets that cannot complete, and sets that require success. `relations.rs` has
//! the basic rules of parts.

use bytes::Bytes;
use qwerq_proto::wire::PublishItem;

use crate::relations::{opening, outcomes, part, publish, publish_set, run, tally};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, with_stdin};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const REFUSED: &str = "invalid-argument";

fn open(raw: &mut Raw, item: PublishItem) -> Bytes {
    publish(raw, "reports", vec![item]).remove(0).id
}

fn strict(count: u32) -> PublishItem {
    let mut item = opening(count, "");
    item.parts.as_mut().expect("it waits for parts").require_success = true;
    item
}

/// One part for each letter. A dot leaves its index out.
fn rows(letters: &str, id: &Bytes) -> Vec<PublishItem> {
    let given = (0..).zip(letters.bytes()).filter(|(_, letter)| *letter != b'.');
    given
        .map(|(index, letter)| PublishItem { payload: vec![letter].into(), ..part(index, id) })
        .collect()
}

/// Sets on each part the idempotency key that `publish_parts` derives from its index.
fn with_keys(mut parts: Vec<PublishItem>) -> Vec<PublishItem> {
    for item in &mut parts {
        item.idempotency_key = format!("k/{}", item.part.as_ref().expect("it is a part").index);
    }
    parts
}

fn status(broker: &Broker) -> String {
    String::from_utf8(broker.run(&["status"]).stdout).expect("it prints text")
}

#[test]
fn a_retry_stores_only_failed_and_missing_parts() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "queue create pages --max-messages 3");
    let id = open(&mut raw, opening(4, ""));
    let first = publish(&mut raw, "pages", rows("abcd", &id));
    assert_eq!(
        outcomes(&publish(&mut raw, "pages", rows("abcd", &id))),
        ["duplicate", "duplicate", "duplicate", "queue-full"]
    );

    run(&broker, "consume pages -n 1");
    run(&broker, "consume pages -n 1 --reject broken");
    broker.kill();
    broker.restart();

    let mut raw = Raw::hello(broker.address);
    let again = publish(&mut raw, "pages", rows("abcd", &id));
    assert_eq!(outcomes(&again), ["duplicate", "new", "duplicate", "new"]);
    for index in [0, 2] {
        assert_eq!((&first[index].id, first[index].seq), (&again[index].id, again[index].seq));
    }
    run(&broker, "consume pages -n 3");
    assert_eq!(tally(&mut raw), "4 4 0 0");
}

#[test]
fn a_set_waits_for_a_failed_part_that_is_published_again() {
    for (waiting, second_try) in [(opening(2, ""), "a"), (opening(2, ""), "x"), (strict(2), "x")] {
        let mut broker = Broker::start(&[]);
        let mut raw = Raw::hello(broker.address);
        let id = open(&mut raw, waiting);
        publish(&mut raw, "pages", rows("ab", &id));
        run(&broker, "consume pages -n 1 --reject broken");

        for expected in ["new", "duplicate"] {
            assert_eq!(outcomes(&publish(&mut raw, "pages", rows(second_try, &id))), [expected]);
        }
        broker.kill();
        broker.restart();

        run(&broker, "consume pages -n 1");
        contains_all(&run(&broker, "message show reports --delay-key k"), &["1 of 2 parts"]);
        run(&broker, "consume pages -n 1");
        assert_eq!(tally(&mut Raw::hello(broker.address)), "2 2 0 0");
    }
}

#[test]
fn a_set_that_requires_success_skips_an_unchanged_failed_part() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let id = open(&mut raw, strict(2));
    publish(&mut raw, "pages", rows("a", &id));
    run(&broker, "consume pages -n 1 --reject broken");

    assert_eq!(outcomes(&publish(&mut raw, "pages", rows("ab", &id))), ["duplicate", "new"]);
}

#[test]
fn a_failed_part_is_a_duplicate_while_its_idempotency_key_is_known_or_it_is_redriven() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let id = open(&mut raw, opening(2, ""));
    publish(&mut raw, "pages", with_keys(rows("a", &id)));
    run(&broker, "consume pages -n 1 --reject broken");

    assert_eq!(outcomes(&publish(&mut raw, "pages", with_keys(rows("a", &id)))), ["duplicate"]);
    run(&broker, "dlq redrive pages");
    assert_eq!(outcomes(&publish(&mut raw, "pages", rows("a", &id))), ["duplicate"]);
}

#[test]
fn a_retry_with_changed_parts_completes_the_set() {
    for (has_keys, changed, queued) in [(false, "new", 5), (true, "duplicate", 3)] {
        let keyed = |items| if has_keys { with_keys(items) } else { items };
        let broker = Broker::start(&[]);
        let mut raw = Raw::hello(broker.address);
        let id = open(&mut raw, opening(4, ""));
        publish(&mut raw, "pages", keyed(rows("ab", &id)));
        run(&broker, "consume pages -n 1");

        // Upper case stands for the same row with a later timestamp.
        assert_eq!(open(&mut raw, opening(4, "")), id);
        assert_eq!(outcomes(&publish(&mut raw, "pages", keyed(rows("A", &id)))), [changed]);
        assert_eq!(
            outcomes(&publish(&mut raw, "pages", keyed(rows(".BCD", &id)))),
            [changed, "new", "new"]
        );

        assert_eq!(raw.stored("pages").len(), queued);
        run(&broker, &format!("consume pages -n {queued}"));
        assert_eq!(tally(&mut raw), "4 4 0 0");
    }
}

#[test]
fn a_retry_that_changes_both_parts_and_the_waiting_message_is_refused() {
    let mut broker = Broker::start(&[]);
    let waiting = |text: &'static str| PublishItem { payload: text.into(), ..opening(3, "") };
    let mut raw = Raw::hello(broker.address);
    let id = open(&mut raw, waiting("May"));
    publish(&mut raw, "pages", rows("a", &id));
    broker.kill();
    broker.restart();

    open(&mut Raw::hello(broker.address), waiting("June"));
    let mut raw = Raw::hello(broker.address);
    let refused = publish(&mut raw, "pages", rows("xyz", &id));
    assert_eq!(outcomes(&refused), [REFUSED; 3]);
    contains_all(&format!("{:?}", refused[2].error), &["part 0", "so was the waiting message"]);

    // Either change alone is a retry.
    assert_eq!(outcomes(&publish(&mut raw, "pages", rows("ab", &id))), ["duplicate", "new"]);
    open(&mut raw, waiting("May"));
    assert_eq!(outcomes(&publish(&mut raw, "pages", rows("ABC", &id))), ["new"; 3]);
}

#[test]
fn a_stored_part_that_moves_to_an_unused_index_is_refused() {
    for has_keys in [false, true] {
        let keyed = |items| if has_keys { with_keys(items) } else { items };
        let broker = Broker::start(&[]);
        let mut raw = Raw::hello(broker.address);
        let id = open(&mut raw, opening(4, ""));
        publish(&mut raw, "pages", keyed(rows("ab", &id)));

        assert_eq!(outcomes(&publish(&mut raw, "pages", keyed(rows("cdab", &id)))), [REFUSED; 4]);

        // On their own, the first two rows look like a retry with new timestamps.
        open(&mut raw, opening(4, ""));
        let changed = if has_keys { "duplicate" } else { "new" };
        assert_eq!(outcomes(&publish(&mut raw, "pages", keyed(rows("cd", &id)))), [changed; 2]);
        assert_eq!(outcomes(&publish(&mut raw, "pages", keyed(rows("..ab", &id)))), [REFUSED; 2]);

        assert_eq!(
            outcomes(&publish(&mut raw, "pages", keyed(rows("abcd", &id)))),
            ["duplicate", "duplicate", "new", "new"]
        );
    }
}

#[test]
fn a_retry_with_a_moved_part_stores_nothing_across_requests() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let id = open(&mut raw, opening(4, ""));
    publish(&mut raw, "pages", rows(".bc.", &id));

    assert_eq!(
        outcomes(&publish(&mut raw, "pages", rows("ba", &id))),
        [REFUSED; 2],
        "a new part before the conflict"
    );
    assert_eq!(
        outcomes(&publish(&mut raw, "pages", rows("...x", &id))),
        [REFUSED],
        "a later request of the same attempt"
    );
    assert_eq!(
        outcomes(&publish(&mut Raw::hello(broker.address), "pages", rows("...b", &id))),
        [REFUSED],
        "a moved row on another connection"
    );
    assert_eq!(
        outcomes(&publish(&mut Raw::hello(broker.address), "pages", rows(".cb.", &id))),
        [REFUSED; 2],
        "two stored rows that have changed places"
    );
    assert_eq!(
        outcomes(&publish(
            &mut raw,
            "reports",
            vec![opening(3, ""), opening(4, "audit"), strict(4)]
        )),
        [REFUSED; 3]
    );

    assert_eq!(
        outcomes(&publish(&mut raw, "pages", rows("abcd", &id))),
        ["new", "duplicate", "duplicate", "new"]
    );
    run(&broker, "cancel reports --delay-key k");
    let id = open(&mut raw, opening(2, ""));
    assert_eq!(outcomes(&publish(&mut raw, "pages", rows("xx", &id))), ["new"; 2]);
}

#[test]
fn duplicate_detection_ignores_map_order_but_not_list_order() {
    let broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let proto = home.path().join("page.proto");
    let text = "syntax = 'proto3'; package t; message Page { map<int32, int32> sums = 1; repeated \
        string rows = 2; Page inner = 3; }";
    std::fs::write(&proto, text).expect("the directory is ours");
    run(&broker, &format!("schema register pages --proto {} --message t.Page", proto.display()));

    let mut raw = Raw::hello(broker.address);
    let id = open(&mut raw, opening(1, ""));
    for (keys, rows, expected) in [
        ([1, 2], b"ab", "new"),
        ([2, 1], b"ab", "duplicate"),
        ([1, 2], b"ba", "new"),
        ([1, 3], b"ab", "new"),
    ] {
        let payload = vec![
            0x1a, 14, 0x0a, 2, 0x08, keys[0], 0x0a, 2, 0x08, keys[1], 0x12, 1, rows[0], 0x12, 1,
            rows[1],
        ]
        .into();
        assert_eq!(
            outcomes(&publish(&mut raw, "pages", vec![PublishItem { payload, ..part(0, &id) }])),
            [expected]
        );
    }
}

#[test]
fn a_part_is_refused_if_its_idempotency_key_belongs_to_another_message() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "publish pages cover --idempotency-key cover");
    let id = open(&mut raw, opening(2, ""));
    let keyed = [(0, "cover"), (0, "own"), (0, "own"), (1, "own")]
        .map(|(index, key)| PublishItem { idempotency_key: key.to_owned(), ..part(index, &id) });
    assert_eq!(
        outcomes(&publish(&mut raw, "pages", keyed.into())),
        [REFUSED, "new", "duplicate", REFUSED]
    );
}

#[test]
fn parts_loaded_from_a_dump_still_complete_their_set() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    publish_set(&mut raw, 2, "");
    run(&broker, "consume pages -n 1 --reject broken");
    for queue in ["pages.dlq", "pages"] {
        assert!(
            with_stdin(
                &broker,
                &["queue", "load", "renamed"],
                run(&broker, &format!("queue dump {queue}")).as_str()
            )
            .status
            .success()
        );
    }
    run(&broker, "consume renamed -n 2");
    assert_eq!(tally(&mut raw), "2 2 0 0");
}

#[test]
fn status_and_explain_show_a_lost_part_until_a_retry_or_a_release() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let id = publish_set(&mut raw, 2, "");
    let id_text = json_lines(&broker, &["peek", "reports", "--delayed"])[0]["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    run(&broker, "consume pages -n 1");
    run(&broker, "group create audit -q pages");

    let release = "message release reports --delay-key k";
    for loss in [
        "queue purge pages --yes",
        "group seek default -q pages --from end --yes",
        "queue delete pages --yes",
    ] {
        run(&broker, loss);
        until("the set is stuck", || status(&broker).contains("cannot complete"));
        for report in [
            status(&broker),
            run(&broker, "explain reports"),
            run(&broker, &format!("explain reports --id {id_text}")),
        ] {
            contains_all(&report, &["cannot complete", "1 part was removed", release]);
        }
        assert_eq!(
            outcomes(&publish(&mut raw, "pages", rows("01", &id))),
            ["duplicate", "new"],
            "{loss}"
        );
        until("the set can complete", || !status(&broker).contains("cannot complete"));
    }

    contains_all(&run(&broker, release), &["is due now", "1 of 2 parts have ended"]);
    assert_eq!(tally(&mut raw), "2 1 0 1");
    contains_all(&run(&broker, "audit"), &["message.release"]);
    contains_all(
        &fails(&broker, 1, &release.split(' ').collect::<Vec<_>>()),
        &["message-not-found"],
    );
}

#[test]
fn a_last_step_that_requires_success_runs_after_a_redriven_part_has_succeeded() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let id = open(&mut raw, strict(2));
    publish(&mut raw, "pages", rows("a", &id));
    run(&broker, "consume pages -n 1 --reject broken");
    run(&broker, "dlq redrive pages");
    publish(&mut raw, "pages", rows("ab", &id));
    run(&broker, "consume pages -n 2");
    assert_eq!(tally(&mut raw), "2 2 0 0");
}

#[test]
fn a_last_step_that_requires_success_becomes_a_dead_letter_by_a_failure_or_its_deadline() {
    let mut broker = Broker::start(&[]);
    run(&broker, "queue create failed");
    run(&broker, "queue create reports --dead-letter-queue failed");
    run(&broker, "publish years all --delay 1d --delay-key year --parts 1 --accept-failures");
    run(
        &broker,
        "publish reports may --delay 1d --delay-key k --parts 1 --part-of \
         years/year --part 0",
    );
    contains_all(&run(&broker, "queue dump reports"), &["\"require_success\":true"]);
    run(&broker, "publish pages a --part-of reports/k --part 0");
    run(&broker, "consume pages -n 1 --reject broken");
    contains_all(&run(&broker, "consume years -n 1"), &["\"qwerq-parts-failed\":\"1\""]);
    broker.kill();
    broker.restart();

    let mut raw = Raw::hello(broker.address);
    assert_eq!(raw.stored("reports"), []);
    contains_all(&run(&broker, "dlq list reports"), &["parts-failed", "only 0 of 1"]);
    run(&broker, "dlq redrive reports --reason parts-failed");
    assert_eq!(tally(&mut raw), "1 0 1 0");

    open(&mut raw, PublishItem { delay_ms: None, deliver_at_ms: Some(1), ..strict(3) });
    until("the deadline has passed", || !raw.stored("failed").is_empty());
    assert_eq!(
        header(&raw.stored("failed")[0], "qwerq-error").expect("a header"),
        "only 0 of 3 parts succeeded: 0 failed, 3 missing"
    );
}
