//! `qwer-q gen` as a project uses it. `codegen/tests` checks the generated text, and `clients`
//! checks its behaviour.

// `apply` and `export`.
mod apply;
// The jobs for CI of docs/guides/ci.md.
mod ci;
// The generated code that this repository keeps.
mod committed;
// Several runs of `gen` at once.
mod concurrent;
// Downloaded contracts that contradict each other.
mod conflicts;
// How much `gen`, `export` and `apply` download if queues share files.
mod downloads;
// `strict = true` in Go.
mod go_strict;
// `qwer-q dev`, and qwerq.toml in a parent folder.
mod dev;
// Where `gen` imports existing code from: go.mod, `go_package` and TypeScript folders.
mod import_paths;
// `[[infer]]`: contracts that follow Rust types and JSON Schemas.
mod inference;
// The package of a new inferred file.
mod inferred_packages;
// `[[infer]]`: services and routers that follow Rust traits.
mod inferred_services;
// `qwer-q init`.
mod init;
// What generated files look like to formatters and reviewers, and the options that they keep.
mod in_repository;
// Which files `gen` reads: buf workspaces, images, installed packages and bundled types.
mod inputs;
// Declared groups in the lock, and their constants in each language.
mod groups;
// Common complaints about code generators, with a test for each.
mod refusals;
// The copies of the lock that Rust crates keep.
mod lock_copies;
// Branches whose locks conflict, with and without a broker.
mod merges;
// Stable member names, and files with other line endings.
mod names;
// Maps in custom options, and versions and locks that have them in another order.
mod option_order;
// `outbox` and `with = ["validate"]`.
mod outbox;
// qwerq.toml, qwerq.lock, `--check`, `--watch`.
mod project;
// Mistakes in .proto files, each of which is reported once.
mod proto_mistakes;
// `lang = "proto"` and `--emit-proto`.
mod proto;
// A new job type is rolled out while old workers run.
mod router_rollout;
// The setup action, action.yml, with a mock of the release downloads.
mod setup_action;
// Outputs that import each other's types.
mod shared_types;
// The inputs that `contract register` accepts.
mod sources;
// The fields that generated consumers declare they read.
mod subset;

mod slow_serial {
    // Services in four languages beside `buf generate` and gRPC.
    mod buf_workspace;
}

use qwerq_test_support as support;
