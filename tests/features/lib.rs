//! Lets `cargo run` and `cargo test` share one build. This crate has no code; see its `Cargo.toml`.
//!
//! Tests enable extra features of some dependencies, such as tokio's `test-util`. Cargo would then
//! recompile those dependencies and every crate that uses them. But Cargo unifies features across
//! the default members, so enabling them here enables them for `cargo run` too.
//!
//! No crate depends on this one, so `cargo install` and `--package qwer-q` build without these
//! features.
