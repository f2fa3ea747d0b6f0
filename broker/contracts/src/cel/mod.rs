//! CEL, the language of filters and of custom value rules (docs/expressions.md, docs/adr/0051).
//!
//! `lexer` and `parser` make a tree of the text. `check` gives it types from the contract, and makes a `Program`. `evaluate` runs that on
//! wire bytes, with `arithmetic`, `functions`, `strings`, `time` and `format`. This module knows nothing of rules and queues.

mod arithmetic;
pub(crate) mod check;
pub(crate) mod error;
mod evaluate;
pub(crate) mod format;
pub(crate) mod functions;
mod guards;
mod lexer;
mod parser;
pub(crate) mod print;
pub(crate) mod program;
mod signatures;
mod strings;
mod time;
pub(crate) mod types;

/// Longest expression, in bytes.
pub const EXPRESSION_BYTES_MAX: usize = 4_096;

/// How deep an expression nests at most. It bounds the recursion of parser, checker and evaluator.
const DEPTH_MAX: u32 = 50;
