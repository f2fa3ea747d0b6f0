//! Helpers shared by the workspace's tests: running the real binary as a broker or a cluster, raw
//! protocol connections, waiting without sleeps, and finding the toolchains of other languages.

#![expect(
    missing_docs,
    clippy::new_without_default,
    clippy::should_implement_trait,
    reason = "these lints are for library APIs; the helpers are public only so that test crates \
        can call them"
)]

pub mod broker;
pub mod browser;
pub mod cargo;
pub mod certificates;
pub mod child;
pub mod cli;
pub mod collector;
pub mod compaction;
pub mod connect;
pub mod conversation;
pub mod corpus;
pub mod disk;
pub mod examples;
pub mod find;
pub mod go;
pub mod groups;
pub mod handlers;
pub mod http;
pub mod lanes;
pub mod layers;
pub mod link;
pub mod memory;
pub mod node;
pub mod nodes;
pub mod page;
pub mod patience;
pub mod payloads;
pub mod postgres;
pub mod program;
pub mod project;
pub mod protection;
pub mod python;
pub mod raw;
pub mod records;
pub mod regions;
pub mod relay;
pub mod report;
pub mod repository;
pub mod rng;
pub mod session;
pub mod signal;
pub mod sqs;
pub mod stubs;
pub mod terminal;
pub mod tool;

use std::path::Path;

/// The root directory of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate is in tests/support")
}
