//! Messages and calls on their way to whoever handles them: what comes, when, how often, and what
//! becomes of it otherwise. The tests speak frames; what clients in a language make of it is in
//! `clients`.

// CALL: who answers, how it ends, what is left behind.
mod calls;
// Running jobs during a shutdown, and their leases after the restart.
mod claims;
// What a subscription that follows controls hears, and what it may hold.
mod controls;
// Clients that flood the broker or do not read, many at a time.
mod crowds;
// Queues that name another queue for their dead letters.
mod dead_letter_queues;
// What goes to the dead letters, what a letter says, how it comes back.
mod dead_letters;
// Queues whose consumers create no groups.
mod declared_groups;
// Messages that come later or expire: delay, deliver_at, ttl.
mod delay;
// Delayed messages that are replaced, cancelled, listed and dumped.
mod delay_keys;
// `qwer-q explain`: why a message does not move.
mod explain;
// Pulling: what a fetch gets, how long it waits, whose its leases are.
mod fetch;
// The filters of groups.
mod filters;
// FIND: a message by its id, a field or its ordering key, in every state.
mod find;
// Lanes, priorities, limits and pauses: which message comes when, and what `explain` says.
mod flow;
// Frames that break the protocol: what the answer is, and that nobody else notices.
mod frames;
// What only front ends can ask for: labels, attachments, receipts and moves.
mod front_ends;
// How a message gets its lane and priority, and when a lane is full.
mod lane_options;
// The memory limit: who is refused, and that all else goes on.
mod memory_limit;
// The status of one message, its progress, and waiting for its end.
mod message_status;
// Queues that come with their first message.
mod new_queues;
// Readers without a group.
mod readers;
// Messages that wait in a busy consumer while another is idle.
mod recalls;
// Records of finished messages: what they say, and when they go.
mod records;
// Schedules: their times, their messages, and what they wait for.
mod schedules;
// Retries, recalls, unique keys and shared limits of workers with slow jobs.
mod slow_jobs;
// Leases of messages that take long to arrive.
mod slow_links;
// Messages that come again later and lose no attempt.
mod snooze;
// Latest times, unique keys, and messages that wait for parts.
mod relations;
// Retrying a set of parts, sets that cannot complete, and sets that require success.
mod fan_in;
// TLS on both ports, and certificates that change.
mod tls;
// Consumers that crash, hang, restart or are slow: what they cost, and whom.
mod workers;
// Messages that no group takes, and the counts of a change.
mod unmatched;

use qwerq_test_support as support;
