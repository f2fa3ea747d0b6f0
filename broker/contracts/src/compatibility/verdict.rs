//! Reports a candidate's breaking changes against each existing version, with source locations, and
//! decides which of them the queue's compatibility rule forbids.
//!
//! A verdict is computed off the shard's thread, because large contracts are slow. The shard then
//! queries it for the current versions.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use qwerq_proto::option_value::{Compatibility, Direction, Level};
use qwerq_proto::{ONEOF_MEMBER_RULE, printable, wire};

use super::inherited::{ALREADY_BROKEN_RULE, Active};
use super::reads::{Read, Reader};
use super::{Change, Rule, SourceLocation, Version, clients, field, walk};
use crate::{Answer, Contract, SchemaError};

/// The id of the finding that older messages lack a field which a project's model requires. Only
/// the command line reports it, because a contract does not record this.
pub const REQUIRED_FIELD_RULE: &str = "model-requires-field";

/// A version as it is stored: raw files and the names of its types.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// Its version number, or 0 if it is not registered yet.
    pub version: u32,
    /// Full name of the message type.
    pub message_type: String,
    /// Full name of the reply type.
    pub reply_type: Option<String>,
    /// Full name of the result type.
    pub result_type: Option<String>,
    /// Raw FileDescriptorProtos, imports included.
    pub files: Vec<Bytes>,
}

impl Candidate {
    /// Creates a candidate from a compiled contract, which must still have its files.
    #[must_use]
    pub fn of(version: u32, contract: &Contract) -> Candidate {
        Candidate {
            version,
            message_type: contract.message_type().to_owned(),
            reply_type: contract.reply_type().map(str::to_owned),
            result_type: contract.result_type().map(str::to_owned),
            files: contract.files().iter().map(|file| file.content.clone()).collect(),
        }
    }

    fn link(&self) -> Result<Version, SchemaError> {
        Version::link(
            self.files.clone(),
            &self.message_type,
            Answer::either(self.reply_type.as_deref(), self.result_type.as_deref()),
        )
    }
}

/// A change with its source locations.
#[derive(Debug, Clone)]
struct Finding {
    change: Change,
    old_place: Option<SourceLocation>,
    new_place: Option<SourceLocation>,
    /// Whether the first base has the change too. Determined only for versions that have readers.
    is_inherited: bool,
}

/// The changes in a candidate, for each version that it was compared with.
#[derive(Debug, Clone, Default)]
pub struct Verdict {
    compared: Vec<(u32, Vec<Finding>)>,
    /// For each reader, the indices of the findings that affect it.
    noticed: BTreeMap<Reader, Vec<usize>>,
    /// The paths of the candidate's fields that the first base lacks. Empty with a single base.
    added_fields: HashSet<String>,
    /// For each reader, the warnings about each oneof that it reads and that has new members.
    new_members: BTreeMap<Reader, Vec<Arc<[wire::SchemaFinding]>>>,
}

impl Verdict {
    /// Compares a candidate with `bases`, and finds the changes that affect each reader. Readers of
    /// other versions are skipped.
    ///
    /// # Errors
    /// Fails if a version does not link, or as [`compare`](super::compare) does.
    pub fn check(
        candidate: &Candidate,
        bases: &[Candidate],
        readers: &[Reader],
    ) -> Result<Verdict, SchemaError> {
        let new = candidate.link()?;
        let mut compared = Vec::with_capacity(bases.len());
        let mut noticed = BTreeMap::new();
        let mut added_fields = HashSet::new();
        let mut new_members = BTreeMap::new();
        let mut active: Option<Active> = None;
        for base in bases {
            let old = base.link()?;
            if compared.is_empty() && bases.len() > 1 {
                added_fields = &field_paths(&new) - &field_paths(&old);
            }
            let (changes, oneofs) = walk::walk(&old, &new)?;
            let warnings: Vec<Arc<[_]>> =
                oneofs.iter().map(|it| it.warnings(base.version, new.places()).into()).collect();
            let mut findings = Vec::with_capacity(changes.len());
            if !changes.is_empty() {
                let inherited = match &active {
                    Some(active) if readers.iter().any(|it| it.version == base.version) => {
                        active.inherits(&old, &changes)?
                    }
                    _ => vec![false; changes.len()],
                };
                let old_places = old.places();
                let new_places = new.places();
                findings.extend(changes.into_iter().zip(inherited).map(
                    |(change, is_inherited)| Finding {
                        is_inherited,
                        old_place: change.old_place(old_places),
                        new_place: change.new_place(new_places),
                        change,
                    },
                ));
            }

            for reader in readers.iter().filter(|reader| reader.version == base.version) {
                let read = Read::new(&old, reader);
                let places = (0..findings.len()).filter(|at| read.notices(&findings[*at].change));
                noticed.insert(reader.clone(), places.collect());
                let unknown = oneofs
                    .iter()
                    .zip(&warnings)
                    .filter(|(oneof, _)| oneof.known.iter().any(|path| read.includes(path)));
                let mut unknown: Vec<_> = unknown.map(|(_, it)| Arc::clone(it)).collect();
                if !unknown.is_empty()
                    && let Some(selected) = Read::selected_by(&new, &reader.filter)
                {
                    let mut received = unknown.concat();
                    received.retain(|warning| selected.includes(&warning.path));
                    unknown = vec![received.into()];
                }
                new_members.insert(reader.clone(), unknown);
            }

            if active.is_none() {
                active = Some(Active::new(old, findings.iter().map(|finding| &finding.change)));
            }
            compared.push((base.version, findings));
        }
        Ok(Verdict { compared, noticed, added_fields, new_members })
    }

    /// Whether the candidate was compared with this version.
    #[must_use]
    pub fn has_base(&self, version: u32) -> bool {
        self.compared.iter().any(|(compared, _)| *compared == version)
    }

    /// Whether the verdict covers all of these versions and readers.
    #[must_use]
    pub fn covers(&self, versions: &[u32], readers: &[Reader]) -> bool {
        let compared = versions.iter().all(|version| self.has_base(*version));
        // Inherited changes and reused fields are relative to the first version.
        let first = self.compared.first().map(|(version, _)| version);
        compared
            && first == versions.first()
            && readers.iter().all(|reader| self.noticed.contains_key(reader))
    }

    /// The findings that break a reader: changes to fields that it reads, if `rule` forbids them or
    /// they remove the value.
    #[must_use]
    pub fn breaks(&self, reader: &Reader, rule: Compatibility) -> Vec<wire::SchemaFinding> {
        let breaks = self.breaking(reader, rule);
        breaks.iter().map(|finding| finding.to_wire(rule, reader.version)).collect()
    }

    /// Like [`Verdict::breaks`], but each change that the active version has too becomes an
    /// `already-broken` warning. The first base must be the active version.
    #[must_use]
    pub fn new_breaks(&self, reader: &Reader, rule: Compatibility) -> Vec<wire::SchemaFinding> {
        let mut findings = Vec::new();
        for found in self.breaking(reader, rule) {
            let mut finding = found.to_wire(rule, reader.version);
            if found.is_inherited {
                finding = wire::SchemaFinding {
                    rule: ALREADY_BROKEN_RULE.to_owned(),
                    breaks_new_readers: false,
                    breaks_old_readers: false,
                    what: "The active version has this change already.".to_owned(),
                    instead: "update these clients, unless they are gone for good".to_owned(),
                    ..finding
                };
            }
            findings.push(finding);
        }
        findings
    }

    /// Returns the paths of the changes to what a reader reads, whether or not they break it.
    pub fn paths_read(&self, reader: &Reader) -> impl Iterator<Item = &str> {
        self.noticed_by(reader).into_iter().map(|finding| finding.change.path.as_str())
    }

    fn noticed_by(&self, reader: &Reader) -> Vec<&Finding> {
        let found = self
            .compared
            .iter()
            .find(|(version, _)| *version == reader.version)
            .map(|(_, found)| found);
        let (Some(found), Some(places)) = (found, self.noticed.get(reader)) else {
            return Vec::new();
        };
        places.iter().map(|at| &found[*at]).collect()
    }

    fn breaking(&self, reader: &Reader, rule: Compatibility) -> Vec<&Finding> {
        let breaks = self.noticed_by(reader).into_iter().filter(|finding| {
            let change = &finding.change;
            change.breaks.refused(rule.level, rule.direction)
                || (change.takes_value()
                    && rule.level != Level::None
                    && rule.direction != Direction::Backward)
        });
        breaks.collect()
    }

    /// Returns a warning for each new member of a oneof that the reader reads, unless its filter
    /// rules the member out.
    #[must_use]
    pub fn unknown_members(&self, reader: &Reader) -> Vec<wire::SchemaFinding> {
        self.new_members.get(reader).map(|oneofs| oneofs.concat()).unwrap_or_default()
    }

    /// Returns the breaks of new fields that reuse a number of the rolled back `versions`, and so
    /// would misread their messages. The first base must be the active version.
    #[must_use]
    pub fn reused_fields(&self, versions: &[u32], rule: Compatibility) -> Vec<wire::SchemaFinding> {
        let mut breaks = Vec::new();
        for (version, found) in self.compared.iter().filter(|(it, _)| versions.contains(it)) {
            let added = found.iter().filter(|it| {
                it.change.rule != Rule::FieldRenumbered
                    && self.added_fields.contains(&it.change.new_symbol)
            });
            breaks.extend(
                added.map(|it| it.to_wire(rule, *version)).filter(|it| it.breaks_new_readers),
            );
        }
        breaks
    }

    /// The findings under `rule` against `versions`: breaks first, then warnings. Each change is
    /// reported once, for the first version that shows it.
    #[must_use]
    pub fn findings(&self, versions: &[u32], rule: Compatibility) -> Vec<wire::SchemaFinding> {
        let mut seen = HashSet::new();
        let mut findings = Vec::new();
        for version in versions {
            let Some((_, found)) = self.compared.iter().find(|(compared, _)| compared == version)
            else {
                continue;
            };
            for finding in found {
                let change = &finding.change;
                if let Some(reported) = finding.reported(rule, *version)
                    && seen.insert((change.rule, &change.path, &change.before, &change.after))
                {
                    findings.push(reported);
                }
            }
        }
        findings.sort_by_key(|finding| !is_break(finding));
        findings
    }
}

fn field_paths(Version { schema, .. }: &Version) -> HashSet<String> {
    let messages = schema.messages.iter();
    messages.flat_map(|it| it.all_fields().map(|field| field::path(schema, it, field))).collect()
}

impl Finding {
    /// Converts the finding to a protocol message. Returns `None` if it is neither a break nor a
    /// warning under `rule`.
    fn reported(&self, rule: Compatibility, version: u32) -> Option<wire::SchemaFinding> {
        let finding = self.to_wire(rule, version);
        (is_break(&finding) || self.change.rule.is_warning()).then_some(finding)
    }

    fn to_wire(&self, rule: Compatibility, version: u32) -> wire::SchemaFinding {
        let change = &self.change;
        let (backward, forward) = change.breaks.sides(rule.level);
        let breaks_new_readers = backward && rule.direction != Direction::Forward;
        let breaks_old_readers = forward && rule.direction != Direction::Backward;
        let place = |place: &Option<SourceLocation>| {
            place.as_ref().map(SourceLocation::to_string).unwrap_or_default()
        };
        wire::SchemaFinding {
            rule: change.rule.id().to_owned(),
            path: change.path.clone(),
            before: change.before.clone(),
            after: change.after.clone(),
            old_place: place(&self.old_place),
            new_place: place(&self.new_place),
            breaks_new_readers,
            breaks_old_readers,
            what: change.rule.what().to_owned(),
            instead: change.rule.instead().to_owned(),
            version,
            clients: Vec::new(),
            further_clients: 0,
        }
    }
}

/// Whether a finding breaks any reader. Otherwise it is a warning.
#[must_use]
pub fn is_break(finding: &wire::SchemaFinding) -> bool {
    finding.breaks_new_readers || finding.breaks_old_readers
}

/// Whether a finding only informs about its clients, and never refuses a version on their behalf.
/// A client that cannot read a new member of a oneof still reads the rest.
#[must_use]
pub fn is_advisory(finding: &wire::SchemaFinding) -> bool {
    [ONEOF_MEMBER_RULE, ALREADY_BROKEN_RULE].contains(&finding.rule.as_str())
}

/// Turns the breaks that only undo an addition into warnings, for a version that was active before.
/// That version could not reserve what was added later, and it can read the newer messages.
pub fn allow_rollback(findings: &mut [wire::SchemaFinding]) {
    const UNDONE_ADDITIONS: [Rule; 9] = [
        Rule::FieldNumberNotReserved,
        Rule::FieldNameNotReserved,
        Rule::FieldRemoved,
        Rule::EnumValueNumberNotReserved,
        Rule::EnumValueNameNotReserved,
        Rule::EnumValueRemoved,
        Rule::ReservedNumberReleased,
        Rule::ReservedNameReleased,
        Rule::ExtensionRangeRemoved,
    ];
    for finding in &mut *findings {
        if UNDONE_ADDITIONS.iter().any(|rule| rule.id() == finding.rule) {
            (finding.breaks_new_readers, finding.breaks_old_readers) = (false, false);
        }
    }
    findings.sort_by_key(|finding| !is_break(finding));
}

/// Whether a finding is about a value rule. Only a queue that enforces its rules makes it a break.
#[must_use]
pub fn is_stricter_rule(finding: &wire::SchemaFinding) -> bool {
    finding.rule == Rule::ValueRuleStricter.id()
}

/// Formats a finding for people, on several lines. Control characters in client and file names are
/// escaped, so they cannot add lines.
#[must_use]
pub fn describe(finding: &wire::SchemaFinding) -> String {
    let or = |text: &str, otherwise: &str| {
        if text.is_empty() { otherwise.to_owned() } else { text.to_owned() }
    };
    let at = |place: &str| if place.is_empty() { String::new() } else { format!("  ({place})") };
    let breaks = match (finding.breaks_new_readers, finding.breaks_old_readers) {
        _ if is_stricter_rule(finding) => "publishers, if the queue enforces its rules",
        _ if finding.rule == qwerq_proto::STORED_RULE => "new readers of stored messages",
        _ if finding.rule == REQUIRED_FIELD_RULE => "new readers of old messages, if there are any",
        (true, true) => "new readers of old messages, old readers of new messages",
        (true, false) => "new readers of old messages",
        (false, true) => "old readers of new messages",
        (false, false) if finding.clients.iter().any(|client| client.breaks) => {
            "clients that read it"
        }
        (false, false) => "nobody for sure",
    };

    // Version 0 has not been registered with a broker.
    let version = if finding.version == 0 {
        "before".to_owned()
    } else {
        format!("version {}", finding.version)
    };
    let mut lines = vec![
        format!("{}: {} [{}]", finding.path, finding.what, finding.rule),
        format!("{version}: {}{}", or(&finding.before, "nothing"), at(&finding.old_place)),
        format!("now: {}{}", or(&finding.after, "nothing"), at(&finding.new_place)),
        format!("breaks: {breaks}"),
        format!("instead: {}", finding.instead),
    ];
    lines.extend(clients::describe(finding).map(|clients| format!("clients: {clients}")));
    lines.iter().map(|line| printable::line(line)).collect::<Vec<_>>().join("\n    ")
}
