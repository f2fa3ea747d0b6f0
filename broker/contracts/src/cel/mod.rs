//! CEL, the language of filters and of custom value rules (docs/reference/expressions.md,
//! docs/adr/contracts/0051).
//!
//! `lexer` and `parser` build a syntax tree. `check` types it against the contract, and lowers it
//! to a `Program`. `evaluate` runs that on wire bytes, with `arithmetic`, `functions`, `strings`,
//! `time` and `format`. `guards` finds lookups that can fail, `cost` estimates nested loops, and
//! `equivalence` compares two programs. `selection` bounds what a filter can select, `equality`
//! finds its comparison with constants, and `print` formats a tree. This module does not depend on
//! rules or queues.

mod arithmetic;
pub(crate) mod check;
pub(crate) mod cost;
pub(crate) mod equality;
pub(crate) mod equivalence;
pub(crate) mod error;
mod evaluate;
pub(crate) mod format;
pub(crate) mod functions;
mod guards;
mod lexer;
mod parser;
pub(crate) mod print;
pub(crate) mod program;
pub(crate) mod selection;
pub(crate) mod signatures;
mod strings;
mod time;
pub(crate) mod types;

/// The maximum length of an expression, in bytes.
pub const EXPRESSION_BYTES_MAX: usize = 4_096;

/// The maximum nesting depth of an expression. It bounds the recursion of the parser, checker and
/// evaluator.
const DEPTH_MAX: u32 = 50;
