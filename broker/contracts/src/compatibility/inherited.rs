//! Recognizes the changes that a candidate merely inherits from the active version. They already
//! break the readers of an older version, so refusing the candidate would protect nobody.

use std::collections::{HashMap, HashSet};

use qwerq_proto::option_value::{Direction, Level};

use super::{Change, Rule, Version, compare};
use crate::SchemaError;

/// The id of the warning about a reader that the active version breaks already.
pub const ALREADY_BROKEN_RULE: &str = "already-broken";

/// The active version, and how the candidate differs from it.
pub(super) struct Active {
    version: Version,
    /// The candidate's symbols whose payloads are incompatible with the active version.
    changed: HashSet<String>,
}

impl Active {
    /// `changes` lead from `version` to the candidate.
    pub(super) fn new<'a>(version: Version, changes: impl Iterator<Item = &'a Change>) -> Active {
        let breaks = changes.filter(|it| it.breaks.refused(Level::WireJson, Direction::Full));
        Active { version, changed: breaks.map(|change| change.new_symbol.clone()).collect() }
    }

    /// Returns, for each of the `changes` from `old` to the candidate, whether it is inherited.
    pub(super) fn inherits(
        &self,
        old: &Version,
        changes: &[Change],
    ) -> Result<Vec<bool>, SchemaError> {
        let mut by_path: HashMap<String, Vec<Change>> = HashMap::new();
        for change in compare(old, &self.version)? {
            by_path.entry(change.path.clone()).or_default().push(change);
        }

        let is_inherited = |change: &Change| {
            let is_untouched = !self.changed.contains(&change.new_symbol);
            // A renamed type counts as replaced because of the breaks inside it.
            if change.rule == Rule::MessageTypeReplaced && is_untouched {
                return true;
            }
            by_path.get(&change.path).into_iter().flatten().any(|earlier| {
                earlier.takes_value() && change.takes_value()
                    || earlier.rule == change.rule
                        && (earlier.after == change.after || is_untouched)
                        && earlier.before == change.before
            })
        };
        Ok(changes.iter().map(is_inherited).collect())
    }
}
