//! Chooses the numbers of new fields and enum values.
//!
//! A number never gets a second meaning. The .proto file records the numbers in use, and the lock
//! still knows them if a field, or the whole file, was deleted without a reservation.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use prost_reflect::{DescriptorPool, Kind};

use super::draft::{Member, split_name};
use super::outline::Declared;

/// The field numbers that protobuf keeps for itself.
const INTERNAL: RangeInclusive<i64> = 19_000..=19_999;

/// The numbers of one message or enum.
#[derive(Default)]
pub(super) struct Numbers {
    /// The numbers that the file uses or reserves.
    taken: Vec<RangeInclusive<i64>>,
    /// The number of each member in the lock, by its [`signature`].
    locked: BTreeMap<String, i64>,
    /// The highest number that a member has, had or requires. A gap below it may be a deleted field.
    highest: i64,
}

impl Numbers {
    pub(super) fn new(
        full_name: &str,
        declared: &Declared,
        members: &[Member],
        lock: &[DescriptorPool],
    ) -> Numbers {
        let mut numbers =
            Numbers { taken: declared.reserved_numbers.clone(), ..Numbers::default() };
        for pool in lock {
            numbers.read_lock(pool, full_name);
        }
        for member in &declared.members {
            numbers.taken.push(member.number..=member.number);
            numbers.highest = numbers.highest.max(member.number);
        }
        for member in members {
            numbers.highest = numbers.highest.max(member.number.unwrap_or_default());
        }
        numbers
    }

    /// Returns the number for a new member.
    ///
    /// # Errors
    /// Returns the number that the member requires, if it is taken.
    pub(super) fn assign(&mut self, member: &Member) -> Result<i64, i64> {
        let (element, is_collection) =
            member.ty.as_ref().map_or(("", false), |ty| (ty.element.name(), ty.is_collection()));
        let locked = self.locked.get(&signature(&member.name, element, is_collection));
        if let Some(number) = member.number.or(locked.copied()) {
            let had_other_meaning =
                locked != Some(&number) && self.locked.values().any(|other| *other == number);
            if !had_other_meaning && !self.taken.iter().any(|range| range.contains(&number)) {
                self.taken.push(number..=number);
                return Ok(number);
            }
            if member.number.is_some() {
                return Err(number);
            }
        }

        loop {
            self.highest += 1;
            match self.taken.iter().chain([&INTERNAL]).find(|range| range.contains(&self.highest)) {
                Some(range) => self.highest = *range.end(),
                None => return Ok(self.highest),
            }
        }
    }

    fn read_lock(&mut self, pool: &DescriptorPool, full_name: &str) {
        if let Some(message) = pool.get_message_by_name(full_name) {
            for field in message.fields() {
                let is_collection = field.is_list() || field.is_map();
                let key = signature(field.name(), &element_name(&field.kind()), is_collection);
                self.remember(key, field.number().into());
            }
            for range in message.reserved_ranges() {
                self.taken.push(range.start.into()..=i64::from(range.end) - 1);
            }
        }

        if let Some(enumeration) = pool.get_enum_by_name(full_name) {
            for value in enumeration.values() {
                self.remember(signature(value.name(), "", false), value.number().into());
            }
            for range in enumeration.reserved_ranges() {
                self.taken.push(i64::from(*range.start())..=i64::from(*range.end()));
            }
        }
    }

    fn remember(&mut self, signature: String, number: i64) {
        self.locked.insert(signature, number);
        self.highest = self.highest.max(number);
    }
}

/// Identifies the meaning of a number: a member's name and type.
fn signature(name: &str, element: &str, is_collection: bool) -> String {
    format!("{name} {} {is_collection}", split_name(element).1)
}

/// Returns the name of a field's type, or of its values if it is a map.
pub(super) fn element_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(entry) if entry.is_map_entry() => {
            element_name(&entry.map_entry_value_field().kind())
        }
        // `Debug` prints the name that .proto source uses.
        kind => format!("{kind:?}"),
    }
}
