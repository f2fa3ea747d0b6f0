//! Compares two enums: values by number, with their names, aliases included.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::change::{Breaks, Layer};
use super::reserved::Numbers;
use super::rule::Rule;
use super::walk::{ChangeText, SchemaWalk, Symbols};
use crate::descriptors::schema::Enum;

/// The names of each number, in declaration order. JSON uses the first name.
type ByNumber<'a> = BTreeMap<i32, Vec<&'a str>>;

fn by_number(enumeration: &Enum) -> ByNumber<'_> {
    let mut values = ByNumber::new();
    for value in &enumeration.values {
        values.entry(value.number).or_default().push(&value.name);
    }
    values
}

/// The new version of an enum, indexed for looking up the old version's values.
struct NewEnum<'a> {
    enumeration: &'a Enum,
    /// Number of the first value of each name.
    numbers: HashMap<&'a str, i32>,
    reserved_numbers: Numbers,
    reserved_names: HashSet<&'a str>,
}

impl<'a> NewEnum<'a> {
    fn new(enumeration: &'a Enum) -> NewEnum<'a> {
        NewEnum {
            enumeration,
            numbers: enumeration
                .values
                .iter()
                .rev()
                .map(|value| (value.name.as_str(), value.number))
                .collect(),
            reserved_numbers: Numbers::of_enum(&enumeration.reserved_ranges),
            reserved_names: enumeration.reserved_names.iter().map(String::as_str).collect(),
        }
    }
}

pub(super) fn compare(walk: &mut SchemaWalk<'_>, old: u32, new: u32) {
    let old = walk.old_enum(old);
    let new = walk.new_enum(new);
    let before = by_number(old);
    let after = by_number(new);
    let newer = NewEnum::new(new);
    for (&number, names) in &before {
        match after.get(&number) {
            Some(now) => same_number(walk, old, &newer, number, names, now),
            None => {
                for name in names {
                    removed(walk, old, &newer, number, name);
                }
            }
        }
    }

    let symbols = Symbols { old: old.full_name.as_str(), new: new.full_name.as_str() };
    if old.closed != new.closed {
        let word =
            |enumeration: &Enum| if enumeration.closed { "closed" } else { "open" }.to_owned();
        let declarations = ChangeText { before: word(old), after: word(new) };
        walk.add(
            Rule::EnumOpennessChanged,
            &old.full_name,
            declarations,
            Breaks::both(Layer::Source),
            symbols,
        );
    }

    if old.closed {
        for (&number, names) in after.iter().filter(|(number, _)| !before.contains_key(number)) {
            let path = format!("{}.{}", new.full_name, names[0]);
            let added = ChangeText { before: String::new(), after: declaration(names[0], number) };
            walk.add(
                Rule::ClosedEnumValueAdded,
                &path,
                added,
                Breaks::NOTHING,
                Symbols { old: &old.full_name, new: &path },
            );
        }
    }

    let released = Numbers::of_enum(&old.reserved_ranges).minus(&newer.reserved_numbers);
    if !released.is_empty() {
        let declarations =
            ChangeText { before: format!("reserved {released}"), after: String::new() };
        walk.add(
            Rule::ReservedNumberReleased,
            &old.full_name,
            declarations,
            Breaks::both(Layer::Wire),
            symbols,
        );
    }

    for name in
        old.reserved_names.iter().filter(|name| !newer.reserved_names.contains(name.as_str()))
    {
        let declarations =
            ChangeText { before: format!("reserved \"{name}\""), after: String::new() };
        walk.add(
            Rule::ReservedNameReleased,
            &old.full_name,
            declarations,
            Breaks::both(Layer::Json),
            symbols,
        );
    }
}

fn declaration(name: &str, number: i32) -> String {
    format!("{name} = {number}")
}

/// Compares the names of a number that both versions have. JSON readers depend on the names.
fn same_number(
    walk: &mut SchemaWalk<'_>,
    old: &Enum,
    newer: &NewEnum<'_>,
    number: i32,
    before: &[&str],
    after: &[&str],
) {
    let new = newer.enumeration;
    let still_there: HashSet<&str> = after.iter().copied().collect();
    let mut gone = false;
    for name in before.iter().filter(|name| !still_there.contains(**name)) {
        gone = true;
        let path = format!("{}.{name}", old.full_name);
        let moved = newer.numbers.get(name);
        let (rule, layer, now) = match moved {
            Some(number) => (Rule::EnumValueRenumbered, Layer::Wire, declaration(name, *number)),
            None => (Rule::EnumValueRenamed, Layer::Json, declaration(after[0], number)),
        };
        let new_symbol = format!("{}.{}", new.full_name, moved.map_or(after[0], |_| name));
        let declarations = ChangeText { before: declaration(name, number), after: now };
        walk.add(
            rule,
            &path,
            declarations,
            Breaks::both(layer),
            Symbols { old: &path, new: &new_symbol },
        );
    }

    if !gone && !before.contains(&after[0]) {
        // New writers emit a JSON name that old readers do not know. New readers still accept the
        // old name.
        let path = format!("{}.{}", old.full_name, before[0]);
        let new_symbol = format!("{}.{}", new.full_name, after[0]);
        let breaks = Breaks { backward: None, forward: Some(Layer::Json) };
        let declarations = ChangeText {
            before: declaration(before[0], number),
            after: declaration(after[0], number),
        };
        walk.add(
            Rule::EnumValueRenamed,
            &path,
            declarations,
            breaks,
            Symbols { old: &path, new: &new_symbol },
        );
    }
}

fn removed(walk: &mut SchemaWalk<'_>, old: &Enum, newer: &NewEnum<'_>, number: i32, name: &str) {
    let new = newer.enumeration;
    let path = format!("{}.{name}", old.full_name);
    let moved = newer.numbers.get(name);
    let number_reserved = newer.reserved_numbers.contains(i64::from(number));
    let name_reserved = newer.reserved_names.contains(name);
    let (rule, layer) = match (moved, number_reserved, name_reserved) {
        (Some(_), false, _) => (Rule::EnumValueRenumbered, Layer::Wire),
        (Some(_), true, _) => (Rule::EnumValueRenumbered, Layer::Json),
        (None, false, _) => (Rule::EnumValueNumberNotReserved, Layer::Wire),
        (None, true, false) => (Rule::EnumValueNameNotReserved, Layer::Json),
        (None, true, true) => (Rule::EnumValueRemoved, Layer::Source),
    };
    let after = moved.map(|number| declaration(name, *number)).unwrap_or_default();
    let new_symbol =
        moved.map_or_else(|| new.full_name.clone(), |_| format!("{}.{name}", new.full_name));
    let declarations = ChangeText { before: declaration(name, number), after };
    walk.add(
        rule,
        &path,
        declarations,
        Breaks::both(layer),
        Symbols { old: &path, new: &new_symbol },
    );
}
