//! Finds the payloads that have a oneof member or an enum value which a new version removes.
//!
//! A message that loses a plain field still means the same. One that loses such a *choice* matches no
//! case of its handler, which then acknowledges it without doing anything.

use std::collections::{HashMap, HashSet};

use qwerq_proto::excerpt;

use super::compare::VISITS_MAX;
use super::narrowing::{Check, PayloadChecks};
use super::pair::{Field, fields, numbered};
use super::{Difference, Effect};
use crate::Contract;
use crate::validator::tables::FieldKind;

/// The oneof members and enum values that one version removes from another.
#[derive(Debug, Default)]
pub struct RemovedChoices {
    removed: Vec<Difference>,
    checks: PayloadChecks,
}

impl Contract {
    /// Returns the choices of the message type that `active` has and this version lacks.
    #[must_use]
    pub fn removed_choices(&self, active: &Contract) -> RemovedChoices {
        let mut choices = RemovedChoices::default();
        let mut pairs = vec![(0, 0)];
        let mut pair_numbers = HashMap::from([((0, 0), 0)]);
        let mut visits = 0;
        let mut current = 0;
        while let Some(&(old_type, new_type)) = pairs.get(current)
            && visits < VISITS_MAX
        {
            for old in fields(active.tables(), old_type) {
                visits += 1;
                let number = old.info.number;
                let new = numbered(self.tables(), new_type, number);
                let check = match (old.info.kind, new) {
                    (_, None) if old.oneof_name().is_some() => {
                        Check::Absent { difference: choices.add(old, old.declaration()) }
                    }
                    (FieldKind::Enum, Some(new)) if new.info.kind == FieldKind::Enum => {
                        Check::Excluded(choices.add_values(old, new, &mut visits))
                    }
                    (_, Some(new)) if old.info.is_message() && new.info.is_message() => {
                        let pair = (old.info.target, new.info.target);
                        Check::Message(*pair_numbers.entry(pair).or_insert_with(|| {
                            pairs.push(pair);
                            pairs.len() - 1
                        }))
                    }
                    _ => continue,
                };
                choices.checks.0.insert((current, number), check);
            }
            current += 1;
        }
        choices
    }
}

impl RemovedChoices {
    /// Returns one of the removed choices, or `None` if there is none.
    #[must_use]
    pub fn first(&self) -> Option<&Difference> {
        self.removed.first()
    }

    /// Returns all removed choices.
    #[must_use]
    pub fn all(&self) -> &[Difference] {
        &self.removed
    }

    /// Returns a removed choice that a payload has, at any depth.
    #[must_use]
    pub fn first_in(&self, payload: &[u8]) -> Option<&Difference> {
        self.first()?;
        self.removed.get(self.checks.first_failure(payload)?)
    }

    /// Adds the values that an enum field loses, and returns their indexes by number.
    fn add_values(
        &mut self,
        old: Field<'_>,
        new: Field<'_>,
        visits: &mut usize,
    ) -> HashMap<i128, usize> {
        let [before, after] =
            [old, new].map(|it| &it.tables.declarations.enums[it.info.target as usize]);
        let kept: HashSet<i32> = after.values().map(|(_, number)| number).collect();
        *visits += kept.len();

        let mut indexes = HashMap::new();
        for (name, number) in before.values().filter(|(_, number)| !kept.contains(number)) {
            *visits += 1;
            indexes.insert(number.into(), self.add(old, format!("{} = {number}", excerpt(name))));
        }
        indexes
    }

    fn add(&mut self, field: Field<'_>, written: String) -> usize {
        let path = field.path();
        self.removed.push(Difference {
            effect: Effect::Dropped,
            path,
            written,
            read: String::new(),
        });
        self.removed.len() - 1
    }
}
