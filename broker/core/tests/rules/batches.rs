//! Batches that fail as a whole. These steps add to those of `main.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `lease 30s x4 batches`, `lease 30s x4 runs` | the consumer handles all that it holds in one batch; it also takes key runs |
//! | `lease 30s x4 batches concurrent` | its concurrency counts the messages of that batch, as in TypeScript |
//! | `snooze a 1s` | the consumer snoozes a message |
//! | `drop all` | all consumers crash at once |

use std::collections::{BTreeSet, VecDeque};

use qwerq_core::QueueOptions;
use qwerq_core::dispatch::{Outcome, RunTurn};
use qwerq_core::options::OnFailure;

use crate::scenario::{Lease, Scenario};

const SIZE: usize = 40;

/// How a call of the handler ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Stores,
    Throws,
    Crashes,
}

/// A batch handler that behaves as the clients do. Its rows are named by their positions.
struct Sink {
    scenario: Scenario,
    subscribe: String,
    /// The rows of each call.
    calls: Vec<Vec<usize>>,
    stored: Vec<usize>,
    crashes: usize,
}

impl Sink {
    /// Publishes `rows` with `keys` ordering keys, or without any if that is 0.
    fn new(options: QueueOptions, rows: usize, keys: usize, kind: &str) -> Sink {
        let name = |row: usize| match row.checked_rem(keys) {
            Some(key) => format!("{row}/k{key}"),
            None => row.to_string(),
        };
        let names: Vec<String> = (0..rows).map(name).collect();
        let subscribe = format!("lease 30s x{SIZE} {kind}");
        let mut scenario = Scenario::new(options);
        scenario.take(&format!("publish {}; {subscribe}", names.join(" ")));
        Sink { scenario, subscribe, calls: Vec::new(), stored: Vec::new(), crashes: 0 }
    }

    /// Calls `handler` with the rows and the highest attempt of each batch, until none is left.
    fn drain(mut self, mut handler: impl FnMut(&[usize], u32) -> End) -> Sink {
        let mut held = VecDeque::from(self.scenario.granted());
        let mut had_last_attempt = BTreeSet::new();
        while !held.is_empty() {
            let runs_alone = |lease: &Lease| lease.is_last_attempt && lease.attempt >= 3;
            let shared = held.iter().take_while(|lease| !runs_alone(lease)).count();
            let batch: Vec<Lease> = held.drain(..shared.max(1)).collect();
            // With a single attempt, the rows behind a failure in their run are marked, but return.
            for lease in batch.iter().filter(|lease| lease.is_last_attempt && lease.attempt > 1) {
                assert!(had_last_attempt.insert(lease.name.clone()), "two last attempts");
            }

            let rows: Vec<usize> = batch.iter().map(|it| it.name.parse().expect("a row")).collect();
            match handler(&rows, batch.iter().map(|lease| lease.attempt).max().expect("a row")) {
                End::Stores => {
                    self.scenario.settle_batch(&batch, Outcome::Ack);
                    self.stored.extend(&rows);
                }
                End::Throws => self.scenario.settle_batch(&batch, Outcome::Nack),
                End::Crashes => {
                    self.crashes += 1;
                    held.clear();
                    self.scenario.take(&format!("drop; {}", self.subscribe));
                }
            }
            self.calls.push(rows);
            self.scenario.take("+0s");
            held.extend(self.scenario.granted());
            if held.is_empty() {
                // A row that keeps crashing waits for its backoff.
                self.scenario.take("+3600s");
                held.extend(self.scenario.granted());
            }
        }

        self.scenario.seen();
        self.scenario.take("depth");
        assert_eq!(self.scenario.seen(), ["depth 0"]);
        self
    }

    fn with_bad_row(self, bad: usize, end: End) -> Sink {
        self.drain(|rows, _| if rows.contains(&bad) { end } else { End::Stores })
    }

    /// Fails the first `count` calls.
    fn with_failures(self, count: usize, end: End) -> Sink {
        let mut calls = 0..;
        self.drain(|_, _| if calls.next() < Some(count) { end } else { End::Stores })
    }

    fn sizes(&self) -> Vec<usize> {
        self.calls.iter().map(Vec::len).collect()
    }
}

fn attempts(max_deliveries: u32) -> QueueOptions {
    QueueOptions { max_deliveries, ..QueueOptions::for_new_queues() }
}

#[test]
fn a_failing_batch_sees_the_last_attempts_number_only_in_single_rows() {
    for max_deliveries in [3, 5] {
        let mut seen = Vec::new();
        Sink::new(attempts(max_deliveries), SIZE, 0, "batches").drain(|rows, attempt| {
            seen.push((attempt, rows.len()));
            End::Throws
        });

        let shared = (1..max_deliveries).chain([max_deliveries - 1]).map(|attempt| (attempt, SIZE));
        assert_eq!(seen, Vec::from_iter(shared.chain([(max_deliveries, 1); SIZE])));
    }
}

#[test]
fn batches_are_full_after_an_outage_that_ends_before_the_last_attempt() {
    for max_deliveries in [3, 5] {
        let sink = Sink::new(attempts(max_deliveries), SIZE, 0, "batches");
        let sink = sink.with_failures(max_deliveries as usize - 1, End::Throws);
        assert_eq!(sink.sizes(), vec![SIZE; max_deliveries as usize]);
        assert_eq!(sink.stored.len(), SIZE);
    }
}

#[test]
fn a_bad_row_is_the_only_dead_letter_and_keys_stay_in_order() {
    const ROWS: usize = 60;
    for (keys, kind) in [(0, "batches"), (7, "batches"), (1, "runs"), (7, "runs")] {
        for (end, unit) in [(End::Throws, ""), (End::Crashes, ""), (End::Crashes, " concurrent")] {
            let kind = &format!("{kind}{unit}");
            for bad in [0, 1, 17, 38, 39, 40, 59] {
                let sink = Sink::new(attempts(5), ROWS, keys, kind).with_bad_row(bad, end);
                let what = format!("row {bad}, {keys} keys, {kind}: {:?}", sink.calls);
                assert!(sink.crashes <= 12, "{what}");

                let mut stored = sink.stored;
                let mut good: Vec<usize> = (0..ROWS).filter(|row| *row != bad).collect();
                if keys > 0 {
                    stored.sort_by_key(|row| row % keys);
                    good.sort_by_key(|row| row % keys);
                } else if end == End::Throws {
                    stored.sort_unstable();
                }
                assert_eq!(stored, good, "{what}");
            }
        }
    }
}

#[test]
fn a_row_that_crashes_its_batch_backs_off_and_the_others_stay_in_order() {
    for kind in ["batches", "batches concurrent"] {
        for bad in [0, 17, 39] {
            let sink = Sink::new(attempts(30), 60, 0, kind).with_bad_row(bad, End::Crashes);
            assert_eq!(sink.stored, Vec::from_iter((0..60).filter(|row| *row != bad)));

            let last = sink.calls.iter().rposition(|rows| rows != &[bad]).expect("a good row");
            let crashes = sink.calls[..last].iter().filter(|rows| rows.contains(&bad)).count();
            assert!(crashes <= 8, "row {bad}, {kind}: {:?}", sink.calls);
        }
    }
}

#[test]
fn one_or_two_attempts_get_no_further_try() {
    for max_deliveries in [1, 2] {
        for end in [End::Throws, End::Crashes] {
            let sink = Sink::new(attempts(max_deliveries), SIZE, 0, "batches concurrent");
            let sink = sink.drain(|_, _| end);
            assert_eq!(sink.sizes().iter().sum::<usize>(), SIZE * max_deliveries as usize);
        }
    }
}

#[test]
fn with_a_concurrency_of_one_crashes_use_up_the_attempts_of_one_row() {
    for max_deliveries in [1, 2, 3] {
        let sink = Sink::new(attempts(max_deliveries), SIZE, 0, "batches");
        let sink = sink.with_failures(max_deliveries as usize, End::Crashes);
        assert_eq!(sink.stored, Vec::from_iter(1..SIZE));
    }
}

#[test]
fn a_crash_during_concurrent_last_attempts_repeats_none_of_them() {
    let mut scenario = Scenario::new(attempts(3));
    let subscribe = "lease 30s x4 batches concurrent";
    scenario.take(&format!("publish a b; {subscribe}"));
    for _ in 0..3 {
        scenario.take("nack a 0s; nack b 0s");
    }
    let last: Vec<Lease> = scenario.granted();
    assert_eq!(last.iter().filter(|lease| lease.is_last_attempt).count(), 2);

    scenario.take(&format!("drop; {subscribe}"));
    assert!(scenario.granted().is_empty());
}

#[test]
fn only_a_second_crash_cuts_a_batch_into_parts() {
    for (crashes, sizes) in [(1, &[40, 40, 10][..]), (2, &[40, 40, 1, 10, 10, 10, 9, 10])] {
        let sink = Sink::new(attempts(5), 50, 0, "batches").with_failures(crashes, End::Crashes);
        assert_eq!(sink.sizes(), sizes);
        assert_eq!(sink.stored, Vec::from_iter(0..50));
    }
}

#[test]
fn a_part_that_holds_only_retries_does_not_wait_for_a_full_batch() {
    let subscribe = "lease 30s x8 batches concurrent";
    let mut scenario = Scenario::new(attempts(5));
    scenario.take(&format!("publish a b c; {subscribe}; drop; {subscribe}"));
    assert!(!scenario.starts_batch());

    scenario.take(&format!("drop; {subscribe}"));
    for row in ["a", "b", "c"] {
        assert!(scenario.starts_batch(), "{row}");
        scenario.take(&format!("ack {row}"));
    }
}

#[test]
fn only_one_batch_is_cut_when_a_fleet_crashes_twice() {
    let subscribe = "lease 30s x4 batches";
    let fleet = [subscribe; 3].join("; ");
    let mut scenario = Scenario::new(attempts(5));
    scenario.take("publish a b c d e f g h i j k l");
    for _ in 0..2 {
        scenario.take(&format!("{fleet}; drop all"));
    }

    scenario.granted();
    scenario.take(&fleet);
    assert_eq!(scenario.granted().len(), 1 + 4 + 4);
}

#[test]
fn a_crash_loop_sets_one_row_aside_for_every_four_crashes() {
    let sink = Sink::new(attempts(5), SIZE, 0, "batches").with_failures(14, End::Crashes);
    assert_eq!(sink.stored, Vec::from_iter((3..SIZE).chain(0..3)));
}

#[test]
fn parts_spare_the_attempts_of_other_rows_if_a_crash_counts_for_the_whole_batch() {
    let sink = Sink::new(attempts(5), SIZE, 0, "batches concurrent").with_failures(4, End::Crashes);
    assert_eq!(sink.sizes(), [40, 40, 1, 1, 10, 10, 10, 9, 1]);
    assert_eq!(sink.stored, Vec::from_iter((1..SIZE).chain([0])));
}

#[test]
fn a_failed_run_returns_in_parts_and_then_in_full_batches() {
    let forever = QueueOptions { on_failure: OnFailure::RetryForever, ..attempts(1) };
    for options in [attempts(5), forever] {
        let sink = Sink::new(options, 2 * SIZE, 1, "runs").with_failures(1, End::Throws);
        assert_eq!(sink.sizes(), [40, 1, 10, 10, 10, 9, 40]);
        assert_eq!(sink.stored, Vec::from_iter(0..2 * SIZE));
    }
}

#[test]
fn a_part_of_a_run_that_fails_again_returns_singly() {
    let sink = Sink::new(attempts(3), SIZE, 1, "runs").with_bad_row(19, End::Throws);
    assert_eq!(sink.sizes(), [&[40, 1, 10, 10][..], &[1; 13], &[10, 9]].concat());
}

#[test]
fn a_crashed_run_returns_singly_so_that_a_fatal_row_costs_one_extra_crash() {
    let sink = Sink::new(attempts(5), SIZE, 1, "runs").with_bad_row(38, End::Crashes);
    assert_eq!(sink.crashes, 1 + 5);
}

#[test]
fn with_one_attempt_a_failed_run_loses_only_its_first_row_and_the_bad_one() {
    let sink = Sink::new(attempts(1), SIZE, 1, "runs").with_bad_row(30, End::Throws);
    assert_eq!(sink.stored, Vec::from_iter((1..SIZE).filter(|row| *row != 30)));
}

/// Returns the attempt of the newest delivery, and whether it is marked as the last.
fn newest_delivery(steps: &str) -> (u32, bool) {
    let mut scenario = Scenario::new(attempts(3));
    scenario.take(&format!("publish a; lease 30s x4 batches; nack a 0s; nack a 0s; {steps}"));
    let lease = scenario.granted().pop().expect("a delivery");
    (lease.attempt, lease.is_last_attempt)
}

#[test]
fn a_shared_try_spends_no_attempt_however_it_fails() {
    assert_eq!(newest_delivery("+0s"), (2, false));
    for failure in ["nack a", "nack a 5s; +5s", "+31s; heard", "drop; lease 30s x4 batches"] {
        assert_eq!(newest_delivery(failure), (3, true), "{failure}");
    }
}

#[test]
fn a_shared_try_keeps_the_delay_that_its_handler_asks_for() {
    assert_eq!(newest_delivery("nack a 5s; +4s"), (2, false));
}

#[test]
fn a_snoozed_shared_try_returns_as_a_shared_try() {
    assert_eq!(newest_delivery("snooze a 1s; +1s"), (2, false));
    assert_eq!(newest_delivery("snooze a 1s; +1s; nack a"), (3, true));
}

#[test]
fn a_consumer_of_single_messages_has_no_shared_try() {
    for consumer in ["lease 30s", "lease 30s x1 batches", "pull 30s x4"] {
        assert_eq!(newest_delivery(&format!("close; {consumer}")), (3, true), "{consumer}");
    }
}

// A restart would take the later message for the holder of the key, and deliver it first.
#[test]
fn a_run_stores_no_attempt_behind_a_dead_letter_that_waits_for_disk_space() {
    for (outcome, turn) in [
        (Outcome::Nack, RunTurn::Released),
        (Outcome::Snooze, RunTurn::Released),
        (Outcome::Ack, RunTurn::Now),
        (Outcome::Reject, RunTurn::Now),
    ] {
        let mut scenario = Scenario::new(attempts(5));
        scenario.take("publish a/k b/k; lease 30s x4 runs");
        let run = scenario.granted();

        let _postponed = scenario.reject_on_full_disk(&run[0]);
        assert_eq!(scenario.turn_in_run(&run[1], outcome), turn, "{outcome:?}");
    }
}

#[test]
fn a_reject_that_is_retried_stores_no_attempt_behind_such_a_dead_letter() {
    let forever = QueueOptions { on_failure: OnFailure::RetryForever, ..attempts(5) };
    let mut scenario = Scenario::new(forever);
    scenario.take("publish a/k b/k; lease 30s x4 runs");
    let run = scenario.granted();

    scenario.withhold_on_full_disk(&run[0]);
    assert_eq!(scenario.turn_in_run(&run[1], Outcome::Reject), RunTurn::Released);
}

#[test]
fn a_snooze_takes_effect_once_the_dead_letter_before_it_is_written() {
    let mut scenario = Scenario::new(attempts(5));
    scenario.take("publish a/k b/k; lease 30s x4 runs");
    let run = scenario.granted();

    let postponed = scenario.reject_on_full_disk(&run[0]);
    scenario.propose(postponed);
    assert_eq!(scenario.turn_in_run(&run[1], Outcome::Snooze), RunTurn::Now);
}
