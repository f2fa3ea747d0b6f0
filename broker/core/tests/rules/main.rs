//! The broker's rules as short examples: a list of steps, and the output that they produce. The
//! simulation tries all combinations; these tests show what each rule means.
//!
//! A scenario is a list of steps on one queue `q` with the group `g`, each committed before the
//! next:
//!
//! | step | meaning |
//! |---|---|
//! | `publish a b/k c!i d+5s e~9s` | messages a, b with the ordering key k, c with the idempotency key i, d delayed, e with a ttl |
//! | `invalid a` | a breaks the contract of a queue with on_invalid = dlq |
//! | `lease 30s` | a consumer subscribes on its own connection, and takes all available messages; `lease 30s x2`: two at most; `lease 30s x2 concurrent`: and handles both at once; `lease 30s h`: of group h; `lease 30s @r`: of queue r |
//! | `pull 30s x2` | the same, but what it takes is one answer; `pull 30s x2 detached`: and its leases outlive it |
//! | `wait 30s x2`, `answer` | a pull for which nothing was there waits; the newest one is closed |
//! | `read 3 x2`, `tail x2`, `credit x2` | a reader comes and begins at 3, or at the end, with credit for two; whoever is newest gets credit |
//! | `why a`, `why key k`, `why` | explains the obstacle of a message, a key or the group |
//! | `behind` | for how long the oldest message of the group waits that no consumer has |
//! | `ack a`, `nack a`, `nack a 5s`, `reject a WORDS`, `release a`, `extend a 9s` | for the newest lease of a; `ack a@1` for its first; `ack a by 9`: by connection 9 |
//! | `waiting b c` | the consumer of b and c reports that it has not started them |
//! | `lost ack a` | the ack is not durable yet; only a `crash` can follow |
//! | `+31s` | advances the clock and runs the timers |
//! | `heard`, `close`, `drop` | the newest consumer shows activity, closes gracefully, or loses its connection |
//! | `leave` | the newest consumer unsubscribes, but keeps its leases |
//! | `pause` | the newest consumer does not read what it got, until it is `heard` |
//! | `unheard`, `listen` | the broker does not read from the newest consumer for now; it does again |
//! | `group h`, `delete h`, `queue r` | creates a group, deletes a group, or creates another queue |
//! | `purge`, `delete` | purges or deletes the queue |
//! | `seek g b`, `seek g end`, `through g b` | a group seeks to b or to the end, or settles everything through b |
//! | `redrive a`, `redrive a all`, `redrive a to r` | the newest dead letter of a goes back to its group, to all groups, or to another queue |
//! | `crash` | all connections are gone, and the state is rebuilt from a checkpoint halfway and the entries behind it |
//! | `depth`, `depth r`, `letters`, `groups` | shows how many messages are stored, the dead letters, the groups |

mod batches;
mod claims;
mod filters;
mod fleet;
mod flow;
mod held_back;
mod interventions;
mod packed_rows;
mod poison;
#[path = "../support/random.rs"]
mod random;
mod receipts;
#[path = "../support/rows.rs"]
mod rows;
mod scenario;
mod steps;
mod stream_limits;
mod streams;
mod symptoms;
mod unmatched;
mod workers;

use qwerq_core::QueueOptions;
use qwerq_core::options::{DedupWindow, Mode, OnExpiry, OnFailure, OnFull};

use scenario::Scenario;

#[test]
fn a_message_goes_to_one_consumer_of_each_group() {
    check(
        "publish a b; lease 30s x1; lease 30s; lease 30s h",
        "deliver a #1; deliver b #1; deliver a #1; deliver b #1",
    );
}

#[test]
fn an_expired_lease_redelivers_at_once_and_counts() {
    check("publish a; lease 30s; +31s; lease 30s", "deliver a #1; deliver a #2");
    check(
        "publish a; lease 30s; +29s; extend a 30s; +29s; lease 30s; +2s",
        "deliver a #1; deliver a #2",
    );
}

#[test]
fn a_recalled_message_keeps_its_place_among_those_of_its_key() {
    check(
        "publish a b/k c/k; lease 30s; lease 30s; waiting b; release b; ack b",
        "deliver a #1; deliver b #1; recall b; deliver b #1; deliver c #1",
    );
}

#[test]
fn a_consumer_gets_nothing_after_a_recall_until_it_settles_or_a_lease_has_passed() {
    let recalled = "publish a b; lease 30s; lease 60s x1; waiting b; release b; publish c; depth";
    let seen = "deliver a #1; deliver b #1; recall b; deliver b #1; depth 3; deliver c #1";
    check(&format!("{recalled}; ack a"), seen);
    check(&format!("{recalled}; extend a 60s; +30s"), seen);
}

#[test]
fn consumers_that_begin_nothing_do_not_pass_a_message_back_and_forth() {
    check(
        "publish a; lease 30s; lease 30s; waiting a; release a; +2s; waiting a",
        "deliver a #1; recall a; deliver a #1",
    );
}

#[test]
fn consumer_with_an_expired_lease_gets_nothing_until_it_shows_activity() {
    check(
        "publish a; lease 30s; +31s; publish b; heard",
        "deliver a #1; deliver a #2; deliver b #1",
    );
}

#[test]
fn throttled_consumer_gets_nothing_until_it_shows_activity() {
    check("publish a; lease 30s; pause; publish b; heard", "deliver a #1; deliver b #1");
    check("publish a; lease 30s; pause; publish b; lease 30s", "deliver a #1; deliver b #1");
    check("publish a; tail x9; pause; publish b; publish c; heard", "read b; read c");
}

#[test]
fn leases_do_not_run_out_while_the_broker_does_not_read_from_their_consumer() {
    check("publish a; lease 30s; unheard; +31s; +31s; ack a; depth", "deliver a #1; depth 0");
    check(
        "publish a; lease 30s; unheard; +29s; listen; +29s; +2s; lease 30s",
        "deliver a #1; deliver a #2",
    );
    check("publish a; lease 30s; lease 30s; unheard; +31s", "deliver a #1; deliver a #2");
}

#[test]
fn a_stale_lease_never_settles() {
    check(
        "publish a; lease 30s; +31s; ack a; lease 30s; ack a@1; depth",
        "deliver a #1; stale; deliver a #2; stale; depth 1",
    );
    check("publish a; lease 30s; ack a; ack a; depth", "deliver a #1; stale; depth 0");
    check(
        "publish a; lease 30s; crash; ack a; lease 30s; ack a; depth",
        "deliver a #1; stale; deliver a #1; depth 0",
    );
}

#[test]
fn nack_counts_an_attempt_and_redelivers_after_its_delay() {
    check("publish a; lease 60s; nack a 5s; +4s; +1s", "deliver a #1; deliver a #2");
    check("publish a; lease 60s; nack a 0s", "deliver a #1; deliver a #2");
    // The default backoff: one second less at most a quarter, then two.
    check(
        "publish a; lease 60s; nack a; +749ms; +251ms; nack a; +1499ms; +501ms",
        "deliver a #1; deliver a #2; deliver a #3",
    );
}

#[test]
fn released_message_is_redelivered_without_counting_an_attempt() {
    check("publish a; lease 60s; release a", "deliver a #1; deliver a #1");
}

#[test]
fn disconnect_counts_an_attempt_only_for_running_messages() {
    check(
        "publish a b; lease 60s; drop; lease 60s",
        "deliver a #1; deliver b #1; deliver a #2; deliver b #1",
    );
    check(
        "publish a b; lease 60s; close; lease 60s",
        "deliver a #1; deliver b #1; deliver a #1; deliver b #1",
    );
}

#[test]
fn crash_neither_adds_nor_forgets_an_attempt() {
    check(
        "publish a b; lease 60s; crash; lease 60s",
        "deliver a #1; deliver b #1; deliver a #1; deliver b #1",
    );
    check("publish a; lease 60s; nack a 5s; crash; lease 60s; +5s", "deliver a #1; deliver a #2");
    check("publish a; lease 60s; lost ack a; crash; lease 60s", "deliver a #1; deliver a #1");
    check("publish a; lease 60s; ack a; crash; lease 60s; depth", "deliver a #1; depth 0");
}

#[test]
fn a_group_is_behind_by_the_oldest_message_that_neither_a_consumer_nor_a_retry_holds() {
    check("behind; publish a; +60s; publish b; behind", "not behind; behind 60 s");
    check("publish a; +60s; publish b; lease 900s x1; +5s; behind", "deliver a #1; behind 5 s");
    check("publish a/k b/k; lease 900s; +30s; behind", "deliver a #1; behind 30 s");
    check(
        "publish a; lease 900s; +30s; behind; nack a 600s; +30s; behind",
        "deliver a #1; not behind; not behind",
    );
}

#[test]
fn a_message_is_removed_when_every_group_has_settled_it() {
    check(
        "group h; publish a; lease 9s; ack a; depth; lease 9s h; ack a; depth",
        "deliver a #1; depth 1; deliver a #1; depth 0",
    );
    check(
        "group h; publish a; lease 9s; ack a; depth; delete h; depth",
        "deliver a #1; depth 1; depth 0",
    );
}

#[test]
fn a_group_that_holds_a_lease_does_not_expire() {
    let options = || QueueOptions { group_expiry_ms: 9_000, ..QueueOptions::for_new_queues() };
    for pull in ["pull 60s x1", "pull 60s x1 detached"] {
        let steps =
            format!("publish a; {pull}; +50s; groups; ack a; +8999ms; groups; +1ms; groups");
        check_with(options(), &steps, "deliver a #1; groups g; groups g; groups");
        let steps = format!("publish a; {pull}; +60s; +8999ms; groups; +1ms; groups");
        check_with(options(), &steps, "deliver a #1; groups g; groups");
    }
}

#[test]
fn one_message_of_a_key_is_in_flight_and_the_next_waits_for_it() {
    check("publish a/k b/k c; lease 60s; ack a", "deliver a #1; deliver c #1; deliver b #1");
    check(
        "publish a/k b/k; lease 60s; nack a 5s; +5s; ack a",
        "deliver a #1; deliver a #2; deliver b #1",
    );
    check(
        "publish a/k b/k; lease 60s; drop; lease 60s; ack a",
        "deliver a #1; deliver a #2; deliver b #1",
    );
    check(
        "publish a/k b/k; lease 60s; nack a 5s; crash; lease 60s; +5s; ack a",
        "deliver a #1; deliver a #2; deliver b #1",
    );
}

#[test]
fn fresh_and_redelivered_messages_alternate() {
    let seen = "deliver a #1; deliver b #1; deliver a #1; deliver c #1; deliver b #1; deliver d #1";
    check("publish a b; lease 60s; credit x0; release a; release b; publish c d; lease 60s", seen);
}

#[test]
fn an_idempotency_key_is_remembered_for_its_window_and_across_a_crash() {
    let dedup_window = DedupWindow::Fixed(300_000);
    check_with(
        QueueOptions { dedup_window, ..QueueOptions::for_new_queues() },
        "publish a!i; publish b!i; +299s; crash; publish c!i; +1s; publish d!i; depth",
        "duplicate of a; duplicate of a; depth 2",
    );
    check(
        "publish a!i; publish b!i; +86399s; crash; publish c!i; +1s; publish d!i; depth",
        "duplicate of a; duplicate of a; depth 2",
    );
    check("publish a!i b!i; depth", "duplicate of a; depth 1");
}

#[test]
fn purge_frees_the_idempotency_keys_of_unsettled_messages_only() {
    check(
        "publish a!i b!j+5s; purge; publish c!i d!j; publish e!i f!j; depth",
        "duplicate of c; duplicate of d; depth 2",
    );
    check(
        "publish a!i b!j; lease 9s x1; ack a; purge; crash; publish c!i d!j; depth",
        "deliver a #1; deliver b #1; duplicate of a; depth 1",
    );
    check("publish a!i b!j+5s; +5s; seek g end; publish c!i d!j; depth", "depth 2");
    check(
        "publish a!i+5s; +5s; crash; lease 9s; ack a; purge; publish b!i; depth",
        "deliver a #1; duplicate of a; depth 0",
    );
}

#[test]
fn a_refused_publish_records_nothing() {
    let full = QueueOptions { max_messages: 1, ..QueueOptions::for_new_queues() };
    check_with(
        full,
        "publish a; publish b!i; lease 9s; ack a; publish c!i",
        "full; deliver a #1; deliver c #1",
    );
}

#[test]
fn keyed_publishes_are_refused_beyond_dedup_max_keys_until_the_window_has_passed() {
    let few = QueueOptions { dedup_max_keys: 1, ..QueueOptions::for_new_queues() };
    check_with(
        few,
        "publish a!i; publish b!j; publish c; +300s; publish d!j; depth",
        "dedup full; depth 3",
    );
}

/// Returns the idempotency key that a client generates for publish `number`, whose oldest open
/// publish is `back` numbers earlier.
fn retry_key(number: u64, back: u64) -> String {
    format!("\u{1}client-1{number}.{back}")
}

#[test]
fn a_publish_that_a_client_sends_again_is_stored_once_and_across_a_crash() {
    let [one, two, three] = [retry_key(1, 0), retry_key(2, 1), retry_key(3, 0)];
    check(
        &format!(
            "publish a!{one} b!{two}; publish c!{one} d!{two}; crash; +299s; publish e!{two}; \
             publish f!{three}; publish g!{two}; depth"
        ),
        "duplicate of a; duplicate of b; duplicate of b; depth 4",
    );
}

#[test]
fn keys_of_clients_do_not_count_toward_dedup_max_keys() {
    let few = QueueOptions { dedup_max_keys: 1, ..QueueOptions::for_new_queues() };
    let [one, two] = [retry_key(1, 0), retry_key(2, 1)];
    check_with(
        few,
        &format!("publish a!{one} b!{two} c!i d!j; publish e!{two}; depth"),
        "dedup full; duplicate of b; depth 3",
    );
}

#[test]
fn a_purge_ends_leases_retries_and_key_locks() {
    check(
        "publish a/k b/k c; lease 60s; nack c 5s; purge; publish d/k; ack a; +9s; depth",
        "deliver a #1; deliver c #1; deliver d #1; stale; depth 1",
    );
}

#[test]
fn a_message_goes_to_the_dead_letters_after_max_deliveries() {
    let steps = "publish a; lease 600s; nack a 0s; nack a 0s; nack a 0s; nack a 0s; nack a 0s; \
        letters; depth";
    let seen = "deliver a #1; deliver a #2; deliver a #3; deliver a #4; deliver a #5; a \
        max-deliveries of g after 5; depth 0";
    check_with(five_attempts(), steps, seen);
}

#[test]
fn a_rejected_message_goes_to_the_dead_letters_at_once() {
    check(
        "publish a; lease 60s; reject a no such customer; letters; depth",
        "deliver a #1; a rejected of g after 1; depth 0",
    );
}

#[test]
fn a_dead_letter_belongs_to_the_group_that_failed_and_the_others_keep_the_message() {
    let seen = "deliver a #1; a rejected of g after 1; depth 1; deliver a #1; depth 0";
    check(
        "group h; publish a; lease 60s; reject a; letters; depth; lease 60s h; ack a; depth",
        seen,
    );
}

#[test]
fn the_dead_letter_queue_appears_with_the_first_dead_letter() {
    check(
        "publish a; lease 60s; letters; depth q.dlq; reject a; depth q.dlq",
        "deliver a #1; no letters; depth 0; depth 1",
    );
    // The message was purged before it could become a dead letter.
    check("publish a; lease 60s; purge; letters", "deliver a #1; no letters");
}

#[test]
fn a_dead_letter_survives_a_crash_and_is_read_like_any_message() {
    let seen = "deliver a #1; a rejected of g after 1; deliver a #1 from q.dlq; no letters";
    check("publish a; lease 60s; reject a; crash; letters; lease 60s @q.dlq; ack a; letters", seen);
}

#[test]
fn failing_dead_letter_stays_in_its_queue() {
    let steps = format!(
        "publish a; lease 600s; reject a; lease 600s @q.dlq; {} reject a; +60s; depth q.dlq",
        "nack a 0s; ".repeat(6)
    );
    let deliveries: Vec<_> =
        (1..=8).map(|attempt| format!("deliver a #{attempt} from q.dlq")).collect();
    check(&steps, &format!("deliver a #1; {}; depth 1", deliveries.join("; ")));
}

#[test]
fn on_failure_drop_deletes_failed_messages() {
    let drop = QueueOptions {
        max_deliveries: 2,
        on_failure: OnFailure::Drop,
        ..QueueOptions::for_new_queues()
    };
    let steps = "publish a b; lease 60s; nack a 0s; nack a 0s; reject b; depth; letters";
    check_with(drop, steps, "deliver a #1; deliver b #1; deliver a #2; depth 0; no letters");
}

#[test]
fn on_failure_retry_forever_makes_no_dead_letter() {
    let forever = QueueOptions {
        max_deliveries: 1,
        on_failure: OnFailure::RetryForever,
        ..QueueOptions::for_new_queues()
    };
    let steps = "publish a; lease 60s; nack a 0s; nack a 0s; reject a; +60s; letters";
    check_with(
        forever,
        steps,
        "deliver a #1; deliver a #2; deliver a #3; deliver a #4; no letters",
    );
}

#[test]
fn invalid_message_is_a_dead_letter_that_is_redriven_to_all_groups() {
    let seen = "a invalid; deliver a #1; deliver a #1; depth 1; depth 0";
    check(
        "group h; invalid a; letters; redrive a; lease 60s; lease 60s h; depth; depth q.dlq",
        seen,
    );
}

#[test]
fn dead_letter_expiry_or_drop_unblocks_the_ordering_key() {
    check("publish a/k b/k; lease 60s; reject a", "deliver a #1; deliver b #1");
    check(
        "publish a/k~5s b/k; lease 60s x1; release a; drop; +6s; lease 60s",
        "deliver a #1; deliver a #1; deliver b #1",
    );
    let drop = QueueOptions { on_failure: OnFailure::Drop, ..QueueOptions::for_new_queues() };
    check_with(drop, "publish a/k b/k; lease 60s; reject a", "deliver a #1; deliver b #1");
}

#[test]
fn a_redriven_dead_letter_goes_to_its_group_only_and_starts_again() {
    let steps = "group h; publish a; lease 60s; lease 60s h; ack a; reject a@1; redrive a; \
        letters; ack a; depth";
    check(steps, "deliver a #1; deliver a #1; deliver a #1; no letters; depth 0");
    let steps = "publish a; lease 60s; nack a 0s; reject a; redrive a";
    check(steps, "deliver a #1; deliver a #2; deliver a #1");
}

#[test]
fn a_redrive_to_all_groups_publishes_anew() {
    let steps = "group h; publish a; lease 60s; lease 60s h; ack a; reject a@1; redrive a all";
    check(steps, "deliver a #1; deliver a #1; deliver a #1; deliver a #1");
}

#[test]
fn repeated_redrive_creates_no_duplicate() {
    check(
        "publish a; lease 60s; reject a; redrive a; redrive a; depth; depth q.dlq",
        "deliver a #1; deliver a #1; depth 1; depth 0",
    );
    check(
        "publish a; lease 60s; reject a; redrive a; ack a; redrive a all; depth",
        "deliver a #1; deliver a #1; depth 0",
    );
}

#[test]
fn a_dead_letter_whose_group_is_gone_stays_where_it_is() {
    check(
        "group h; publish a; lease 60s h; reject a; delete h; redrive a; letters",
        "deliver a #1; a rejected of h after 1",
    );
}

#[test]
fn a_dead_letter_goes_to_another_queue_when_asked() {
    let seen = "deliver a #1; depth 1; depth 0; deliver a #1 from r";
    check(
        "queue r; publish a; lease 60s; reject a; redrive a to r; depth r; depth q.dlq; lease 60s \
         @r",
        seen,
    );
}

#[test]
fn a_redrive_ignores_idempotency_keys_ttl_and_limits() {
    let narrow = QueueOptions { max_messages: 1, ..QueueOptions::for_new_queues() };
    let steps =
        "publish a!i~5s; lease 60s; reject a; publish b; +9s; redrive a; publish c!i; depth";
    check_with(narrow, steps, "deliver a #1; deliver b #1; deliver a #1; duplicate of a; depth 2");
}

#[test]
fn a_delayed_message_is_never_early_and_needs_no_traffic() {
    check("publish a+5s; lease 60s; +4999ms; depth; +1ms", "depth 1; deliver a #1");
    check("publish a+5s; +4s; crash; lease 60s; +999ms; +1ms", "deliver a #1");
    check("publish a+5s; crash; +60s; lease 60s", "deliver a #1");
}

#[test]
fn delayed_messages_come_in_the_order_in_which_they_fall_due() {
    check(
        "publish a+9s b+5s c+5s d; lease 60s; +9s",
        "deliver d #1; deliver b #1; deliver c #1; deliver a #1",
    );
}

#[test]
fn delayed_message_does_not_block_its_ordering_key() {
    check(
        "publish a/k+5s b/k; lease 60s; ack b; depth; +5s",
        "deliver b #1; depth 1; deliver a #1",
    );
}

#[test]
fn a_delayed_message_counts_toward_the_limits() {
    let narrow = QueueOptions { max_messages: 1, ..QueueOptions::for_new_queues() };
    check_with(narrow, "publish a+5s; publish b; depth", "full; depth 1");
}

#[test]
fn a_delayed_message_is_remembered_by_its_idempotency_key() {
    check(
        "publish a!i+5s; publish b!i; +5s; crash; publish c!i; depth",
        "duplicate of a; duplicate of a; depth 1",
    );
}

#[test]
fn purge_deletes_delayed_messages() {
    check("publish a+5s b; purge; depth; +9s; lease 60s; publish c", "depth 0; deliver c #1");
}

#[test]
fn an_expired_message_is_dropped_and_never_delivered() {
    check("publish a~5s b; +5s; depth; lease 60s", "depth 1; deliver b #1");
    check("publish a~5s; lease 60s x1 h; nack a 9s; +9s; depth", "deliver a #1; depth 0");
    check("publish a~5s; +9s; crash; lease 60s; depth", "depth 0");
}

#[test]
fn ttl_counts_from_being_due() {
    check("publish a+9s~5s; +13s; lease 60s", "deliver a #1");
    check("publish a+9s~5s; +14s; lease 60s; depth", "depth 0");
}

#[test]
fn on_expiry_dlq_makes_a_dead_letter_for_each_group() {
    let dead_letters =
        || QueueOptions { on_expiry: OnExpiry::Dlq, ..QueueOptions::for_new_queues() };
    check_with(
        dead_letters(),
        "group h; publish a~5s; +5s; letters; depth",
        "a expired of g after 0; a expired of h after 0; depth 0",
    );
    check_with(
        dead_letters(),
        "delete g; publish a~5s; +5s; letters; depth",
        "a expired of nobody after 0; depth 0",
    );
}

#[test]
fn leased_message_expires_only_after_its_lease_ends() {
    check(
        "publish a~5s b~5s c~5s; lease 60s; +9s; ack a; release b; nack c 0s; depth",
        "deliver a #1; deliver b #1; deliver c #1; depth 0",
    );
    check("publish a~5s; lease 9s; +9s; depth; lease 9s", "deliver a #1; depth 0");
}

#[test]
fn message_expires_in_a_queue_without_groups() {
    check("delete g; publish a~5s b; +5s; depth; lease 60s", "depth 1; deliver b #1");
}

#[test]
fn expiry_continues_beyond_the_size_of_one_sweep() {
    let items: Vec<_> = (0..2_500).map(|n| format!("m{n}~5s")).collect();
    check(&format!("publish {}; +5s; depth", items.join(" ")), "depth 0");
    check(&format!("delete g; publish {}; +5s; depth", items.join(" ")), "depth 0");
}

#[test]
fn message_that_is_moved_after_its_expiry_is_dropped() {
    // The sweep at 5 s has covered all earlier expiries, and the delayed message arrives after it.
    check("publish a~5s b+1s~2s; +9s; depth; lease 60s", "depth 0");
}

#[test]
fn message_that_expired_while_leased_is_dropped_despite_group_changes() {
    check("publish a~5s; lease 60s; +9s; group h; ack a; depth", "deliver a #1; depth 0");
    check("publish a~5s; lease 60s; +9s; delete g; depth", "deliver a #1; depth 0");
}

#[test]
fn a_seek_does_not_bring_back_what_has_expired() {
    check_with(
        stream(),
        "publish a~5s b; lease 60s; ack a; ack b; +9s; seek g a",
        "deliver a #1; deliver b #1; deliver b #1",
    );
}

fn stream() -> QueueOptions {
    QueueOptions {
        mode: Mode::Stream,
        max_messages: 0,
        on_full: OnFull::DropOldest,
        ..QueueOptions::for_new_queues()
    }
}

#[test]
fn a_stream_keeps_what_is_settled_and_a_seek_reads_it_again() {
    let steps =
        "publish a b; lease 60s; ack a; ack b; depth; seek g b; ack b; seek g end; publish c";
    check_with(stream(), steps, "deliver a #1; deliver b #1; depth 2; deliver b #1; deliver c #1");
}

#[test]
fn a_seek_ends_leases_attempts_and_key_locks() {
    let steps = "publish a/k b/k c; lease 60s x3; nack c 5s; seek g a; ack a@1; ack a; ack b; +9s";
    check_with(
        stream(),
        steps,
        "deliver a #1; deliver c #1; deliver a #1; deliver c #1; stale; deliver b #1",
    );
}

#[test]
fn settling_through_an_offset_settles_all_up_to_it() {
    let steps = "publish a b c; lease 60s x1; through g b; depth";
    check_with(stream(), steps, "deliver a #1; deliver c #1; depth 3");
    check("publish a b c; lease 60s x1; through g b; depth", "deliver a #1; deliver c #1; depth 1");
}

#[test]
fn full_stream_drops_the_oldest_and_reports_the_skipped_count() {
    let short = || QueueOptions { max_messages: 2, ..stream() };
    check_with(
        short(),
        "publish a b c d; depth; lease 60s",
        "depth 2; deliver c #1 skipped 2; deliver d #1",
    );
    let narrow = QueueOptions { max_bytes: 20, ..stream() };
    check_with(
        narrow,
        "publish a b c d; depth; lease 60s",
        "depth 2; deliver c #1 skipped 2; deliver d #1",
    );
    check_with(
        short(),
        "publish a b; lease 60s x1; ack a; publish c d e; ack b",
        "deliver a #1; deliver b #1; deliver d #1 skipped 1",
    );
}

#[test]
fn skipped_count_is_repeated_until_a_later_message_is_settled() {
    let short = || QueueOptions { max_messages: 2, ..stream() };
    let seen = "deliver c #1 skipped 2; deliver c #1 skipped 2; deliver d #1; deliver d #1";
    check_with(
        short(),
        "publish a b c d; crash; lease 60s x1; crash; lease 60s x1; ack c; crash; lease 60s x1",
        seen,
    );
    check_with(
        short(),
        "publish a b c d; seek g c; crash; lease 60s",
        "deliver c #1; deliver d #1",
    );
}

#[test]
fn retention_keeps_the_newest_and_the_leased_messages() {
    let short = QueueOptions { max_messages: 2, ..stream() };
    let steps = "publish a b; lease 60s x1; publish c d; depth; ack a; depth";
    check_with(short, steps, "deliver a #1; depth 3; deliver c #1 skipped 1; depth 2");
    let queue = QueueOptions {
        max_messages: 1,
        on_full: OnFull::DropOldest,
        ..QueueOptions::for_new_queues()
    };
    check_with(queue, "publish a b c; depth; lease 60s", "depth 1; deliver c #1");
    let queue = QueueOptions {
        max_messages: 1,
        on_full: OnFull::DropOldest,
        ..QueueOptions::for_new_queues()
    };
    check_with(queue, "publish a+9s b+9s; publish c; depth; lease 60s", "depth 3; deliver c #1");
}

#[test]
fn retention_keeps_leased_messages_up_to_twice_the_limit() {
    let last_value = || QueueOptions { max_messages: 1, ..stream() };
    let narrow = || QueueOptions { max_bytes: 10, ..stream() };
    for options in [last_value, narrow] {
        let seen =
            "deliver a #1; depth 2; deliver b #1; deliver c #1 skipped 1; depth 2; stale; depth 1";
        check_with(
            options(),
            "publish a; lease 60s x1; publish b; depth; lease 60s x1; publish c; depth; ack a; \
             ack b; depth",
            seen,
        );
    }

    let short = QueueOptions { max_age_ms: 5_000, ..stream() };
    check_with(
        short,
        "publish a b; lease 60s x1; +5s; depth; +4999ms; depth; +1ms; depth; ack a",
        "deliver a #1; depth 1; depth 1; depth 0; stale",
    );
}

#[test]
fn full_queue_that_rejects_drops_no_message() {
    let full = QueueOptions { max_messages: 1, ..QueueOptions::for_new_queues() };
    check_with(full, "publish a; publish b; +1s; depth", "full; depth 1");
}

#[test]
fn stream_deletes_messages_older_than_max_age() {
    let short = QueueOptions { max_age_ms: 5_000, ..stream() };
    let steps =
        "publish a; +3s; publish b; +1999ms; depth; +1ms; depth; lease 60s; ack b; +3s; depth";
    check_with(short, steps, "depth 2; depth 1; deliver b #1 skipped 1; depth 0");
}

#[test]
fn unused_group_is_deleted_after_group_expiry() {
    let options = || QueueOptions { group_expiry_ms: 9_000, ..QueueOptions::for_new_queues() };
    check_with(options(), "+8999ms; groups; +1ms; groups", "groups g; groups");
    check_with(
        options(),
        "lease 60s; +60s; groups; close; +8999ms; groups; +1ms; groups",
        "groups g; groups g; groups",
    );
    check_with(options(), "+8s; lease 60s; +8s; close; +8s; groups", "groups g");
    // Messages that only the expired group had not settled are deleted with it.
    check_with(
        options(),
        "group h; lease 60s h; publish a; ack a; depth; +9s; depth",
        "deliver a #1; depth 1; depth 0",
    );
}

#[test]
fn a_pull_takes_what_is_ready_up_to_its_bound_and_its_leases_run_on() {
    check("publish a b c; pull 30s x2; ack a; ack b; depth", "deliver a #1; deliver b #1; depth 1");
    check(
        "publish a; pull 30s x2; publish b; lease 30s; +30s; heard",
        "deliver a #1; deliver b #1; deliver a #2; deliver b #2",
    );
    check(
        "publish a/k b/k c; pull 30s x9; pull 30s x9; ack a; pull 30s x9",
        "deliver a #1; deliver c #1; deliver b #1",
    );
}

#[test]
fn waiting_pull_receives_new_messages_until_it_is_answered() {
    check(
        "wait 30s x2; publish a b c; answer; publish d; ack a; depth",
        "deliver a #1; deliver b #1; depth 3",
    );
    check("wait 30s x9; answer; publish a; pull 30s x9", "deliver a #1");
    check("wait 30s x9; drop; publish a", "");
}

#[test]
fn the_leases_of_a_pull_end_with_its_connection_unless_they_are_detached() {
    check(
        "publish a b; pull 30s x2; drop; lease 30s",
        "deliver a #1; deliver b #1; deliver a #2; deliver b #1",
    );
    check(
        "publish a b; pull 30s x2; close; lease 30s",
        "deliver a #1; deliver b #1; deliver a #1; deliver b #1",
    );
    check(
        "publish a b; pull 30s x2 detached; drop; lease 30s; +30s; pull 9s",
        "deliver a #1; deliver b #1; deliver a #2; deliver b #2",
    );
}

#[test]
fn anybody_settles_a_detached_lease_and_only_once() {
    check(
        "publish a; pull 30s x1 detached; drop; lease 30s; ack a by 9; ack a by 9; depth",
        "deliver a #1; stale; depth 0",
    );
    check("publish a; pull 30s x1; ack a by 9; depth", "deliver a #1; stale; depth 1");
}

#[test]
fn a_reader_gets_what_is_published_without_leases_and_holds_nothing_back() {
    check(
        "publish a; tail x9; publish b; lease 9s; ack a; ack b; depth",
        "read b; deliver a #1; deliver b #1; depth 0",
    );
    check("publish a b; read 0 x9; publish c", "read a; read b; read c");
    check("publish a; tail x9; drop; publish b", "");
}

#[test]
fn reader_is_limited_by_its_latest_credit() {
    check("publish a b c d; read 0 x1; credit x2; credit x9", "read a; read b; read c; read d");
    check("publish a; read 0 x9; credit x0; publish b; credit x9", "read a; read b");
    check("publish a; read 0 x9; credit x0; publish b", "read a");
    check("publish a b; read 0 x1; credit x0; publish c; credit x9", "read a; read b; read c");
}

#[test]
fn stream_reader_receives_the_count_of_skipped_messages() {
    let stream = || QueueOptions { mode: Mode::Stream, ..QueueOptions::for_new_queues() };
    check_with(
        stream(),
        "publish a b c; read 0 x1; purge; publish d; credit x9",
        "read a; read d, 2 skipped",
    );
    check_with(
        stream(),
        "publish a b; lease 9s; ack a; ack b; read 0 x9",
        "deliver a #1; deliver b #1; read a; read b",
    );
    check("publish a b c; read 0 x1; purge; publish d; credit x9", "read a; read d");
}

#[test]
fn a_reader_ends_with_its_queue_and_not_with_a_group() {
    check("tail x9; delete g; publish a; delete", "read a; reader ended");
}

/// A queue on which the second delivery is the last one.
fn two_deliveries() -> QueueOptions {
    QueueOptions {
        max_deliveries: 2,
        on_failure: OnFailure::Drop,
        ..QueueOptions::for_new_queues()
    }
}

#[test]
fn the_last_attempt_of_a_suspect_is_delivered_alone() {
    let seen = "deliver a #1; deliver b #1; deliver c #1; deliver a #2; deliver b #1; deliver c #1";
    check_with(two_deliveries(), "publish a b c; lease 30s; drop; lease 60s; ack a", seen);
    check_with(
        two_deliveries(),
        "publish a b; lease 30s x1; +30s; crash; +0s; lease 60s",
        "deliver a #1; deliver a #2",
    );
}

#[test]
fn nacks_early_attempts_and_endless_retries_make_no_suspect() {
    check_with(
        two_deliveries(),
        "publish a b; lease 60s; nack a 0s",
        "deliver a #1; deliver b #1; deliver a #2",
    );
    check("publish a b; lease 30s x1; +30s; lease 60s", "deliver a #1; deliver a #2; deliver b #1");
    let forever = QueueOptions {
        max_deliveries: 2,
        on_failure: OnFailure::RetryForever,
        ..QueueOptions::for_new_queues()
    };
    check_with(
        forever,
        "publish a b; lease 30s x1; +30s; lease 60s",
        "deliver a #1; deliver a #2; deliver b #1",
    );
}

#[test]
fn a_consumer_is_kept_for_a_suspect_until_it_is_idle() {
    let steps = "publish a; lease 30s x1; publish b; lease 90s; +30s; publish c";
    let seen = "deliver a #1; deliver b #1";
    check_with(two_deliveries(), steps, seen);
    check_with(two_deliveries(), &format!("{steps}; ack b"), &format!("{seen}; deliver a #2"));
    check_with(
        two_deliveries(),
        &format!("{steps}; ack b; ack a"),
        &format!("{seen}; deliver a #2; deliver c #1"),
    );
    // An idle consumer that joins meanwhile takes the suspect, and the reserved one resumes.
    check_with(
        two_deliveries(),
        &format!("{steps}; lease 60s"),
        &format!("{seen}; deliver a #2; deliver c #1"),
    );
}

#[test]
fn a_suspect_waits_for_an_idle_consumer_one_visibility_timeout_at_most() {
    let steps = "publish a; lease 30s x1; publish b; lease 90s; +30s; extend b 900s; publish c; \
        +89s; +1s; ack a; depth";
    check_with(
        two_deliveries(),
        steps,
        "deliver a #1; deliver b #1; deliver a #2; deliver c #1; depth 2",
    );
}

#[test]
fn one_suspect_at_a_time_is_alone_while_others_consume() {
    let seen = "deliver a #1; deliver b #1; deliver a #2; deliver c #1; deliver d #1; deliver b #2";
    check_with(
        two_deliveries(),
        "publish a b c d; lease 30s x2; +30s; lease 60s; lease 60s; ack a",
        seen,
    );
}

#[test]
fn closed_or_paused_consumer_is_not_reserved_for_a_suspect() {
    let steps =
        "publish a; lease 30s x1; publish b; lease 90s; +30s; publish c; close; lease 60s; ack a";
    check_with(
        two_deliveries(),
        steps,
        "deliver a #1; deliver b #1; deliver a #2; deliver b #1; deliver c #1",
    );
    let steps = "publish a; lease 30s x1; publish b; lease 90s; +30s; publish c; credit x0; ack \
        b; credit x9; ack a";
    check_with(two_deliveries(), steps, "deliver a #1; deliver b #1; deliver a #2; deliver c #1");
    let steps = "publish a; lease 30s x1; publish b; lease 90s; +30s; publish c; purge; publish d";
    check_with(two_deliveries(), steps, "deliver a #1; deliver b #1; deliver d #1");
}

#[test]
fn a_pull_that_gets_a_suspect_gets_only_it() {
    let seen = "deliver a #1; deliver a #2; deliver b #1";
    check_with(two_deliveries(), "publish a b; lease 30s x1; +30s; pull 9s x9; pull 9s x9", seen);
    check_with(
        two_deliveries(),
        "publish a b; lease 30s x1; wait 9s x9; drop; +30s; wait 9s x9",
        "deliver a #1; deliver b #1; deliver a #2",
    );
}

#[test]
fn a_consumer_that_dies_on_one_message_sends_only_that_one_to_the_dead_letters() {
    let crashes = "lease 60s x10; drop; +60s; ".repeat(4);
    let steps = format!("publish a b c; {crashes}lease 60s x10; drop; letters; lease 60s x10");
    let mut scenario = Scenario::new(five_attempts());
    scenario.take(&steps);
    let seen = scenario.seen();
    assert_eq!(
        seen[seen.len() - 3..],
        ["a max-deliveries of g after 5", "deliver b #1", "deliver c #1"],
        "{seen:?}"
    );
}

#[test]
fn a_stopped_consumer_beside_a_healthy_one_sends_nothing_to_the_dead_letters() {
    let steps = "publish a b; lease 30s; lease 60s; +30s; ack a; ack b; publish c; +300s; letters";
    check(
        steps,
        "deliver a #1; deliver b #1; deliver a #2; deliver b #2; deliver c #1; no letters",
    );
}

#[test]
fn twenty_rolling_restarts_count_no_attempt() {
    let mut scenario = Scenario::new(QueueOptions::for_new_queues());
    scenario.take(&format!("publish a b c; {}letters", "lease 60s x10; close; ".repeat(20)));
    let seen = scenario.seen();
    assert!(seen.iter().all(|line| line.ends_with("#1") || line == "no letters"), "{seen:?}");
}

#[test]
fn ten_messages_that_always_fail_hold_up_no_good_one() {
    let names: Vec<_> = (0..1_010)
        .map(|n| if n % 101 == 0 { format!("bad{n}") } else { format!("good{n}") })
        .collect();
    let mut scenario = Scenario::new(five_attempts());
    scenario.take(&format!("publish {}; lease 600s x10", names.join(" ")));
    let mut good = 0;
    let mut bad = 0;
    loop {
        let granted = scenario.granted();
        if granted.is_empty() {
            break;
        }
        for lease in granted {
            if lease.name.starts_with("bad") {
                scenario.nack(&lease);
                bad += 1;
            } else {
                assert_eq!(lease.attempt, 1, "{}", lease.name);
                scenario.ack(&lease);
                good += 1;
            }
        }
        scenario.take("+1ms");
    }

    assert_eq!((good, bad), (1_000, 50), "a good one is delivered once, a bad one five times");
    scenario.seen();
    scenario.take("letters; depth");
    let dead_letters = (0..10).map(|n| format!("bad{} max-deliveries of g after 5", n * 101));
    let mut seen = scenario.seen();
    assert_eq!(seen.pop().as_deref(), Some("depth 0"));

    seen.sort();
    let mut dead_letters: Vec<_> = dead_letters.collect();
    dead_letters.sort();
    assert_eq!(seen, dead_letters);
}

#[test]
fn a_hundred_other_keys_flow_while_one_is_held() {
    let mut scenario = Scenario::new(QueueOptions::for_new_queues());
    scenario.take("publish k0/k k1/k; lease 9000s x1");
    for round in 0..5 {
        let items: Vec<_> = (0..100).map(|key| format!("m{round}-{key}/{key}")).collect();
        scenario.take(&format!(
            "publish {}; lease 600s; drop; lease 600s; close; lease 600s",
            items.join(" ")
        ));
        let mut acked = 0;
        for lease in scenario.granted().into_iter().rev().take(100) {
            assert!(lease.name.starts_with('m'), "{} waits for k0", lease.name);
            scenario.ack(&lease);
            acked += 1;
        }
        assert_eq!(acked, 100, "round {round}");
        scenario.take("close; +1s");
    }

    scenario.seen();
    scenario.take("depth");
    assert_eq!(scenario.seen(), ["depth 2"]);
}

#[test]
fn explain_names_the_obstacle_of_a_message() {
    for (steps, seen) in [
        ("publish a; why a", "a: no-consumer"),
        ("publish a; lease 30s; why a", "deliver a #1; a: leased"),
        ("publish a; lease 30s; lost ack a; why a", "deliver a #1; a: settling"),
        ("publish a; lease 30s; ack a; why a", "deliver a #1; a: settled"),
        (
            "publish a; lease 30s; nack a 5s; why a; +5s; why a",
            "deliver a #1; a: backing-off; deliver a #2; a: leased",
        ),
        ("publish a b; lease 30s x1; why b", "deliver a #1; b: no-credit"),
        ("publish a b; lease 30s x1; +30s; why b", "deliver a #1; b: silent-consumers"),
        (
            "publish a/k b/k; lease 30s; why b; why key k",
            "deliver a #1; b: key-blocked by a: leased; k: a: leased",
        ),
        ("publish a/k b/k; why key k; why key l", "k: a: no-consumer; l: not-found"),
    ] {
        check(steps, seen);
    }

    let few = QueueOptions { max_unsettled: 1, ..QueueOptions::for_new_queues() };
    check_with(
        few,
        "publish a b; lease 30s; ack b; publish c; why c",
        "deliver a #1; deliver b #1; c: paused",
    );
    let steps = "publish a b; lease 30s x2; +30s; lease 90s; why b; ack a; why b";
    let seen = "deliver a #1; deliver b #1; deliver a #2; b: isolated-suspect after a; deliver b \
        #2; b: leased";
    check_with(two_deliveries(), steps, seen);
    let steps = "publish a; lease 30s x1; publish b; lease 90s; +30s; why a";
    check_with(two_deliveries(), steps, "deliver a #1; deliver b #1; a: isolated-suspect");
}

#[test]
fn explain_names_the_obstacle_of_a_group() {
    for (steps, seen) in [
        ("why", "g: idle"),
        (
            "publish a; why; lease 30s; why; ack a; why",
            "g: a: no-consumer; deliver a #1; g: a: leased; g: idle",
        ),
        ("publish a b; lease 30s x1; why", "deliver a #1; g: b: no-credit"),
        ("publish a; lease 30s; nack a 5s; why", "deliver a #1; g: a: backing-off"),
        // The message behind it is not deliverable, whether or not there is a consumer.
        (
            "publish a/k b/k; lease 30s; nack a 5s; why; close; why",
            "deliver a #1; g: a: backing-off; g: a: backing-off",
        ),
        (
            "publish a/k; lease 30s; nack a 5s; close; publish b/k; why; publish c; why",
            "deliver a #1; g: a: backing-off; g: c: no-consumer",
        ),
    ] {
        check(steps, seen);
    }
}

fn check(steps: &str, seen: &str) {
    check_with(QueueOptions::for_new_queues(), steps, seen);
}

fn five_attempts() -> QueueOptions {
    QueueOptions { max_deliveries: 5, ..QueueOptions::for_new_queues() }
}

fn check_with(options: QueueOptions, steps: &str, seen: &str) {
    let mut scenario = Scenario::new(options);
    scenario.take(steps);
    assert_eq!(scenario.seen().join("; "), seen, "after: {steps}");
}
