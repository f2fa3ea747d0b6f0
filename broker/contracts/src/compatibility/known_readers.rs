//! Decides what a new version breaks for one known reader, whatever the queue's rule allows. The
//! broker and `apply` both ask here, so that they refuse the same versions.

use std::collections::BTreeSet;

use qwerq_proto::option_value::{Compatibility, Direction, Level};
use qwerq_proto::wire;

use super::{Difference, Effect, Reader, Reading, Rule, Verdict, is_advisory};
use crate::Contract;
use crate::registry::Side;

/// The id of the finding about a value that its reader would get wrong.
pub const MISREAD_RULE: &str = "misread";

/// The rules that protect future versions, and change no value for a running client.
const RESERVATIONS: [Rule; 5] = [
    Rule::EnumValueNumberNotReserved,
    Rule::EnumValueNameNotReserved,
    Rule::ReservedNumberReleased,
    Rule::ReservedNameReleased,
    Rule::ExtensionRangeRemoved,
];

/// The three versions that decide whether a change harms a reader.
#[derive(Debug, Clone, Copy)]
pub struct ReaderVersions<'a> {
    /// The new version.
    pub candidate: &'a Contract,
    /// The version that it replaces.
    pub active: &'a Contract,
    /// The reader's version.
    pub own: &'a Contract,
}

impl ReaderVersions<'_> {
    /// Returns one finding for each place where the candidate newly breaks the reader, and the
    /// [advisory](is_advisory) ones about earlier breaks. `verdict` must cover the reader.
    #[must_use]
    pub fn harms(
        self,
        verdict: &Verdict,
        reader: &Reader,
        queue_rule: Compatibility,
    ) -> Vec<wire::SchemaFinding> {
        let level = if reader.may_use_json { json_level(queue_rule) } else { Level::Wire };
        let rule = Compatibility { level, direction: Direction::Forward, ..queue_rule };
        let mut findings = verdict.new_breaks(reader, rule);
        findings.retain(|it| RESERVATIONS.iter().all(|rule| rule.id() != it.rule));
        let mut paths = BTreeSet::new();
        findings.retain(|finding| is_advisory(finding) || paths.insert(finding.path.clone()));
        if !paths.is_empty() {
            return findings;
        }

        for Difference { path, written, read, .. } in self.misreads(reader) {
            findings.push(wire::SchemaFinding {
                rule: MISREAD_RULE.to_owned(),
                new_place: self.candidate.place_of(&path),
                path,
                before: read,
                after: written,
                what: "Its value would be read as another one.".to_owned(),
                instead: "keep the field as it is, and add one under a new number".to_owned(),
                version: reader.version,
                ..wire::SchemaFinding::default()
            });
        }
        findings
    }

    /// Returns the values of the candidate that a reader gets wrong, although the wire format allows
    /// the change. For example, a `Timestamp` may become a `Duration`.
    fn misreads(self, reader: &Reader) -> Vec<Difference> {
        let ReaderVersions { candidate, active, own } = self;
        let side = if reader.replies { Side::Reply } else { Side::Message };
        let reading = |writer: &Contract| own.reading_of(side, writer, reader.fields.as_deref());

        // A reused number has a finding of its own.
        let reused = candidate.additions(side, active, own, None).reused;
        let today = reading(active);
        let by_active = active.reading_of(side, own, None);
        let is_new = |misread: &&Difference| {
            let is_same = |it: &Difference| it.effect == Effect::Misread && it.read == misread.read;
            misread.effect == Effect::Misread
                && !today.differences().iter().any(is_same)
                && reused.iter().all(|it| it.written != misread.read)
                && !is_restored(misread, &by_active)
        };
        reading(candidate).differences().iter().filter(is_new).cloned().collect()
    }
}

/// Whether the new version brings back, under another number, a field that the active version has
/// removed. Its readers already get no value for it, so this is not a new break.
fn is_restored(misread: &Difference, by_active: &Reading) -> bool {
    let mut dropped = by_active.differences().iter().filter(|it| it.effect == Effect::Dropped);
    dropped.any(|it| it.written == misread.read)
}

/// Returns the level that protects a client which may use JSON. The rule `wire` declares that the
/// queue has none.
#[must_use]
pub fn json_level(rule: Compatibility) -> Level {
    if rule.level == Level::Wire { Level::Wire } else { Level::WireJson }
}
