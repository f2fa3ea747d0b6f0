//! Unmatched messages that have no room as dead letters. These steps add to those of `filters.rs`:
//!
//! | step | meaning |
//! |---|---|
//! | `gate` | the data gets the newest format |
//! | `room 2`, `room 2 drop-oldest` | limits `q.dlq` to two messages |
//! | `room disk no`, `room disk yes` | the disk is nearly full, or has room again |
//! | `held-back` | shows how many messages are held back |

use qwerq_core::QueueOptions;

use crate::flow::check_with;

/// Runs steps on a queue of four messages, whose group takes those that begin with `b`. Its dead
/// letter queue is over its limit.
#[track_caller]
fn check(steps: &str, seen: &str) {
    let options = QueueOptions { max_messages: 4, ..QueueOptions::for_new_queues() };
    check_with(options, &format!("gate; filter g b; publish x y; room 1; {steps}"), seen);
}

#[test]
fn unmatched_messages_fill_their_own_queue_while_the_dead_letter_queue_is_over_its_limit() {
    check("publish a c d e; publish b; held-back; depth q.dlq", "full; 4 held back; depth 2");
}

#[test]
fn one_batch_takes_the_dead_letter_queue_only_one_message_over_its_limit() {
    check("room 3; publish a c d e; held-back; depth q.dlq", "2 held back; depth 4");
    check("publish a c d e; room 3; held-back; depth q.dlq", "2 held back; depth 4");
}

#[test]
fn held_back_messages_become_dead_letters_when_there_is_room() {
    for restart in ["mark", "crash; mark", "crash; crash; crash; mark"] {
        for room in ["room 9", "room 9 drop-oldest"] {
            check(
                &format!("publish a c; {restart}; held-back; {room}; depth; depth q.dlq"),
                "mark; 2 held back; depth 0; depth 4",
            );
        }
    }
}

#[test]
fn a_dead_letter_queue_that_drops_its_oldest_holds_nothing_back() {
    check("room 1 drop-oldest; publish a c d; depth; depth q.dlq", "depth 0; depth 1");
}

#[test]
fn a_nearly_full_disk_holds_unmatched_messages_back() {
    check(
        "room 9; room disk no; publish a; held-back; room disk yes; depth",
        "1 held back; depth 0",
    );
}

#[test]
fn a_held_back_message_blocks_no_key_and_is_in_no_backlog() {
    check("publish a/k b/k; filtered; lease 30s", "1 filtered, lag 1; b");
    check("publish b1/k b2/k; filter g c; publish c/k; crash; lease 30s", "c");
    check("publish a; +600s; symptoms", "well");
}

#[test]
fn a_seek_or_a_deleted_group_does_not_delete_a_held_back_message() {
    for steps in ["seek g end", "delete h", "publish b; lease 30s; through g b"] {
        let seen = if steps.contains("lease") { "b; 1 held back" } else { "1 held back" };
        check(&format!("group h; filter h z; publish a; {steps}; held-back"), seen);
    }
}

#[test]
fn a_corrected_filter_or_a_new_group_gets_the_held_back_messages() {
    check("publish a c; filter g ab; lease 30s; held-back", "a; 1 held back");
    check("publish a c; filter g; lease 30s; held-back", "a; c; 0 held back");
    check("publish a c; group h; filter h c; lease 30s h; held-back", "c; 1 held back");
    check(
        "group h; filter h z; publish a c; crash; filters g=bz h=c; lease 30s h; held-back",
        "c; 1 held back",
    );
}

#[test]
fn nothing_is_held_back_before_a_cluster_has_passed_its_gate() {
    check_with(
        QueueOptions::for_new_queues(),
        "filter g b; publish x y; room 1; publish a c; held-back; depth q.dlq",
        "0 held back; depth 4",
    );
}
