//! Decides whether one version of a contract decodes the payloads of another one correctly.
//!
//! The rest of `compatibility` asks whether a change could break any client, which includes JSON
//! and generated code. This module asks only what happens to the values of a binary payload, in
//! one direction. It works on the validator's tables, so it is fast enough for the shard's thread.
//!
//! `compare.rs` compares the types, and `narrowing.rs` quickly rules out single payloads.
//! `changes.rs` compares a payload's values, and `convert.rs` re-encodes them for the reader.
//! `additions.rs` compares three versions, to find reused numbers. `choices.rs` finds the
//! payloads that have a removed oneof member or enum value, and `presence.rs` those with a zero that
//! reads as unset.

mod additions;
mod changes;
mod choices;
mod compare;
mod convert;
mod decoded;
mod narrowing;
mod pair;
mod presence;

use std::collections::HashMap;
use std::fmt;

use super::reads::Part;
use crate::Contract;
use crate::registry::Side;
pub use additions::Additions;
pub use choices::RemovedChoices;
pub use convert::Conversion;
use narrowing::PayloadChecks;
use pair::Pair;

/// What a reader makes of the payloads that another version has written.
#[derive(Debug, Default)]
pub struct Reading {
    differences: Vec<Difference>,
    /// The fields with the effect [`Effect::Unset`], which are not among the `differences`.
    gained_presence: Vec<Difference>,
    /// For each pair of types, the numbers of those fields, and their indexes in `gained_presence`.
    presence_checks: HashMap<usize, Vec<(u32, usize)>>,
    /// The index of a difference that affects every payload.
    always_misread: Option<usize>,
    checks: PayloadChecks,
    /// The writer's oneof members and values of closed enums that the reader lacks, although it
    /// reads their oneof or enum.
    unknown_members: Vec<Difference>,
    member_checks: PayloadChecks,
    /// Whether the types were too large to compare completely.
    is_partial: bool,
}

/// A field or an enum value that the writer and the reader declare differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// What happens to its value.
    pub effect: Effect,
    /// The full name of the field or enum value.
    pub path: String,
    /// The writer's declaration, or empty if it has none.
    pub written: String,
    /// The reader's declaration, or empty if it has none.
    pub read: String,
}

/// What a [`Difference`] does to a value, the most serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The reader gets another value, or cannot decode the payload.
    Misread,
    /// The types are wire-compatible, but the reader's cannot hold all values of the writer's.
    Narrowed,
    /// The reader does not declare it.
    Dropped,
    /// The reader gets the value under another name.
    Renamed,
    /// The field has gained presence, so the reader takes a zero or empty value for an unset field.
    Unset,
}

impl Contract {
    /// Determines how this version reads the messages of `writer`. `fields` are the paths that the
    /// reader declares, or `None` if it reads everything.
    #[must_use]
    pub fn reading(&self, writer: &Contract, fields: Option<&[String]>) -> Reading {
        self.reading_of(Side::Message, writer, fields)
    }

    /// Like [`Contract::reading`], for either messages or replies and results.
    #[must_use]
    pub fn reading_of(&self, side: Side, writer: &Contract, fields: Option<&[String]>) -> Reading {
        let part = Part::of(fields);
        match Pair::root(writer, self, side, &part) {
            Some(root) if self.fingerprint() != writer.fingerprint() => {
                compare::compare(writer.tables(), self.tables(), root)
            }
            _ => Reading::default(),
        }
    }
}

impl Reading {
    /// Estimates the memory that it has allocated, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let checks = self.checks.0.capacity() + self.member_checks.0.capacity();
        let mut bytes = checks * size_of::<((usize, u32), narrowing::Check)>();
        #[expect(clippy::iter_over_hash_type, reason = "a sum has no order")]
        for check in self.member_checks.0.values() {
            if let narrowing::Check::Excluded(numbers) = check {
                bytes += numbers.capacity() * size_of::<(i128, usize)>();
            }
        }
        for Difference { path, written, read, .. } in
            self.differences.iter().chain(&self.gained_presence).chain(&self.unknown_members)
        {
            bytes += size_of::<Difference>() + path.len() + written.len() + read.len();
        }
        bytes
    }

    /// Whether every value is known to arrive unchanged, and under its own name.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        self.differences.is_empty() && !self.is_partial
    }

    /// Whether there are payloads for which [`Reading::misread`] finds a difference.
    #[must_use]
    pub fn may_misread(&self) -> bool {
        self.first().is_some_and(|difference| difference.effect <= Effect::Narrowed)
    }

    /// Returns the difference that makes the reader decode a payload wrongly.
    ///
    /// The payload matters for narrowed types. A change such as `int64` to `uint64` passes the
    /// compatibility check, so it must not affect the messages whose values fit. Likewise, a break
    /// inside a oneof's member affects only the messages that have this member.
    #[must_use]
    pub fn misread(&self, payload: &[u8]) -> Option<&Difference> {
        if !self.may_misread() {
            return None;
        }
        let index = self.always_misread.or_else(|| self.checks.first_failure(payload))?;
        self.differences.get(index)
    }

    /// Whether there are payloads for which [`Reading::unknown_member`] finds a member.
    #[must_use]
    pub fn lacks_members(&self) -> bool {
        !self.unknown_members.is_empty()
    }

    /// Returns a oneof member or a value of a closed enum, at any depth, that the payload has and
    /// the reader lacks. The reader would see that oneof or field as unset.
    #[must_use]
    pub fn unknown_member(&self, payload: &[u8]) -> Option<&Difference> {
        if !self.lacks_members() {
            return None;
        }
        self.unknown_members.get(self.member_checks.first_failure(payload)?)
    }

    /// Returns the most serious difference.
    #[must_use]
    pub fn first(&self) -> Option<&Difference> {
        self.differences.iter().min_by_key(|difference| difference.effect)
    }

    /// Returns the differences, those of outer messages first.
    #[must_use]
    pub fn differences(&self) -> &[Difference] {
        &self.differences
    }

    /// Returns the fields that have presence only in the reader's version.
    #[must_use]
    pub fn gained_presence(&self) -> &[Difference] {
        &self.gained_presence
    }

    /// Returns the difference at the field `path`, or else `fallback`.
    fn at<'a>(&'a self, path: &str, fallback: &'a Difference) -> &'a Difference {
        self.differences.iter().find(|difference| difference.path == path).unwrap_or(fallback)
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { path, written, read, .. } = self;
        if written.is_empty() {
            write!(f, "`{path}` is not written, but is read as `{read}`")
        } else if read.is_empty() {
            write!(f, "`{path}` is written as `{written}`, but is not read")
        } else {
            write!(f, "`{path}` is written as `{written}`, but read as `{read}`")
        }
    }
}
