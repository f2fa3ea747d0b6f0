//! Lanes, priorities, limits and pauses. These steps add to those of `main.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `publish a:A b^9 c:A^9/k` | a in lane A, b with priority 9, c with both and the ordering key k |
//! | `stop q`, `stop g 5s`, `stop A`, `resume g` | an operator pauses or resumes the queue, the group, or lane A |
//! | `limit g 2`, `limit A 2` | the group, or its lane A, may have two messages in flight |
//! | `deliveries 2`, `backoff 5s` | the group gets its own retry rules |
//! | `adaptive` | the newest consumer's prefetch is adaptive |
//! | `roomy 1` | the consumer of connection 1 may hold 100 messages |
//! | `disk a b`, `disk` | the payloads of a and b are not ready; all are |
//! | `lookahead 1`, `lookahead none` | memory is short, so a group stops once its tracked messages take 1 byte; it is free again |
//! | `steps 2` | a step looks at two messages |
//! | `blocked`, `mark` | shows the number of blocked keys; shows `mark` |
//!
//! The output is abbreviated here: `a` is the first delivery of a, and `a #2` the second.

use qwerq_core::options::OnFull;
use qwerq_core::{QueueOptions, Rate};

use crate::scenario::Scenario;

#[test]
fn the_highest_priority_goes_first_whatever_its_lane() {
    check("publish a^0 b c:A^9 d:A e^5; lease 30s", "c; e; d; b; a");
    check("publish a b c; lease 30s x1; publish d^9; ack a; ack d", "a; d; b");
}

#[test]
fn lanes_take_turns() {
    check("publish a:A b:A c:A d:B e:B f; lease 30s", "a; d; f; b; e; c");
    check("publish a:A b:A c:A d:B e:B; lease 30s x1; ack a; ack d; ack b; ack e", "a; d; b; e; c");
}

#[test]
fn the_lane_with_the_fewest_in_flight_goes_first() {
    check("publish a:A b:A c:B d:B e:B; lease 30s x2; ack c; ack d; ack e", "a; c; d; e; b");
}

#[test]
fn newly_active_lane_waits_behind_the_active_lanes() {
    check("publish a:A b:A c:B; lease 30s x1; publish d:C; ack a; ack c; ack b", "a; c; b; d");
}

#[test]
fn an_old_backlog_takes_turns_as_the_unnamed_lane() {
    check(
        "publish a b c; lease 30s x1; publish d:A e:A f; ack a; ack b; ack d; ack c; ack e",
        "a; b; d; c; e; f",
    );
}

#[test]
fn in_a_lane_the_oldest_goes_first_and_retries_alternate_with_new_messages() {
    check("publish a:A/k b:A c:A d:A/k; lease 30s x1; ack a; ack b; ack c", "a; b; c; d");
    check(
        "publish a:A b:A c:A d:A; lease 30s x2; credit x0; release a; release b; lease 30s",
        "a; b; a; c; b; d",
    );
}

#[test]
fn the_order_of_a_key_wins_over_priority_and_lane() {
    check("publish a^0/k b:B^9/k c; lease 30s; mark; ack a", "c; a; mark; b");
    check(
        "publish a:A/k b:B^9/k; lease 30s; nack a 5s; crash; lease 30s; mark; +5s; ack a",
        "a; mark; a #2; b",
    );
}

#[test]
fn a_lane_at_its_limit_holds_up_all_its_priorities_and_no_other_lane() {
    let one = QueueOptions { lane_max_in_flight: 1, ..QueueOptions::for_new_queues() };
    check_with(
        one.clone(),
        "publish a:A^9 b:A^9 c:A d:B^0; lease 30s; mark; ack a",
        "a; d; mark; b",
    );
    check_with(one.clone(), "limit A 2; publish a:A b:A c:A d:B e:B; lease 30s", "a; d; b");
    check_with(one, "publish a b; lease 30s; lost ack a; mark", "a; mark");
}

#[test]
fn a_retry_keeps_its_priority_and_has_no_place_in_flight_while_it_backs_off() {
    check("limit g 1; publish a^9 b c; lease 30s; nack a 5s; +5s; ack b", "a; b; a #2");
}

#[test]
fn a_new_limit_ends_no_lease_and_holds_for_all_consumers() {
    check(
        "publish a b c d; lease 30s x2; limit g 1; lease 30s; ack a; mark; ack b; limit g 0",
        "a; b; mark; c; d",
    );
    check("limit g 1; publish a b; lease 30s; lease 30s h", "a; a; b");
}

#[test]
fn a_detached_lease_counts_until_it_ends_and_a_waiting_pull_wakes_then() {
    check(
        "limit g 1; publish a b; pull 30s x2 detached; drop; wait 30s x2; mark; ack a by 9",
        "a; mark; b",
    );
}

#[test]
fn a_rate_spreads_deliveries_and_counts_repeated_ones() {
    // The interval is 505 ms, and the tolerance 10 ms.
    check_with(
        rate(2, 1_000),
        "publish a b c; lease 30s; +495ms; mark; +1ms; +504ms; mark; +1ms",
        "a; mark; b; mark; c",
    );
    check_with(rate(2, 1_000), "publish a; lease 30s; release a; mark; +496ms", "a; mark; a");
    check_with(rate(2, 1_000), "publish a^0 b^0; lease 30s; publish c^9; +1s", "a; c");
}

#[test]
fn lanes_take_turns_by_deliveries_while_the_rate_is_the_limit() {
    // Lane A keeps its messages, and lane B settles each at once.
    let backlog = "publish a:A b:A c:A d:A x:B y:B z:B w:B";
    let steps = format!("{backlog}; lease 30s; +496ms; ack x; +505ms; +505ms; ack y; +505ms");
    check_with(rate(2, 1_000), &steps, "a; x; b; y; c");
    // A rate that the consumers do not reach changes nothing.
    let steps = format!("{backlog}; lease 30s x2; +5ms; ack x; +5ms; ack y; +5ms; ack z");
    check_with(rate(1_000, 1_000), &steps, "a; x; y; z; w");
}

#[test]
fn lanes_share_the_consumers_again_when_a_slow_lane_has_taken_the_last_one() {
    let taken =
        "publish a:A b:A c:A x:B y:B z:B w:B; lease 90s x2; +496ms; ack x; +505ms; +10s; ack b";
    check_with(
        rate(2, 1_000),
        &format!("{taken}; ack y; +496ms; ack z; +505ms"),
        "a; x; b; y; z; w",
    );
}

#[test]
fn a_rate_far_above_one_a_millisecond_is_reached_and_not_exceeded() {
    let mut scenario = Scenario::new(rate(5_000, 1_000));
    let names: Vec<_> = (0..6_000).map(|number| format!("m{number}")).collect();
    scenario.take(&format!("publish {}; pull 30s x9000", names.join(" ")));
    // The tolerance of 10 ms holds 49 intervals of 0.202 ms.
    assert_eq!(scenario.granted().len(), 50);
    let mut delivered = 50;
    for _ in 0..200 {
        scenario.take("+5ms; pull 30s x9000");
        let granted = scenario.granted();
        delivered += granted.len();
        for lease in &granted {
            scenario.ack(lease);
        }
    }
    assert_eq!(delivered, 5_000);
}

#[test]
fn each_lane_has_its_own_rate_also_while_it_is_empty() {
    let options = QueueOptions {
        lane_rate: Some(Rate { count: 1, span_ms: 1_000 }),
        ..QueueOptions::for_new_queues()
    };
    check_with(
        options,
        "publish a:A; lease 30s; ack a; publish b:A c:B; +1s; mark; +1ms",
        "a; c; mark; b",
    );
}

#[test]
fn a_rate_waits_one_interval_after_a_start_and_goes_on_after_a_seek() {
    check_with(rate(1, 1_000), "publish a; crash; lease 30s; +1010ms; mark; +1ms", "mark; a");
    check_with(rate(1, 1_000), "publish a b; lease 30s; seek g a; mark; +1001ms", "a; mark; a");
}

#[test]
fn a_rate_of_one_an_hour_holds_for_retries_and_across_a_restart() {
    let hourly = || rate(1, 3_600_000);
    check_with(hourly(), "publish a b; lease 30s; ack a; +3600s; mark; +1ms", "a; mark; b");
    check_with(hourly(), "publish a; lease 30s; nack a 1s; +3600s; mark; +1ms", "a; mark; a #2");
    check_with(hourly(), "publish a; crash; lease 30s; +3636s; mark; +1ms", "mark; a");
}

#[test]
fn burst_credit_is_zero_after_a_restart() {
    let options = || QueueOptions { burst: 2, ..rate(1, 1_000) };
    check_with(options(), "publish a b c d; lease 30s; roomy 1; mark; +1001ms", "a; b; c; mark; d");
    check_with(
        options(),
        "publish a b; crash; lease 30s; roomy 1; +1010ms; mark; +1ms; mark",
        "mark; a; mark",
    );
}

#[test]
fn an_empty_lane_remembers_what_it_has_used_of_its_burst() {
    let options = QueueOptions {
        lane_rate: Some(Rate { count: 1, span_ms: 1_000 }),
        lane_burst: 2,
        ..QueueOptions::for_new_queues()
    };
    check_with(
        options,
        "publish a:A; lease 30s; roomy 1; ack a; +1ms; publish b:A c:A d:A; mark; +1001ms",
        "a; b; c; mark; d",
    );
}

#[test]
fn a_fetch_gets_what_the_rate_has_left_unused_but_no_more_than_a_span_allows() {
    let steps = "publish a b c d e f g h i; receive 30s 9; mark; +800ms; receive 30s 9; mark; \
        +300ms; receive 30s 9; mark; +300ms; receive 30s 9";
    let options = QueueOptions { receipt_key: Some([1; 16]), ..rate(4, 1_000) };
    check_with(options.clone(), steps, "a; mark; b; c; d; mark; e; mark");
    check_with(
        options,
        "publish a b c; receive 30s 1; +800ms; receive 30s 1; receive 30s 1; mark",
        "a; b; mark",
    );
}

#[test]
fn a_pause_stops_deliveries_until_it_ends_and_survives_a_crash() {
    check("stop q; publish a; lease 30s; mark; resume q", "mark; a");
    check("stop g 5s; publish a; crash; lease 30s; +4999ms; mark; +1ms", "mark; a");
    check("stop A 5s; publish a:A^9 b:B; lease 30s; mark; +5s", "b; mark; a");
    check("stop q; stop g; publish a; lease 30s; resume q; mark; resume g", "mark; a");
}

#[test]
fn leases_and_expiry_continue_during_a_pause() {
    check("publish a b~5s c; lease 30s x1; stop g; ack a; +5s; depth; resume g", "a; depth 1; c");
}

#[test]
fn a_paused_group_does_not_expire() {
    let options = QueueOptions { group_expiry_ms: 10_000, ..QueueOptions::for_new_queues() };
    check_with(
        options.clone(),
        "stop g; +99s; groups; resume g; +9s; groups; +1s; groups",
        "groups g; groups g; groups",
    );
    check_with(options, "stop q 60s; +69s; groups; +1s; groups", "groups g; groups");
}

#[test]
fn a_suspect_skips_turns_and_obeys_pauses() {
    let suspect = "deliveries 2; publish a:A^0; lease 30s; drop";
    check(&format!("{suspect}; publish b^9; lease 30s; mark; ack a"), "a; a #2; mark; b");
    check(
        &format!(
            "{suspect}; stop A; publish b; lease 30s; publish c; ack b; ack c; mark; resume A"
        ),
        "a; b; c; mark; a #2",
    );
}

#[test]
fn rate_limit_does_not_restart_a_suspects_wait() {
    // Each delivery to the other consumer uses up the rate limit, which ends the reservation. No
    // consumer is ever idle.
    let suspect = "deliveries 2; publish b c a; lease 3s x1; extend b 90s; +2s; lease 3s x1; \
        extend c 90s; +2s; lease 3s; drop";
    let mut scenario = Scenario::new(rate(1, 1_000));
    scenario.take(suspect);
    scenario.take("roomy 1; roomy 2; publish d e f g; +2s; extend d 90s; +2s; extend e 90s; +2s");
    assert_eq!(scenario.seen()[3..], ["deliver d #1", "deliver e #1", "deliver a #2"]);
}

#[test]
fn a_group_has_its_own_retry_rules() {
    check(
        "deliveries 1; group h; publish a; lease 30s; nack a; lease 30s h; nack a; letters",
        "a; a; a max-deliveries of g after 1",
    );
    check("backoff 40s; publish a; lease 30s; nack a; +29s; mark; +11s", "a; mark; a #2");
}

#[test]
fn a_delayed_message_joins_its_lane_when_it_is_due() {
    check("publish a:A+5s b:A c:A; lease 30s x1; +5s; ack b; ack c", "b; c; a");
}

#[test]
fn drop_oldest_drops_by_position_and_a_purge_empties_the_lanes() {
    let two = QueueOptions {
        max_messages: 2,
        on_full: OnFull::DropOldest,
        ..QueueOptions::for_new_queues()
    };
    check_with(two, "lease 30s x0; publish a^9 b^0; publish c:A; credit x9", "c; b");
    check("lease 30s x0; publish a:A/k b:B/k; purge; publish c:B/k; credit x9", "c");
}

#[test]
fn max_unsettled_stops_new_messages_of_any_priority_and_lets_gaps_close() {
    let few = QueueOptions { max_unsettled: 1, ..QueueOptions::for_new_queues() };
    check_with(few, "publish a^0 b^9 c^9; lease 30s x1; ack b; ack a", "b; a; c");
}

#[test]
fn a_payload_on_the_disk_holds_up_its_lane_and_lower_priorities() {
    check("publish a:A b:A c:B d:C^0; disk a; lease 30s; mark; disk", "c; mark; a; b; d");
}

#[test]
fn a_backlog_is_sorted_in_steps_before_the_first_delivery() {
    check("steps 2; publish a:A b:A c:A d:A e:B^9; lease 30s x1; mark; mark", "mark; mark; e");
    check("steps 2; publish a/k b/k c/k d/k e/k f; lease 30s; mark; mark", "a; mark; mark; f");
}

#[test]
fn an_adaptive_consumer_holds_what_it_handles_or_has_just_settled() {
    let come = "lease 30s x0; adaptive; credit x3";
    check(&format!("publish a b c d; {come}"), "a; b; c");
    check(
        &format!("publish a:A b c d e f; {come}; mark; ack a; mark; ack b; +100ms; ack c; mark"),
        "a; mark; b; mark; c; d; mark",
    );
    check(&format!("limit g 9; publish a b c d; {come}; mark; limit g 0"), "a; mark; b; c");
}

#[test]
fn backlog_age_and_blocked_keys_are_correct_with_lanes() {
    check("publish a:A^0; +5s; publish b:B^9 c:B^9; lease 30s x1; behind", "b; behind 5 s");
    check("publish a:A/k b:A/k c:B/l d:B/l; lease 30s x1; blocked", "a; 1 blocked");
}

#[test]
fn pauses_limits_and_turns_are_explained_with_numbers() {
    for (steps, seen) in [
        (
            "publish a; stop q; why a; stop g 5s; resume q; why",
            "a: paused-by-operator Queue; g: a: paused-by-operator Group 5000ms",
        ),
        ("publish a:A; stop A; lease 30s; why", "g: a: paused-by-operator Lane"),
        ("limit g 1; publish a b; lease 30s; why b", "a; b: at-limit Group 1 of 1"),
        ("limit A 1; publish a:A b:A; lease 30s; why", "a; g: b: at-limit Lane 1 of 1"),
        (
            "publish a^9 b^9 c^5 d e^0; lease 30s x1; why d; why e; why b",
            "a; d: lower-priority 2; e: lower-priority 3; b: no-credit",
        ),
        ("publish a:A b:A c:B d; lease 30s x1; why b; why c", "a; b: other-lanes 2; c: no-credit"),
    ] {
        check(steps, seen);
    }
    check_with(
        rate(1, 1_000),
        "publish a b; lease 30s; +1ms; why b",
        "a; b: over-rate Group 1000ms",
    );
}

fn rate(count: u32, span_ms: u64) -> QueueOptions {
    QueueOptions { rate: Some(Rate { count, span_ms }), ..QueueOptions::for_new_queues() }
}

#[track_caller]
pub(crate) fn check(steps: &str, seen: &str) {
    check_with(QueueOptions::for_new_queues(), steps, seen);
}

#[track_caller]
pub(crate) fn check_with(options: QueueOptions, steps: &str, seen: &str) {
    let mut scenario = Scenario::new(options);
    scenario.take(steps);
    assert_eq!(
        scenario.seen().join("; ").replace("deliver ", "").replace(" #1", ""),
        seen,
        "after: {steps}"
    );
}

#[test]
fn a_group_at_its_lookahead_continues_as_messages_are_settled() {
    check("lookahead 1; publish a b c^9; lease 30s; mark; ack a; ack b", "a; mark; b; c");
    check("lookahead 1; publish a/k b/k c; lease 30s; mark; ack a; ack b", "a; mark; b; c");
    check("lookahead 1000; publish a/k b/k c/k d/k e; lease 30s", "a; e");
    check("lookahead 1; publish a b; lease 30s; nack a 5s; mark; +5s; ack a", "a; mark; a #2; b");
}

#[test]
fn a_group_at_its_lookahead_continues_when_memory_is_free_again() {
    check("lookahead 1; publish a:A b:B; lease 30s; mark; lookahead none", "a; mark; b");
}

#[test]
fn a_message_keeps_its_lane_when_expired_ones_make_room_in_the_lookahead() {
    // The lookahead ends after one lane with two messages.
    check(
        "lookahead 348; stop A; stop B; publish a:A~5s b:A~5s c:B d:C; lease 30s; +5s; mark; \
         resume A; +1s",
        "mark; d",
    );
}

#[test]
fn a_freed_index_is_rebuilt_without_repeating_or_reordering_deliveries() {
    check("publish a:A b:B c:C; lease 30s x1; unindex; ack a; unindex; ack b", "a; b; c");
    check("publish a/k b/k c/k d; lease 30s; unindex; mark; ack a; ack b", "a; d; mark; b; c");
    check("publish a/k b/k; lease 30s; nack a 5s; unindex; mark; +5s; ack a", "a; mark; a #2; b");
}

#[test]
fn a_freed_index_is_rebuilt_only_as_far_as_the_lookahead() {
    let start = "publish a b c^8 d^9; lease 30s x1";
    check(&format!("{start}; unindex; ack d"), "d; c");
    check(&format!("{start}; lookahead 1; unindex; ack d"), "d; a");
}

#[test]
fn a_group_passes_its_lookahead_only_while_it_has_nothing_to_deliver() {
    let start = "blocked_lookahead 9000; lookahead 1";
    check(&format!("{start}; stop A; publish a:A b:A c:B; lease 30s"), "c");
    check(&format!("{start}; publish a/k b/k c; lease 30s"), "a; c");
    check(&format!("{start}; publish a b; lease 30s x1; nack a 5s"), "a; b");
    check(&format!("{start}; publish a:A b:B c^9; lease 30s x1"), "a");
}
