//! Options of Node's JavaScript engine, for the tests and for `xtask`.

/// V8 options that save a fifth of tsc's CPU time. It exits before inlining has paid off.
pub(crate) const SHORT_RUN: [&str; 3] =
    ["--min-semi-space-size=64", "--max-semi-space-size=128", "--no-turbo-inlining"];
