//! The key `approve_break`, which lists the breaking changes that are intended.
//!
//! An approval is the fingerprint of a contract, or names one break as `RULE:FIELD:DIGITS`. The
//! digits are a hash of the break, followed by the start of the fingerprint that it was printed for.
//! Users commit approvals, so the input of the hash must never change.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use qwerq_contracts::compatibility::{Rule, is_break};
use qwerq_proto::option_value::Level;
use qwerq_proto::{excerpt, wire::SchemaFinding};
use sha2::{Digest as _, Sha256};
use toml::de::DeValue;

use super::table::Table;

const KEY: &str = "approve_break";

/// The hex digits of a fingerprint: from the short form that listings print to a whole SHA-256 hash.
const FINGERPRINT_DIGITS: RangeInclusive<usize> = 12..=64;

/// The number of digits that identify a break, and its contract.
const BREAK_DIGITS: usize = 10;
const CONTRACT_DIGITS: usize = 6;

/// The breaks of a queue's new contract that need an approval.
#[derive(Debug, Clone)]
pub struct ContractBreaks {
    /// The contract's fingerprint in hex.
    fingerprint: String,
    /// The approval of each break, without the digits of the contract.
    ids: BTreeSet<String>,
}

impl ContractBreaks {
    /// Selects the breaks among the `findings` of a check at the compatibility level `level`.
    #[must_use]
    pub fn new(
        queue: &str,
        fingerprint: &[u8],
        findings: &[SchemaFinding],
        level: Level,
    ) -> ContractBreaks {
        let mut breaks: Vec<_> = findings.iter().filter(|finding| is_break(finding)).collect();
        // Below `source`, a type's new name is reported only because of the breaks inside it.
        if level != Level::Source && !breaks.iter().all(|finding| is_new_type_name(finding)) {
            breaks.retain(|finding| !is_new_type_name(finding));
        }
        ContractBreaks {
            fingerprint: hex::encode(fingerprint),
            ids: breaks.into_iter().map(|finding| break_id(queue, finding)).collect(),
        }
    }

    fn approval(&self, id: &str) -> String {
        format!("{id}{:.CONTRACT_DIGITS$}", self.fingerprint)
    }
}

/// Which approvals of single breaks count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApprovalScope {
    /// All of them, even if the contract has changed since they were printed.
    AnyContract,
    /// Only those that were printed for exactly this contract.
    SameContract,
}

/// The approvals of one `[[queue]]`.
#[derive(Debug, Clone, Default)]
pub struct Approvals(Vec<String>);

impl Approvals {
    /// Returns whether the contract's fingerprint is approved, or it has breaks and each of them is.
    #[must_use]
    pub fn covers(&self, breaks: &ContractBreaks, scope: ApprovalScope) -> bool {
        self.0.iter().any(|approved| breaks.fingerprint.starts_with(approved))
            || !breaks.ids.is_empty() && self.missing(breaks, scope).is_empty()
    }

    /// Returns the line of qwerq.toml that also approves `breaks`. It keeps the earlier approvals,
    /// because some broker may not have their breaks yet.
    #[must_use]
    pub fn line_with(&self, breaks: &ContractBreaks, scope: ApprovalScope) -> String {
        let mut all = self.0.clone();
        all.extend(self.missing(breaks, scope));
        format!("{KEY} = \"{}\"", all.join(" "))
    }

    fn missing(&self, breaks: &ContractBreaks, scope: ApprovalScope) -> Vec<String> {
        let is_approved = |id: &str| match scope {
            ApprovalScope::AnyContract => self.0.iter().any(|approved| approved.starts_with(id)),
            ApprovalScope::SameContract => self.0.contains(&breaks.approval(id)),
        };
        breaks.ids.iter().filter(|id| !is_approved(id)).map(|id| breaks.approval(id)).collect()
    }

    /// Adds the approvals of another table for the same queue.
    pub fn extend(&mut self, other: Approvals) {
        self.0.extend(other.0);
    }

    /// Takes the key from a table. Its value is a string of approvals that are separated by
    /// whitespace, or a list of such strings.
    pub(super) fn take(table: &mut Table<'_, '_>) -> Approvals {
        let Some(value) = table.take(KEY) else { return Approvals::default() };
        let items = match value.get_ref() {
            DeValue::Array(items) => items.iter().collect(),
            _ => vec![&value],
        };

        let mut approved = Vec::new();
        for item in items {
            let Some(text) = table.text_of(KEY, item) else { continue };
            for word in text.get_ref().split_whitespace() {
                match parse(word) {
                    Some(approval) => approved.push(approval),
                    None => table.note(
                        text.span().start,
                        format!("`{}` is not a fingerprint or an approval", excerpt(word)),
                        "copy the line that `qwer-q contract breaking` or `qwer-q apply` prints",
                    ),
                }
            }
        }
        Approvals(approved)
    }
}

/// Validates one approval, and returns it with lowercase digits.
fn parse(word: &str) -> Option<String> {
    let (label, digits) = word.split_at(word.rfind(':').map_or(0, |colon| colon + 1));
    let has_length = match label {
        "" => FINGERPRINT_DIGITS.contains(&digits.len()),
        _ => digits.len() == BREAK_DIGITS + CONTRACT_DIGITS,
    };
    let is_valid = has_length
        && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        && label.chars().all(is_label_char);
    is_valid.then(|| format!("{label}{}", digits.to_ascii_lowercase()))
}

fn is_label_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':')
}

fn is_new_type_name(finding: &SchemaFinding) -> bool {
    [Rule::TypeRenamed.id(), Rule::MessageTypeReplaced.id()].contains(&finding.rule.as_str())
}

fn break_id(queue: &str, finding: &SchemaFinding) -> String {
    let SchemaFinding { rule, path, before, after, .. } = finding;
    let [before, after] = [before, after].map(|text| match rule.starts_with("field-") {
        true => plain_declaration(text),
        false => text.clone(),
    });
    let hash = hex::encode(Sha256::digest(format!("{queue}\n{rule}\n{path}\n{before}\n{after}")));

    let start = path.rmatch_indices('.').nth(1).map_or(0, |(dot, _)| dot + 1);
    let mut id = format!("{rule}:{}:{hash:.BREAK_DIGITS$}", &path[start..]);
    id.retain(is_label_char);
    id
}

/// Reduces a field's declaration to its type, name and number. Packages, `optional`, options and
/// the oneof have rules of their own, and may change harmlessly.
fn plain_declaration(text: &str) -> String {
    let Some((field, rest)) = text.split_once(" = ") else { return text.to_owned() };
    let words = field.trim_start_matches("optional ").split(' ').chain(rest.split(' ').take(1));
    let unqualified: Vec<_> = words.filter_map(|word| word.rsplit('.').next()).collect();
    unqualified.join(" ")
}
