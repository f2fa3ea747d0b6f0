//! Messages that keep crashing their consumers, or keep letting their leases expire.

use qwerq_core::QueueOptions;
use qwerq_core::options::{Mode, OnFailure};

use crate::scenario::Scenario;
use crate::streams::check_after;

const CRASH: &str = "; lease 30s x2; drop";
const TIMEOUT: &str = "; lease 30s x1; +30s; close";

/// A queue with 30 attempts, whose backoff is between 7.5 and 10 s.
fn patient() -> QueueOptions {
    QueueOptions { max_deliveries: 30, ..with_backoff(10_000) }
}

fn with_backoff(ms: u64) -> QueueOptions {
    QueueOptions {
        retry_backoff_first_ms: ms,
        retry_backoff_max_ms: ms,
        ..QueueOptions::for_new_queues()
    }
}

/// A queue that never gives up, and has no backoff.
fn relentless() -> QueueOptions {
    QueueOptions { on_failure: OnFailure::RetryForever, ..with_backoff(0) }
}

/// Publishes `messages`, and repeats `ending`.
fn after(messages: &str, ending: &str, times: usize) -> String {
    format!("publish {messages}{}", ending.repeat(times))
}

#[test]
fn the_fourth_crash_or_timeout_waits_for_the_backoff_and_goes_alone() {
    let stream = QueueOptions { mode: Mode::Stream, ..patient() };
    let forever = QueueOptions { on_failure: OnFailure::RetryForever, ..patient() };
    for options in [patient(), stream, forever] {
        for ending in [CRASH, TIMEOUT, "; pull 30s x2; drop", "; pull 30s x1 detached; +30s"] {
            let check = |times, steps, seen| {
                check_after(options.clone(), &after("a", ending, times), steps, seen);
            };
            check(3, "lease 30s; publish b", "a #4; b #1");
            check(4, "lease 30s; +7s", "");
            check(4, "lease 30s; +10s; publish b; depth", "a #5; depth 2");
        }
    }
}

#[test]
fn prefetched_messages_go_on_without_having_paid_but_a_key_waits() {
    let setup = after("a/k b c/k", CRASH, 4);
    check_after(patient(), &setup, "lease 30s; ack b; +10s; ack a", "b #1; a #5; c #1");
}

#[test]
fn jobs_that_crashed_together_are_told_apart() {
    let setup = after("a b", "; lease 30s x2 concurrent; drop", 4);
    let steps = "+10s; lease 30s x2 concurrent; drop; lease 30s x2 concurrent; ack b; +10s";
    check_after(patient(), &setup, steps, "a #5; b #5; a #6");
}

#[test]
fn the_ack_of_a_suspect_clears_those_that_crashed_as_often_until_the_next_crash() {
    let setup = after("a b c", "; lease 30s x3 concurrent; drop", 4);
    let cleared = "lease 30s x3 concurrent; ack a";
    check_after(relentless(), &setup, cleared, "a #5; b #5; c #5");

    let setup = format!("{setup}; {cleared}; drop");
    check_after(relentless(), &setup, "lease 30s x3 concurrent; depth", "b #6; depth 2");
}

#[test]
fn the_ack_of_a_suspect_does_not_clear_one_that_crashed_more_often() {
    let setup = after("a b", "; lease 30s x2 concurrent; drop", 4);
    let steps = "lease 30s x2 concurrent; drop; lease 30s x2 concurrent; ack b; publish c; ack a";
    check_after(relentless(), &setup, steps, "a #5; b #5; a #6; c #1");
    let steps = "lease 30s x2 concurrent; drop; lease 30s x2 concurrent; ack b; publish c";
    check_after(relentless(), &setup, steps, "a #5; b #5; a #6");
}

#[test]
fn only_crashes_in_a_row_count() {
    let nacked = after("a", "; lease 30s; nack a 0s; close", 9);
    check_after(patient(), &nacked, "lease 30s; drop; lease 30s; publish b", "a #10; a #11; b #1");
    let crashed = after("a", CRASH, 4);
    check_after(patient(), &crashed, "+10s; lease 30s; nack a 0s; publish b", "a #5; a #6; b #1");
    check_after(patient(), &crashed, "+10s; lease 30s; snooze a 0s; publish b", "a #5; a #5; b #1");
}

#[test]
fn graceful_deploys_and_kills_of_other_jobs_delay_nothing() {
    let deployed = after("a b", "; lease 30s; leave; release b; nack a 0s; close", 3);
    let steps = "lease 30s; leave; nack a 0s; close; lease 30s";
    check_after(patient(), &deployed, steps, "a #4; b #1; b #1; a #5");
    let killed = after("a", "; lease 30s; drop; lease 30s; ack a; close; publish a", 9);
    check_after(patient(), &killed, "lease 30s; drop; lease 30s", "a #1; a #2");
}

#[test]
fn a_restart_keeps_the_count_the_backoff_and_the_isolation() {
    let restarts = after("a", "; lease 30s; drop; crash", 4);
    check_after(patient(), &restarts, "lease 30s; +7s", "");
    check_after(patient(), &restarts, "lease 30s; +10s; publish b", "a #5");
}

#[test]
fn an_operator_ends_the_backoff_but_not_the_isolation() {
    check_after(patient(), &after("a", CRASH, 4), "lease 30s; operator retry a; publish b", "a #5");
}

#[test]
fn receipts_time_out_without_a_backoff() {
    let options = QueueOptions { receipt_key: Some([1; 16]), ..patient() };
    let setup = after("a", "; receive 5s x1; +5s", 6);
    check_after(options.clone(), &setup, "publish b; receive 5s x2", "b #1; a #7");
    check_after(options, &setup, "crash; lease 30s; publish b", "a #7; b #1");
}

#[test]
fn a_busy_fleet_spares_one_consumer_for_one_visibility_timeout() {
    let setup = format!("{}; lease 60s; lease 60s; publish b c", after("a", CRASH, 4));
    let steps = "extend b 900s; extend c 900s; +10s; publish d; extend d 900s; +59s; depth; +1s";
    check_after(patient(), &setup, steps, "d #1; depth 4; a #5");
}

#[test]
fn a_message_that_has_crashed_alone_lets_others_go_first_for_one_visibility_timeout() {
    let setup = format!("{}; publish b c d; +90s", after("a", CRASH, 5));
    for (steps, seen) in [
        ("lease 30s x1; ack b; ack c; ack d", "b #1; c #1; d #1; a #6"),
        ("lease 30s x1; +29s; ack b; +1s; ack c", "b #1; c #1; a #6"),
        ("pull 30s x1; ack b; +30s; pull 30s x9", "b #1; a #6"),
    ] {
        check_after(relentless(), &setup, steps, seen);
    }
}

#[test]
fn suspects_take_turns() {
    let setup = after("a b", "; lease 30s x2 concurrent; drop", 4);
    check_after(relentless(), &setup, &CRASH.repeat(4)[2..], "a #5; b #5; a #6; b #6");
}

/// Lets `a` lose `times` attempts alone by `ending`, each after a success if `has_successes`.
fn lost_alone(options: QueueOptions, ending: &str, times: usize, has_successes: bool) -> Scenario {
    let mut scenario = Scenario::new(options);
    scenario.take(&after("a", CRASH, 4));
    for number in 0..times {
        if has_successes {
            scenario.take(&format!("publish b{number}; lease 30s; ack b{number}; close"));
        }
        scenario.take(&format!("+10s{ending}"));
    }
    scenario
}

/// Returns the number of messages in the queue and in its dead letter queue.
fn depths(scenario: &mut Scenario) -> String {
    scenario.seen();
    scenario.take("depth; depth q.dlq");
    scenario.seen().join(", ")
}

#[test]
fn a_message_is_named_after_two_crashes_or_timeouts_alone() {
    for ending in [CRASH, TIMEOUT] {
        let is_named = |scenario: &Scenario| scenario.symptoms().contains("a is poison");
        assert!(!is_named(&lost_alone(patient(), ending, 1, true)));

        let mut scenario = lost_alone(patient(), ending, 2, true);
        assert!(is_named(&scenario));
        scenario.take("+10s; lease 30s; nack a");
        assert!(!is_named(&scenario), "its handler has survived it");
    }
}

#[test]
fn the_fifth_crash_alone_is_the_last_if_other_messages_succeed_in_between() {
    let drops = QueueOptions { on_failure: OnFailure::Drop, ..patient() };
    let forever = QueueOptions { on_failure: OnFailure::RetryForever, ..patient() };
    for (options, ending, times, has_successes, expected) in [
        (patient(), CRASH, 4, true, "depth 1, depth 0"),
        (patient(), CRASH, 5, true, "depth 0, depth 1"),
        (drops, CRASH, 5, true, "depth 0, depth 0"),
        (forever, CRASH, 9, true, "depth 1, depth 0"),
        (patient(), CRASH, 20, false, "depth 1, depth 0"),
        (patient(), TIMEOUT, 9, true, "depth 1, depth 0"),
    ] {
        let mut scenario = lost_alone(options, ending, times, has_successes);
        assert_eq!(depths(&mut scenario), expected, "{times} times{ending}");
    }
}
