//! The key `approve_break`: the fingerprints of contracts whose breaking changes are intended.

use std::ops::RangeInclusive;

use qwerq_proto::excerpt;
use toml::de::DeValue;

use super::table::Table;

const KEY: &str = "approve_break";

/// The number of hex digits: from the short form that listings print to a whole SHA-256 hash.
const DIGITS: RangeInclusive<usize> = 12..=64;

/// The approved fingerprints of one `[[queue]]`. A service may need one for each of its rpcs.
#[derive(Debug, Clone, Default)]
pub struct Approvals(Vec<String>);

impl Approvals {
    /// Returns whether the contract with this fingerprint may break the compatibility rule.
    #[must_use]
    pub fn contains(&self, fingerprint: &[u8]) -> bool {
        let digits = hex_digits(fingerprint);
        self.0.iter().any(|approved| digits.starts_with(approved))
    }

    /// Adds the approvals of another table for the same queue.
    pub fn extend(&mut self, other: Approvals) {
        self.0.extend(other.0);
    }

    /// Returns the line of qwerq.toml that approves this fingerprint.
    #[must_use]
    pub fn line_for(fingerprint: &[u8]) -> String {
        format!("{KEY} = \"{:.1$}\"", hex_digits(fingerprint), *DIGITS.start())
    }

    /// Takes the key from a table. Its value is a fingerprint or a list of them.
    pub(super) fn take(table: &mut Table<'_, '_>) -> Approvals {
        let Some(value) = table.take(KEY) else { return Approvals::default() };
        let items = match value.get_ref() {
            DeValue::Array(items) => items.iter().collect(),
            _ => vec![&value],
        };

        let mut approved = Vec::new();
        for item in items {
            let Some(text) = table.text_of(KEY, item) else { continue };
            let digits = text.get_ref().to_ascii_lowercase();
            if DIGITS.contains(&digits.len()) && digits.bytes().all(|it| it.is_ascii_hexdigit()) {
                approved.push(digits);
            } else {
                table.note(
                    text.span().start,
                    format!("`{}` is not a fingerprint", excerpt(text.get_ref())),
                    "copy the line that `qwer-q contract breaking` or `qwer-q apply` prints",
                );
            }
        }
        Approvals(approved)
    }
}

fn hex_digits(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
