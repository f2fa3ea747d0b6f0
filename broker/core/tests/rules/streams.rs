//! The order after a consumer has left, redriven copies, and gaps.

use qwerq_core::QueueOptions;
use qwerq_core::options::{Mode, OnFailure, OnFull, RedriveScope};

use crate::scenario::Scenario;

fn stream() -> QueueOptions {
    QueueOptions {
        mode: Mode::Stream,
        on_full: OnFull::DropOldest,
        redrive_scope: RedriveScope::Group,
        ..QueueOptions::for_new_queues()
    }
}

/// Runs `setup`, and checks only the output of `steps`.
#[track_caller]
pub(crate) fn check_after(options: QueueOptions, setup: &str, steps: &str, expected: &str) {
    let mut scenario = Scenario::new(options);
    scenario.take(setup);
    scenario.seen();
    scenario.take(steps);
    assert_eq!(scenario.seen().join("; ").replace("deliver ", ""), expected, "after {setup}");
}

#[test]
fn a_successor_continues_in_order() {
    for (ending, expected) in [
        ("close", "a #1; b #1; c #1; d #1"),
        ("credit x0; release b; release a; close", "a #1; b #1; c #1; d #1"),
        ("leave; release b; nack a 5s; close; +5s", "a #2; b #1; c #1; d #1"),
        ("leave; release b; nack a 5s; close", "b #1; c #1; d #1"),
        ("drop", "a #2; b #1; c #1; d #1"),
        ("+31s; drop", "a #2; b #2; c #1; d #1"),
        ("drop; crash", "a #2; b #1; c #1; d #1"),
    ] {
        let setup = format!("publish a b c d; lease 30s x2; {ending}");
        for options in [stream(), QueueOptions::for_new_queues()] {
            check_after(options, &setup, "lease 30s", expected);
        }
    }
}

#[test]
fn jobs_that_stops_have_cut_off_keep_their_place_through_a_restart() {
    let setup = "publish a b c d; lease 30s x2; leave; nack a 0s; nack b 0s; close; crash";
    check_after(stream(), setup, "lease 30s", "a #2; b #2; c #1; d #1");
}

#[test]
fn jobs_that_ran_together_alternate_with_new_ones_only_after_a_crash() {
    for (consumer, expected) in [
        ("lease 30s x2 concurrent; drop", "a #2; c #1; b #2; d #1"),
        ("lease 30s x2 concurrent; +31s; drop", "a #2; c #1; b #2; d #1"),
        ("pull 30s x2; drop", "a #2; b #1; c #1; d #1"),
        ("lease 30s x2 concurrent; close", "a #1; b #1; c #1; d #1"),
    ] {
        let setup = format!("publish a b c d; {consumer}");
        check_after(QueueOptions::for_new_queues(), &setup, "lease 30s", expected);
    }
}

#[test]
fn releases_of_a_consumer_that_continues_alternate_with_new_messages() {
    let setup = "publish a b c d; lease 30s x2; credit x0; release a; release b";
    check_after(stream(), setup, "credit x9", "a #1; c #1; b #1; d #1");
}

#[test]
fn a_message_loses_its_place_when_it_has_crashed_four_consumers() {
    for (crashes, expected) in [(3, "a #4; b #1; c #1"), (4, "b #1; c #1")] {
        let options = QueueOptions { on_failure: OnFailure::RetryForever, ..stream() };
        let setup = format!("publish a b c{}", "; lease 30s x2; drop".repeat(crashes));
        check_after(options, &setup, "lease 30s", expected);
    }
}

#[test]
fn a_script_that_releases_the_same_messages_in_every_run_reaches_later_ones() {
    let run = "; lease 30s x2; credit x0; release a; release b; close";
    for (runs, expected) in [(3, "a #1; b #1; c #1; d #1"), (4, "a #1; c #1; b #1; d #1")] {
        let setup = format!("publish a b c d{}", run.repeat(runs));
        check_after(QueueOptions::for_new_queues(), &setup, "lease 30s", expected);
    }
}

#[test]
fn only_its_group_reads_a_redriven_copy_and_only_until_it_has_handled_it() {
    let setup = "publish a b; lease 30s; reject a; ack b; close; redrive a; publish c; crash";
    for (steps, expected) in [
        ("read 0 x9", "read a; read b; read c"),
        ("lease 30s h", "a #1; b #1; c #1"),
        ("seek g b; lease 30s", "b #1; a #1; c #1"),
        ("lease 30s; ack a; seek g b", "a #1; c #1; b #1; c #1"),
    ] {
        check_after(stream(), setup, steps, expected);
    }
}

#[test]
fn a_message_that_is_deleted_while_it_waits_for_its_retry_is_a_gap() {
    let options = QueueOptions { max_messages: 2, ..stream() };
    check_after(options, "publish a b; lease 30s; nack a 9s; ack b", "publish c", "c #1 skipped 1");
}

#[test]
fn a_gap_is_reported_again_if_its_delivery_was_interrupted() {
    let options = QueueOptions { max_messages: 1, ..stream() };
    let steps = "lease 30s; close; lease 30s; nack c 0s";
    check_after(options, "publish a b c", steps, "c #1 skipped 2; c #1 skipped 2; c #2");
}
