//! Receipts, runs of an ordering key, and named dead letter queues. These steps add to those of
//! `main.rs` and `flow.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `receive 30s x3`, `receive 30s x3 runs` | a pull with receipts takes three messages at most; it also takes runs |
//! | `poll 30s x3` | such a pull waits, until `answer` |
//! | `redeem a`, `redeem a@1`, `redeem a promptly` | settles by the newest receipt of a, by its first, or only if it is not late |
//! | `hide a 5s` | hides a for five seconds |
//! | `first a` | shows when a was delivered first |
//! | `target r`, `remove r` | q names r for its dead letters; deletes the queue r |

use qwerq_core::QueueOptions;

use crate::check_with;

fn check(steps: &str, seen: &str) {
    check_with(
        QueueOptions { receipt_key: Some([1; 16]), ..QueueOptions::for_new_queues() },
        steps,
        seen,
    );
}

const ABC: &str = "deliver a #1; deliver b #1; deliver c #1";

#[test]
fn a_receipt_settles_once_also_late_and_after_a_crash() {
    check(
        "publish a; receive 5s x1; redeem a; publish b; redeem a; hide a 5s; depth",
        "deliver a #1; Gone; Gone; depth 1",
    );
    check("publish a; receive 5s x1; +6s; redeem a; receive 5s x1; depth", "deliver a #1; depth 0");
    check(
        "publish a b; receive 5s x2; +1s; crash; redeem b promptly; receive 5s x2",
        "deliver a #1; deliver b #1; deliver a #1",
    );
    check("publish a; receive 5s x1; +6s; crash; redeem a; depth", "deliver a #1; depth 0");
}

#[test]
fn a_receipt_does_nothing_when_a_later_delivery_exists() {
    let twice = "publish a; receive 5s x1; +6s; receive 5s x1";
    check(
        &format!("{twice}; redeem a@1; hide a@1 0s; why a"),
        "deliver a #1; deliver a #2; Superseded; Superseded; a: leased",
    );
    check(
        &format!("{twice}; +6s; crash; redeem a@1; depth"),
        "deliver a #1; deliver a #2; Superseded; depth 1",
    );
    // The crash has counted no attempt, so both deliveries are the first one.
    let steps = "publish a; receive 5s x1; crash; +1s; receive 5s x1; redeem a@1; +6s; redeem \
        a@1; redeem a; depth";
    check(steps, "deliver a #1; deliver a #1; Superseded; Superseded; depth 0");
}

#[test]
fn a_receipt_from_before_a_purge_a_seek_or_a_deletion_touches_nothing() {
    check(
        "publish a; receive 5s x1; purge; publish b; redeem a; depth",
        "deliver a #1; Gone; depth 1",
    );
    check(
        "publish a; receive 5s x1; seek g a; redeem a; depth",
        "deliver a #1; Superseded; depth 1",
    );
    check(
        "publish a; receive 5s x1; delete g; group g; redeem a; depth",
        "deliver a #1; Gone; depth 1",
    );
    check("publish a~2s; receive 5s x1; +6s; redeem a", "deliver a #1; Gone");
}

#[test]
fn a_late_receipt_can_be_refused_but_not_while_its_message_is_hidden() {
    check(
        "publish a/k; receive 5s x1; +6s; redeem a promptly; receive 5s x1",
        "deliver a #1; Late; deliver a #2",
    );
    check(
        "publish a/k; receive 2s x1; hide a 5s; +4s; redeem a promptly; depth",
        "deliver a #1; depth 0",
    );
}

#[test]
fn hide_starts_now_and_counts_no_attempt_even_with_a_late_receipt() {
    check(
        "publish a; receive 5s x1; +4s; hide a 5s; +4s; receive 5s x1; mark; +2s; receive 5s x1",
        "deliver a #1; mark; deliver a #2",
    );
    let late = "publish a b; receive 5s x2; +6s; receive 5s x1; hide b 9s; +8s; receive 9s x2; \
        mark; +2s; receive 5s x2";
    check(late, "deliver a #1; deliver b #1; deliver a #2; deliver a #3; mark; deliver b #2");
}

#[test]
fn a_timeout_of_0_hides_nothing_and_the_first_time_is_kept() {
    check(
        "publish a; receive 0s x5; receive 9s x5; hide a 0s; receive 9s x5",
        "deliver a #1; deliver a #2; deliver a #3",
    );
    check(
        "publish a; receive 5s x1; +6s; receive 5s x1; +6s; crash; first a",
        "deliver a #1; deliver a #2; first 12 s ago",
    );
}

#[test]
fn a_pull_with_receipts_takes_suspects_with_others_and_a_consumer_takes_them_alone() {
    let timed_out = "deliveries 2; publish a b; receive 5s x9; +6s; publish c";
    let last = "deliver a #1; deliver b #1; deliver a #2";
    check(&format!("{timed_out}; receive 5s x9"), &format!("{last}; deliver b #2; deliver c #1"));
    check(&format!("{timed_out}; poll 5s x9"), &format!("{last}; deliver b #2; deliver c #1"));
    check(&format!("{timed_out}; lease 5s"), last);
}

#[test]
fn a_consumer_is_not_kept_for_a_suspect_that_a_pull_with_receipts_has_taken() {
    let steps = "deliveries 2; publish a; receive 5s x1; publish b; lease 90s; +6s; receive 5s \
        x1; publish c";
    check(steps, "deliver a #1; deliver b #1; deliver a #2; deliver c #1");
}

#[test]
fn a_run_takes_its_key_first_and_the_key_waits_until_the_run_ends() {
    check("publish a/k x/l b/k c/k; receive 5s x9 runs", &format!("{ABC}; deliver x #1"));
    check("publish a/k b/k; receive 5s x9", "deliver a #1");
    let run = "publish a/k b/k c/k; receive 5s x3 runs; publish d/k; lease 5s";
    check(
        &format!("{run}; redeem c; redeem a; mark; redeem b"),
        &format!("{ABC}; mark; deliver d #1"),
    );
    check(
        &format!("{run}; hide a 0s; redeem c; mark; redeem b"),
        &format!("{ABC}; deliver a #2; mark"),
    );
}

#[test]
fn a_run_is_redelivered_in_order() {
    let run = "publish a/k b/k c/k d/k; receive 5s x3 runs";
    let again = "deliver a #2; deliver b #2; deliver c #2; deliver d #1";
    check(&format!("{run}; +6s; receive 5s x9 runs"), &format!("{ABC}; {again}"));
    check(&format!("{run}; +6s; crash; receive 5s x9 runs"), &format!("{ABC}; {again}"));
    for (hidden, before) in [("a", "deliver a #2"), ("b", "deliver b #2"), ("c", "deliver c #2")] {
        check(
            &format!("{run}; hide {hidden} 9s; +6s; receive 5s x9 runs; mark"),
            &format!("{ABC}; {}mark", &again[..again.find(before).expect("it comes again")]),
        );
    }
    check(
        &format!("{run}; +6s; lease 5s; ack a; ack b"),
        &format!("{ABC}; deliver a #2; deliver b #2; deliver c #2"),
    );
}

#[test]
fn the_dead_letters_of_a_run_keep_its_order() {
    let run = "deliveries 1; publish a/k b/k c/k; receive 5s x3 runs";
    let letters = ["a", "b", "c"].map(|name| format!("{name} max-deliveries of g after 1"));
    for end in ["hide c 0s; hide b 0s; letters; hide a 0s", "hide a 9s; +6s; letters; +4s"] {
        check(
            &format!("{run}; {end}; +50ms; +50ms; letters"),
            &format!("{ABC}; no letters; {}", letters.join("; ")),
        );
    }
}

#[test]
fn always_failing_message_does_not_starve_other_retries() {
    let again = "receive 0s x1; receive 0s x1; receive 0s x1; receive 0s x1";
    check(
        &format!("publish a b c; receive 0s x3; {again}"),
        &format!("{ABC}; deliver a #2; deliver b #2; deliver c #2; deliver a #3"),
    );
    // New messages that fail do not make a round longer.
    let seen = "deliver a #1; deliver b #1; deliver a #2; deliver c #1; deliver b #2; deliver d \
        #1; deliver a #3";
    check(&format!("publish a b; receive 0s x2; publish c d e; {again}; receive 0s x1"), seen);
}

#[test]
fn a_crash_keeps_the_order_of_a_run_of_which_only_a_later_message_has_failed() {
    let steps = "publish a/k b/k c/k; receive 5s x3 runs; hide b 0s; crash; receive 5s x9 runs";
    check(steps, &format!("{ABC}; deliver a #1; deliver b #2; deliver c #1"));
}

#[test]
fn a_run_obeys_limits_pauses_and_filters() {
    check("limit g 2; publish a/k b/k c/k; receive 5s x9 runs", "deliver a #1; deliver b #1");
    check("stop B; publish a:A/k b:B/k c:A/k; receive 5s x9 runs", "deliver a #1");
    check("publish a/k b/k~1s c/k; +2s; receive 5s x9 runs", "deliver a #1; deliver c #1");
    check("filter g a c; publish a/k b/k c/k; receive 5s x9 runs", "deliver a #1; deliver c #1");
}

#[test]
fn dead_letters_go_to_the_named_queue_and_to_the_own_one_while_that_is_missing() {
    let named = "queue r; target r; publish a b c; lease 30s; reject a; invalid x";
    check(&format!("{named}; crash; depth r; depth q.dlq"), &format!("{ABC}; depth 2; depth 0"));
    check(
        &format!("{named}; remove r; reject b; queue r; reject c; depth r; depth q.dlq"),
        &format!("{ABC}; depth 1; depth 1"),
    );
}
