//! Tests that run other tools on generated code, or compare our compiler with theirs: cargo, Go,
//! tsc, Python and protoc.
//!
//! Plain `cargo test` leaves this target out. `cargo xtask test gen --full` installs the tools and
//! runs it.

mod go;
mod python;
mod typescript;
mod user_crate;
mod verdicts;

mod slow {
    mod corpus;
    mod protoc;
}

mod slow_serial {
    mod build_script;
    mod compile;
}

#[path = "../support/mod.rs"]
mod support;
