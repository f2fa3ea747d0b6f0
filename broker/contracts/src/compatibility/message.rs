//! Compares two messages: fields by number, oneofs, reservations, extension ranges.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::change::{Breaks, Layer};
use super::declaration;
use super::field;
use super::oneof;
use super::reserved::Numbers;
use super::rule::Rule;
use super::stricter;
use super::walk::{ChangeText, SchemaWalk, Symbols};
use crate::descriptors::schema::{Field, Label, Message};
use crate::raw_fields::flag;

/// `message_set_wire_format` in MessageOptions.
const MESSAGE_SET_OPTION: u32 = 1;

/// The new version of a message, indexed for looking up the old version's fields.
pub(super) struct NewMessage<'a> {
    pub(super) message: &'a Message,
    by_name: HashMap<&'a str, &'a Field>,
    reserved_numbers: Numbers,
    reserved_names: HashSet<&'a str>,
}

impl<'a> NewMessage<'a> {
    fn new(message: &'a Message) -> NewMessage<'a> {
        NewMessage {
            message,
            by_name: message.all_fields().map(|field| (field.name.as_str(), field)).collect(),
            reserved_numbers: Numbers::of_message(&message.reserved_ranges),
            reserved_names: message.reserved_names.iter().map(String::as_str).collect(),
        }
    }

    /// The field of that name, whatever its number.
    pub(super) fn named(&self, name: &str) -> Option<&'a Field> {
        self.by_name.get(name).copied()
    }
}

pub(super) fn compare(walk: &mut SchemaWalk<'_>, old: u32, new: u32) {
    let old = walk.old_message(old);
    let new = walk.new_message(new);
    json_form(walk, old, new);
    let before = by_number(old);
    let after = by_number(new);
    let newer = NewMessage::new(new);
    for (number, field) in &before {
        match after.get(number) {
            Some(now) => field::compare(walk, old, &newer, field, now),
            None => removed(walk, old, &newer, field),
        }
    }

    for (number, after) in after.iter().filter(|(_, field)| field.label == Label::Required) {
        if !before.contains_key(number) {
            let path = field::path(walk.new, new, after);
            let declarations = ChangeText {
                before: String::new(),
                after: declaration::field(walk.new, new, after),
            };
            let symbols = Symbols { old: &field::symbol(walk.old, old), new: &path };
            walk.add(Rule::RequiredAdded, &path, declarations, field::REQUIRED_ADDED, symbols);
        }
    }

    oneof::compare(walk, old, new);
    stricter::compare(walk, old, new);
    reservations(walk, old, &newer);
    let set = |message: &Message| flag(&message.options, MESSAGE_SET_OPTION);
    if set(old) != set(new) {
        let word = |message: &Message| format!("message_set_wire_format = {}", set(message));
        let breaks = Breaks::both(Layer::Wire);
        let declarations = ChangeText { before: word(old), after: word(new) };
        walk.add(
            Rule::MessageSetChanged,
            &old.full_name,
            declarations,
            breaks,
            Symbols { old: &old.full_name, new: &new.full_name },
        );
    }
}

pub(super) fn by_number(message: &Message) -> BTreeMap<u32, &Field> {
    message.all_fields().map(|field| (field.number, field)).collect()
}

/// Reports a field whose number the new version lacks.
fn removed(walk: &mut SchemaWalk<'_>, old: &Message, newer: &NewMessage<'_>, field: &Field) {
    let new = newer.message;
    let path = field::path(walk.old, old, field);
    let before = declaration::field(walk.old, old, field);
    let renumbered = newer.named(&field.name);
    let number_reserved = newer.reserved_numbers.contains(i64::from(field.number));
    let name_reserved = newer.reserved_names.contains(field.name.as_str());
    let (rule, layer) = match (renumbered, number_reserved, name_reserved) {
        (Some(_), false, _) => (Rule::FieldRenumbered, Layer::Wire),
        (Some(_), true, _) => (Rule::FieldRenumbered, Layer::Json),
        (None, false, _) => (Rule::FieldNumberNotReserved, Layer::Wire),
        (None, true, false) => (Rule::FieldNameNotReserved, Layer::Json),
        (None, true, true) => (Rule::FieldRemoved, Layer::Source),
    };
    let after =
        renumbered.map(|other| declaration::field(walk.new, new, other)).unwrap_or_default();
    let new_symbol = renumbered
        .map_or_else(|| field::symbol(walk.new, new), |other| field::path(walk.new, new, other));
    if field.label == Label::Required {
        let declarations = ChangeText { before: before.clone(), after: after.clone() };
        walk.add(
            Rule::RequiredRemoved,
            &path,
            declarations,
            field::REQUIRED_REMOVED,
            Symbols { old: &path, new: &new_symbol },
        );
    }

    walk.add(
        rule,
        &path,
        ChangeText { before, after },
        Breaks::both(layer),
        Symbols { old: &path, new: &new_symbol },
    );
}

fn reservations(walk: &mut SchemaWalk<'_>, old: &Message, newer: &NewMessage<'_>) {
    let new = newer.message;
    let symbols = Symbols { old: old.full_name.as_str(), new: new.full_name.as_str() };
    let released = Numbers::of_message(&old.reserved_ranges).minus(&newer.reserved_numbers);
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

    let gone = Numbers::of_message(&old.extension_ranges)
        .minus(&Numbers::of_message(&new.extension_ranges));
    if !gone.is_empty() {
        let declarations =
            ChangeText { before: format!("extensions {gone}"), after: String::new() };
        walk.add(
            Rule::ExtensionRangeRemoved,
            &old.full_name,
            declarations,
            Breaks::both(Layer::Source),
            symbols,
        );
    }
}

/// Well-known types with a JSON form that is not an object of their fields.
const OWN_JSON: [&str; 15] = [
    "Any",
    "BoolValue",
    "BytesValue",
    "DoubleValue",
    "Duration",
    "FieldMask",
    "FloatValue",
    "Int32Value",
    "Int64Value",
    "ListValue",
    "StringValue",
    "Struct",
    "Timestamp",
    "UInt32Value",
    "UInt64Value",
];

fn has_own_json(message: &Message) -> bool {
    message
        .full_name
        .strip_prefix("google.protobuf.")
        .is_some_and(|name| name == "Value" || OWN_JSON.contains(&name))
}

fn json_form(walk: &mut SchemaWalk<'_>, old: &Message, new: &Message) {
    if old.full_name != new.full_name && (has_own_json(old) || has_own_json(new)) {
        let names = ChangeText { before: old.full_name.clone(), after: new.full_name.clone() };
        let symbols = Symbols { old: &old.full_name, new: &new.full_name };
        walk.add(Rule::JsonFormChanged, &old.full_name, names, Breaks::both(Layer::Json), symbols);
    }
}
