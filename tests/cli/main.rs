//! The command line as people and scripts use it: output, exit codes and errors. The broker's rules
//! are tested in the other areas.

// The audit trail.
mod audit;
// Escaping of names, reasons and errors from clients.
mod client_text;
// Commands whose stdout or stderr has no reader.
mod closed_output;
// Behaviour common to all commands, and `serve`.
mod commands;
// The variable with which tests force the broker's commit mode.
mod commit_modes;
// Pauses and per-group options.
mod controls;
// `demo`: its shop, its ports and its folder.
mod demo;
// How commands report their effect on stored messages.
mod effects;
// `consume | publish`, whose lines describe messages.
mod envelopes;
// Dead letters by their error, and redrives at a rate.
mod error_kinds;
// `consume --exec`.
mod exec;
// Data directories and keys that the broker cannot use.
mod file_access;
// Text encodings, malformed addresses and environment variables.
mod forms;
// Signals to process 1, and the token of a Docker secret.
mod in_container;
// `message`: looking at single messages, and retrying, rejecting or dropping one.
mod interventions;
// The objects that `--json` and REST have in common.
mod json_objects;
// `lane`: listing, overrides and pauses.
mod lanes;
// The options of `publish` and `consume`.
mod messages;
// Dumps with JSON bodies, and loads into another contract.
mod migrating;
// Dumps and loads, and listing and cancelling delayed messages.
mod moving;
// Managing queues, groups and dead letters.
mod numbers;
mod operator;
// Long-running commands during a broker outage.
mod outages;
// Fan-in: flags, permissions and dumps.
mod parts;
// A protected broker stays protected.
mod protection;
// A purge of one lane, or by a filter.
mod purges;
// The commands of the outbox without a database.
mod outbox_usage;
// `consume` with pipe readers that are slow, late or exit early.
mod readers;
// Erasing some records.
mod record_purges;
// `find`, and the records of finished messages.
mod records;
// `--where` finds messages and dead letters.
mod search;
// No secret reaches a log, the audit trail, a data directory or any output.
mod secrets;
// `contract clients`: token names, routers and all queues.
mod services;
// `status`, and the next step of `explain`.
mod status;
// `message list` and `message show` in every state.
mod states;
// Tables that fit the terminal.
mod terminal;
// Tokens and their permissions.
mod tokens;
// Mistyped flags, commands and names.
mod typos;

mod compat {
    // Which commands refuse the broker of the last release.
    mod older_broker;
    // The `apply` of the last release.
    mod older_command;
}

mod database {
    // The relay of the outbox, with PostgreSQL and PgBouncer.
    pub(crate) mod outbox;
}

mod release {
    // `bench` starts brokers of its own.
    mod bench;
}

use qwerq_test_support as support;
