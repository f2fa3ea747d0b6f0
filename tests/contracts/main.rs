//! Contracts on a running broker: registration, comparison, enforcement and retrieval. The rules
//! themselves are tested in `broker/contracts`.

// `contract breaking` on a repository, without a broker.
mod breaking;
// The bundled `validate.proto`.
mod bundled;
// Which new versions are refused, and the text of the refusal.
mod compatibility;
// Queues from `create_named`: creation, later versions, permissions and `status`.
mod copies;
// Protobuf editions.
mod editions;
// `contract infer`.
mod infer;
// `contract infer` for fields that a message may lack.
mod infer_defaults;
// `contract infer` with Rust types or a JSON Schema.
mod infer_models;
// The command line and REST refuse a version that breaks a known reader.
mod known_readers;
// Valid and broken payloads of public schemas.
mod real_schemas;
// Parallel registrations and unusual input.
mod registration;
// JSON with the key of a removed field.
mod reserved_keys;
// The result type of a contract, and the results in acks.
mod results;
// How the option `rules` applies a contract's value rules.
mod rules_option;
// Large, deeply nested or cyclic contracts.
mod size;
// Stored messages across a contract change.
mod stored;
// `contract get` prints text that compiles to the same contract.
mod text;
// A value that would change is refused on every route.
mod values;
// History, rollback, retirement, deletion, diff.
mod versions;
// Which clients a new version breaks, based on the fields that they read.
mod who_breaks;

mod slow {
    // Public schemas round-trip, and shared files are stored once.
    mod corpus;
}

use qwerq_test_support as support;
