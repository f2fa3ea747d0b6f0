//! An operator acts on one message. These steps add to those of `main.rs` and `flow.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `operator retry a`, `operator reject a`, `operator drop a` | for group g; `operator drop a h` for group h |
//! | `held a` | shows for how long a consumer holds a |

use qwerq_core::QueueOptions;
use qwerq_core::options::{Mode, OnFailure};

use crate::{check, check_with};

#[test]
fn a_retry_ends_the_wait_and_keeps_the_order_of_the_key() {
    check(
        "publish a/k b/k; lease 30s; nack a 60s; operator retry a; ack a",
        "deliver a #1; deliver a #2; deliver b #1",
    );
    check(
        "publish a; lease 90s; nack a 60s; operator retry a; +61s; why a",
        "deliver a #1; deliver a #2; a: leased",
    );
    check(
        "publish a; lease 30s; nack a 60s; close; operator retry a; crash; lease 30s",
        "deliver a #1; deliver a #2",
    );
    check(
        "publish a; lease 30s; nack a 60s; close; operator retry a; operator retry a; lease 30s",
        "deliver a #1; deliver a #2",
    );
}

#[test]
fn a_retry_takes_the_message_from_its_consumer_and_never_makes_a_dead_letter() {
    let steps = "deliveries 1; publish a; lease 30s x1; operator retry a; ack a@1; letters; nack \
        a; letters";
    check(steps, "deliver a #1; deliver a #2; stale; no letters; a max-deliveries of g after 2");
}

#[test]
fn a_consumer_that_loses_a_message_is_passed_over_while_another_has_credit() {
    check(
        "publish a; lease 30s x1; lease 30s x1; operator retry a; ack a by 2; depth",
        "deliver a #1; deliver a #2; depth 0",
    );
    check(
        "publish a/k b/k; lease 30s; lease 30s; operator drop a; ack b by 2; depth",
        "deliver a #1; deliver b #1; depth 0",
    );
    let steps = "lease 30s x0; publish a b c; lease 30s x1; stop g; roomy 1; operator drop a; \
        resume g; close; publish d";
    check(steps, "deliver a #1; deliver b #1; deliver c #1; deliver d #1");
}

#[test]
fn a_retry_obeys_pauses_and_leaves_a_suspect_alone() {
    check(
        "publish a; lease 30s; nack a 60s; stop g; operator retry a; mark; resume g",
        "deliver a #1; mark; deliver a #2",
    );
    let steps = "deliveries 2; publish a; lease 30s; drop; stop g; lease 30s; pause; resume g; \
        operator retry a; publish b; heard; mark; ack a";
    check(steps, "deliver a #1; deliver a #2; mark; deliver b #1");
}

#[test]
fn a_reject_and_a_drop_free_the_key_the_credit_and_the_limit() {
    for (verb, letters) in [("reject", "a rejected of g after 1"), ("drop", "no letters")] {
        let seen = format!("deliver a #1; deliver b #1; {letters}");
        check(
            &format!("publish a/k b/k; lease 30s; nack a 60s; operator {verb} a; letters"),
            &seen,
        );
        check(&format!("publish a b; lease 30s x1; operator {verb} a; letters"), &seen);
        check(
            &format!("limit A 1; publish a:A b:A; lease 30s; operator {verb} a; letters; ack a"),
            &format!("{seen}; stale"),
        );
        check(
            &format!("publish a/k b/k; lease 30s; operator {verb} a; letters; crash; lease 30s"),
            &format!("{seen}; deliver b #1"),
        );
    }
}

#[test]
fn a_message_that_was_never_delivered_can_be_rejected_or_dropped() {
    check(
        "publish a/k b/k c/k; lease 30s; operator drop b; mark; ack a",
        "deliver a #1; mark; deliver c #1",
    );
    check(
        "publish a:A b:B c; operator reject b; letters; lease 30s",
        "b rejected of g after 0; deliver a #1; deliver c #1",
    );
    check("publish a; operator retry a", "NotTried");
}

#[test]
fn other_groups_keep_the_message() {
    for options in [
        QueueOptions::for_new_queues(),
        QueueOptions { mode: Mode::Stream, ..QueueOptions::for_new_queues() },
    ] {
        let steps = "group h; publish a; lease 30s h; operator drop a; operator drop a; why a; \
            ack a; operator retry a h";
        check_with(options, steps, "deliver a #1; Settled; a: settled; Settled");
    }
}

#[test]
fn a_reject_makes_a_dead_letter_whatever_the_queue_does_with_failures() {
    for on_failure in [OnFailure::Drop, OnFailure::RetryForever] {
        let options = QueueOptions { on_failure, ..QueueOptions::for_new_queues() };
        check_with(
            options,
            "publish a; lease 30s; operator reject a; letters",
            "deliver a #1; a rejected of g after 1",
        );
    }
}

#[test]
fn a_message_is_held_since_its_delivery_however_often_its_lease_is_extended() {
    check(
        "publish a; +5s; lease 30s; +20s; extend a 30s; +20s; extend a 30s; held a",
        "deliver a #1; held 40 s",
    );
}
