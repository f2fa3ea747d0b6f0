//! Finds the fields whose mark a new version removes, although it keeps the field.

use std::collections::{BTreeSet, HashSet};

use qwerq_proto::excerpt;

use super::Marks;
use crate::Contract;
use crate::registry::Side;

/// The maximum number of pairs of types to visit. Two cycles of types can produce as many pairs as
/// the product of their lengths.
const PAIRS_MAX: usize = 100_000;

impl Contract {
    /// Returns the full names of the fields that `active` masks, and this version would show. A
    /// field is followed by its number, or else by its name.
    #[must_use]
    pub fn unmasked_fields(&self, active: &Contract) -> BTreeSet<String> {
        let Some(Marks { tables: old, is_marked, has_secrets, by_name }) = active.marks() else {
            return BTreeSet::new();
        };
        let new = self.marks().map_or(self.tables(), |marks| &marks.tables);
        let is_still_marked =
            |field: u32| self.marks().is_some_and(|it| it.is_marked[field as usize]);

        let roots = [Side::Message, Side::Reply].map(|side| active.root(side).zip(self.root(side)));
        let mut open: Vec<(u32, u32)> = roots.into_iter().flatten().collect();
        // An `Any` can hold every type of the files. Without marks, the tables omit those types.
        let mut unmasked = BTreeSet::new();
        if (0..).take(new.messages.len()).any(|message| super::marks::is_any(new, message)) {
            // Sorted, because the search stops at a limit.
            for (name, &before) in BTreeSet::from_iter(by_name) {
                match self.marks().map(|marks| marks.by_name.get(name)) {
                    Some(after) => open.extend(after.map(|after| (before, *after))),
                    None => {
                        let marked = old.field_range(before).filter(|it| is_marked[*it as usize]);
                        let names = marked.map(|it| old.field_name(old.field(it)));
                        unmasked.extend(names.map(|field| path(name, field)));
                    }
                }
            }
        }

        let mut seen = HashSet::new();
        while let Some((before, after)) = open.pop().filter(|_| seen.len() < PAIRS_MAX) {
            if !has_secrets[before as usize] || !seen.insert((before, after)) {
                continue;
            }
            for index in old.field_range(before) {
                let field = old.field(index);
                let kept = new.find_field(after, field.number);
                let kept = kept.or_else(|| new.field_named(after, old.field_name(field)));
                let Some(kept) = kept.filter(|kept| !is_still_marked(*kept)) else { continue };
                let kept = new.field(kept);
                if is_marked[index as usize] {
                    unmasked.insert(path(new.message_name(after), new.field_name(kept)));
                } else if field.is_message() && kept.is_message() {
                    open.push((field.target, kept.target));
                }
            }
        }
        unmasked
    }
}

fn path(message: &str, field: &str) -> String {
    format!("{}.{}", excerpt(message), excerpt(field))
}
