//! Compiles a contract's protovalidate rules and checks payloads against them.
//!
//! `compile` reads the options into the `model`; `standard` has the tests of the standard rules.
//! `fast` checks the wire format and the rules in one walk. If it cannot accept a payload, the
//! validator checks the wire format, and `exact` merges the message and lists its violations.
//! `stricter` compares two versions, and `warnings` builds warnings for the contract's author. This
//! module does not know whether a queue enforces its rules.

mod compile;
mod exact;
mod fast;
mod model;
mod plan;
mod report;
mod standard;
pub(crate) mod stricter;
mod warnings;

use std::{
    fmt,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;

pub(crate) use self::compile::field_rules;
use self::{exact::RuleChecker, model::MessageRules, plan::Plan};
use crate::descriptors::schema::LinkedFiles;
use crate::validator::{Unknown, check, tables::Tables, violation::Violation};
use crate::values::{reader::Reader, steps::Steps};

/// The maximum number of violations to list for one payload.
pub(crate) const VIOLATIONS_MAX: usize = 1_000;

/// The value rules of a contract's message type, of its reply type, and of all types in them.
#[derive(Debug, Default)]
pub struct ValueRules {
    /// `None` if there is nothing to evaluate.
    compiled: Option<Compiled>,
    count: usize,
    invalid_rules: Vec<InvalidRule>,
    warnings: Vec<String>,
    depends_on_files: bool,
}

#[derive(Debug)]
struct Compiled {
    /// The tables that the rules' indices refer to. Another contract with the same fingerprint may
    /// number its types differently.
    tables: Arc<Tables>,
    /// The rules by message index. An entry is `None` if no rule is reachable from that message.
    messages: Vec<Option<MessageRules>>,
    /// The plans by message index, followed by those of map entries.
    plans: Vec<Option<Plan>>,
}

/// An invalid rule, which cannot be evaluated for any payload and is skipped. Its texts are short,
/// and have no control characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidRule {
    /// The import path of its file.
    pub file: String,
    /// The line, starting at 1. `None` if the descriptors have no source locations, or after the
    /// first 50 invalid rules.
    pub line: Option<usize>,
    /// The full name of its field or message.
    pub field: String,
    /// What is wrong with it.
    pub why: String,
}

impl fmt::Display for InvalidRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some(line) = &self.line {
            write!(f, ":{line}")?;
        }
        write!(f, ": {}: {}", self.field, self.why)
    }
}

impl ValueRules {
    /// Compiles the rules of the types that `roots` reach. It never fails: invalid rules are left
    /// out.
    pub(crate) fn of(
        schema: &LinkedFiles,
        raw_files: &[Bytes],
        roots: &[u32],
        tables: &Arc<Tables>,
    ) -> Arc<ValueRules> {
        static NONE: LazyLock<Arc<ValueRules>> = LazyLock::new(Arc::default);
        let rules = compile::compile(schema, raw_files, roots, tables);
        let older = warnings::of_older_rules(schema, roots);
        if rules.is_none() && older.is_none() {
            return Arc::clone(&NONE);
        }
        let rules = rules.unwrap_or_default();
        let warnings = older
            .into_iter()
            .chain(rules.compiled.iter().flat_map(warnings::of_nested_loops))
            .collect();
        Arc::new(ValueRules { warnings, ..rules })
    }

    /// How many rules are evaluated. Each option that can refuse a value counts once, wherever its
    /// type is used.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The first 1,000 invalid rules, which are skipped.
    #[must_use]
    pub fn invalid_rules(&self) -> &[InvalidRule] {
        &self.invalid_rules
    }

    /// Warnings about protoc-gen-validate rules, which are not evaluated, and about rules that can
    /// run out of steps on a valid payload. They contain no control characters.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Whether files with the same fingerprint can produce different rules. The fingerprint covers
    /// neither the expressions of predefined rules nor the source locations of invalid ones.
    #[must_use]
    pub fn depends_on_files(&self) -> bool {
        self.depends_on_files
    }

    /// Checks the wire format of the message with that index, then its rules. `tables` are those of
    /// the contract.
    #[inline]
    pub(crate) fn check(
        &self,
        tables: &Tables,
        message: u32,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<(), Violation> {
        if self.compiled.is_some() && self.fast_walk_accepts(message, payload, unknown, now_ms) {
            return Ok(());
        }
        check(tables, message, payload, unknown)?;
        self.broken(message, payload, now_ms, 1).pop().map_or(Ok(()), Err)
    }

    /// Whether the fast walk accepts the payload. Always `false` for a contract without rules.
    #[inline]
    pub(crate) fn fast_walk_accepts(
        &self,
        message: u32,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> bool {
        self.compiled.as_ref().is_some_and(|rules| match unknown {
            Unknown::Accept => fast::is_valid::<false>(rules, message, payload, now_ms),
            Unknown::Refuse => fast::is_valid::<true>(rules, message, payload, now_ms),
        })
    }

    /// All violations, by the exact walk alone. If the wire format is broken, that is the only one.
    pub(crate) fn violations(
        &self,
        tables: &Tables,
        payload: &[u8],
        now_ms: u64,
    ) -> Vec<Violation> {
        match check(tables, 0, payload, Unknown::Accept) {
            Ok(()) => self.broken(0, payload, now_ms, VIOLATIONS_MAX),
            Err(violation) => vec![violation],
        }
    }

    /// The first rules that a payload breaks. Its wire format must be valid.
    #[inline]
    pub(crate) fn broken(
        &self,
        message: u32,
        payload: &[u8],
        now_ms: u64,
        violations_max: usize,
    ) -> Vec<Violation> {
        let Some(rules) = &self.compiled else { return Vec::new() };
        RuleChecker::new(rules, message, now_ms, violations_max)
            .payload(&mut rules.reader(payload), payload)
    }
}

impl Compiled {
    #[inline]
    fn reader(&self, payload: &[u8]) -> Reader<'_> {
        Reader { tables: &self.tables, steps: Steps::for_rules(payload) }
    }
}
