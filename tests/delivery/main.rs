//! Delivery of messages and calls: order, timing, retries and dead letters. These tests use raw
//! frames. The client libraries are tested in `clients`.

// Batch handlers: the end of their wait, and key runs.
mod batches;
// CALL: routing, outcomes and cleanup.
mod calls;
// Running jobs during a shutdown, and their leases after the restart.
mod claims;
// Recalls and prefetch limits for subscriptions that follow controls.
mod controls;
// Subscriptions that receive a report of each dead letter.
mod dead_letter_handlers;
// Queues that name another queue for their dead letters.
mod dead_letter_queues;
// Dead letters: their causes, their headers, and redrives.
mod dead_letters;
// Queues whose consumers create no groups.
mod declared_groups;
// Delayed and expiring messages: delay, deliver_at and ttl.
mod delay;
// Delayed messages that are replaced, cancelled, listed and dumped.
mod delay_keys;
// `qwer-q explain`: why a message does not move.
mod explain;
// FETCH: its results, its waiting, and the ownership of its leases.
mod fetch;
// The filters of groups.
mod filters;
// FIND: a message by its id, a field or its ordering key, in every state.
mod find;
// Delivery order: lanes, priorities, limits and pauses.
mod flow;
// Invalid frames, and the errors that they get.
mod frames;
// Front end requests: labels, attachments, receipts and moves.
mod front_ends;
// What a full queue names as its cause.
mod full_queues;
// How a message gets its lane and priority, and when a lane is full.
mod lane_options;
// The memory limit: which publishes are refused, and what keeps working.
mod memory_limit;
// The status and progress of one message, and waiting for its result.
mod message_status;
// Queues and groups that are created on first use.
mod new_queues;
// Readers without a group.
mod readers;
// Messages that wait in a busy consumer while another is idle.
mod recalls;
// Records of finished messages: their content and retention.
mod records;
// Schedules: their times, their messages, and missed runs.
mod schedules;
// Retries, recalls, unique keys and shared limits of workers with slow jobs.
mod slow_jobs;
// Leases of messages that take long to arrive.
mod slow_links;
// Snoozing: a later redelivery that costs no attempt.
mod snooze;
// Redriven copies and gaps in a stream, and the warnings about its groups.
mod stream_history;
// Maximum delays, unique keys and fan-in.
mod relations;
// Retrying a set of parts, sets that cannot complete, and sets that require success.
mod fan_in;
// TLS on both ports, and certificates that change.
mod tls;
// How long a message holds its unique key, and how operators find that message.
mod unique_jobs;
// Consumers that crash, hang, restart or are slow.
mod workers;
// Messages that match no filter, and previews of filter changes.
mod unmatched;

mod release {
    // Many clients that flood the broker or never read.
    mod crowds;
}

use qwerq_test_support as support;
