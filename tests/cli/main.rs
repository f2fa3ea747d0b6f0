//! The command line as people and scripts use it: output, exit codes, errors. What the broker
//! decides is tested in the other areas.

// Who has changed what.
mod audit;
// `bench` starts brokers of its own.
mod bench;
// Names, reasons and errors from clients stay text.
mod client_text;
// What holds for every command, and `serve` as a command.
mod commands;
// The variable by which tests choose how the broker commits.
mod commit_modes;
// Pauses, and the own options of groups.
mod controls;
// `demo`: its shop, its ports and its folder.
mod demo;
// What commands say about the messages that a change concerns.
mod effects;
// Dead letters by their error, and redrives at a rate.
mod error_kinds;
// Text, addresses and variables in the forms in which people have them.
mod forms;
// `message`: looking at single messages, and retrying, rejecting or dropping one.
mod interventions;
// The objects that `--json` and REST have in common.
mod json_objects;
// `lane`: the list, exceptions and pauses.
mod lanes;
// The options of `publish` and `consume`.
mod messages;
// Dumps and loads, and what an operator does to delayed messages.
mod moving;
// What an operator does to queues, groups and dead letters.
mod operator;
// Commands that go on for long, when their broker goes away.
mod outages;
// Sets of parts: their flags, their rights, and their way through a dump.
mod parts;
// A purge of one lane, or by a filter.
mod purges;
// The relay of the outbox, with PostgreSQL and PgBouncer.
mod outbox;
// The commands of the outbox without a database.
mod outbox_usage;
// Who reads what `consume` prints.
mod readers;
// Erasing some records.
mod record_purges;
// `find`, and the records of finished messages.
mod records;
// `--where` finds messages and dead letters.
mod search;
// No secret reaches a log, the audit trail, a data directory or any output.
mod secrets;
// `status`, and the next step of `explain`.
mod status;
// `message list` and `message show` in every state.
mod states;
// Tables that fit the terminal.
mod terminal;
// Tokens with rights.
mod tokens;

use qwerq_test_support as support;
