//! Compares two fields that have the same number.

use super::change::{Breaks, Layer};
use super::message::NewMessage;
use super::rule::Rule;
use super::scalar;
use super::walk::{ChangeText, Pair, SchemaWalk, Symbols};
use super::{declaration, oneof};
use crate::canonical::{canonical_default, default_json_name};
use crate::descriptors::schema::{Field, FieldType, Label, LinkedFiles, Message};
use crate::editions::Presence;
use crate::raw_fields::varint;

/// New readers reject old messages that lack the field. Old readers are affected only in generated
/// code.
pub(super) const REQUIRED_ADDED: Breaks =
    Breaks { backward: Some(Layer::Wire), forward: Some(Layer::Source) };

/// Old readers reject new messages that omit the field.
pub(super) const REQUIRED_REMOVED: Breaks =
    Breaks { backward: Some(Layer::Source), forward: Some(Layer::Wire) };

/// `jstype` in FieldOptions.
const JSTYPE_OPTION: u32 = 6;

/// Returns a field's full name, with an extension's name in brackets. A map entry's key and value
/// take the name of the map field.
pub(super) fn path(schema: &LinkedFiles, message: &Message, field: &Field) -> String {
    if message.map_entry {
        return symbol(schema, message);
    }
    match field.name.contains('.') || field.extension {
        true => format!("{}.[{}]", message.full_name, field.name),
        false => format!("{}.{}", message.full_name, field.name),
    }
}

/// A message's name in the .proto source: its full name, or for a map entry the name of the map
/// field.
pub(super) fn symbol(schema: &LinkedFiles, message: &Message) -> String {
    let parent = message
        .full_name
        .rsplit_once('.')
        .and_then(|(parent, _)| schema.find_message(parent))
        .filter(|_| message.map_entry);
    let is_entry = |kind| matches!(kind, FieldType::Message(target) if schema.message(target).full_name == message.full_name);
    let map = parent.map(|parent| schema.message(parent)).and_then(|parent| {
        let field = parent.fields.iter().find(|field| is_entry(field.kind))?;
        Some(path(schema, parent, field))
    });
    map.unwrap_or_else(|| message.full_name.clone())
}

/// Whether a field is singular, repeated or a map.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cardinality {
    Singular,
    Repeated,
    Map,
}

fn cardinality(schema: &LinkedFiles, field: &Field) -> Cardinality {
    match (field.label, field.kind) {
        (Label::Repeated, FieldType::Message(target)) if schema.message(target).map_entry => {
            Cardinality::Map
        }
        (Label::Repeated, _) => Cardinality::Repeated,
        _ => Cardinality::Singular,
    }
}

/// Whether code can tell unset from default.
pub(super) fn has_presence(field: &Field) -> bool {
    field.label == Label::Optional
        && (field.features.presence == Presence::Explicit
            || field.proto3_optional
            || field.oneof.is_some()
            || matches!(field.kind, FieldType::Message(_) | FieldType::Group(_)))
}

/// The old and the new version of one field, with what is needed to report a change.
struct FieldPair<'a> {
    old: &'a Message,
    new: &'a NewMessage<'a>,
    before: &'a Field,
    after: &'a Field,
    path: String,
    new_symbol: String,
}

impl FieldPair<'_> {
    fn add(&self, walk: &mut SchemaWalk<'_>, rule: Rule, breaks: Breaks) {
        let declarations = ChangeText {
            before: declaration::field(walk.old, self.old, self.before),
            after: declaration::field(walk.new, self.new.message, self.after),
        };
        walk.add(
            rule,
            &self.path,
            declarations,
            breaks,
            Symbols { old: &self.path, new: &self.new_symbol },
        );
    }
}

pub(super) fn compare(
    walk: &mut SchemaWalk<'_>,
    old: &Message,
    new: &NewMessage<'_>,
    before: &Field,
    after: &Field,
) {
    let pair = FieldPair {
        old,
        new,
        before,
        after,
        path: path(walk.old, old, before),
        new_symbol: path(walk.new, new.message, after),
    };
    if names(walk, &pair) {
        // The name moved to another number. That finding supersedes other changes of this number.
        return;
    }

    let was = cardinality(walk.old, before);
    let is = cardinality(walk.new, after);
    if was == is {
        requirement(walk, &pair);
    } else {
        let repeated_messages = was != Cardinality::Singular
            && is != Cardinality::Singular
            && matches!((before.kind, after.kind), (FieldType::Message(_), FieldType::Message(_)));
        // A map is a repeated message on the wire, and an object in JSON.
        let layer = if repeated_messages { Layer::Json } else { Layer::Wire };
        pair.add(walk, Rule::FieldCardinalityChanged, Breaks::both(layer));
    }

    types(walk, &pair, before.kind, after.kind);
    default(walk, &pair);
    let jstype = |field: &Field| varint(&field.options, JSTYPE_OPTION).unwrap_or(0);
    if jstype(before) != jstype(after) {
        pair.add(walk, Rule::JsTypeChanged, Breaks::both(Layer::Source));
    }
}

/// Compares the field's name and JSON name. Returns whether the name moved to another number.
fn names(walk: &mut SchemaWalk<'_>, pair: &FieldPair<'_>) -> bool {
    let before = pair.before;
    let after = pair.after;
    if before.name != after.name {
        let moved = pair.new.named(&before.name);
        if let Some(moved) = moved {
            let declarations = ChangeText {
                before: declaration::field(walk.old, pair.old, before),
                after: declaration::field(walk.new, pair.new.message, moved),
            };
            let symbol = path(walk.new, pair.new.message, moved);
            walk.add(
                Rule::FieldRenumbered,
                &pair.path,
                declarations,
                Breaks::both(Layer::Wire),
                Symbols { old: &pair.path, new: &symbol },
            );
            return true;
        }
        pair.add(walk, Rule::FieldRenamed, Breaks::both(Layer::Json));
    } else if json_name(before) != json_name(after) {
        pair.add(walk, Rule::JsonNameChanged, Breaks::both(Layer::Json));
    }
    false
}

fn json_name(field: &Field) -> String {
    // The JSON name of an extension is its full name in brackets, regardless of the descriptor.
    field
        .json_name
        .clone()
        .filter(|_| !field.name.contains('.'))
        .unwrap_or_else(|| default_json_name(&field.name))
}

fn requirement(walk: &mut SchemaWalk<'_>, pair: &FieldPair<'_>) {
    match (pair.before.label, pair.after.label) {
        (Label::Required, Label::Optional) => {
            pair.add(walk, Rule::RequiredRemoved, REQUIRED_REMOVED)
        }
        (Label::Optional, Label::Required) => pair.add(walk, Rule::RequiredAdded, REQUIRED_ADDED),
        (Label::Optional, Label::Optional) => {
            let in_oneof = |message, field| oneof::containing(message, field).is_some();
            // A field that enters or leaves a oneof is reported by the oneof rules instead.
            let moved = in_oneof(pair.old, pair.before) != in_oneof(pair.new.message, pair.after);
            let messages = matches!(pair.before.kind, FieldType::Message(_) | FieldType::Group(_))
                || matches!(pair.after.kind, FieldType::Message(_) | FieldType::Group(_));
            if !moved && !messages && has_presence(pair.before) != has_presence(pair.after) {
                pair.add(walk, Rule::PresenceChanged, Breaks::both(Layer::Source));
            }
        }
        _ => {}
    }
}

fn types(walk: &mut SchemaWalk<'_>, pair: &FieldPair<'_>, before: FieldType, after: FieldType) {
    match (before, after) {
        (FieldType::Message(old), FieldType::Message(new))
            if walk.old_message(old).map_entry && walk.new_message(new).map_entry =>
        {
            // Changes of key and value are reported on the map field.
            let kind = |entry: &Message, number| entry.field(number).map(|field| field.kind);
            let old = walk.old_message(old);
            let new = walk.new_message(new);
            for (before, after) in
                [1, 2].into_iter().filter_map(|number| kind(old, number).zip(kind(new, number)))
            {
                types(walk, pair, before, after);
            }
        }
        (FieldType::Message(old), FieldType::Message(new))
        | (FieldType::Group(old), FieldType::Group(new)) => {
            walk.pair(
                Pair::Messages(old, new),
                &pair.path,
                Symbols { old: &pair.path, new: &pair.new_symbol },
            );
        }
        (FieldType::Enum(old), FieldType::Enum(new)) => {
            walk.pair(
                Pair::Enums(old, new),
                &pair.path,
                Symbols { old: &pair.path, new: &pair.new_symbol },
            );
        }
        _ => {
            if let Some((rule, breaks)) = scalar::type_change(before, after) {
                pair.add(walk, rule, breaks);
            }
            if let Some(rule) = scalar::type_warning(before, after) {
                pair.add(walk, rule, Breaks::NOTHING);
            }
        }
    }
}

fn default(walk: &mut SchemaWalk<'_>, pair: &FieldPair<'_>) {
    let value =
        |field: &Field| field.default.as_deref().map(|text| canonical_default(field.kind, text));
    let before = value(pair.before);
    let after = value(pair.after);
    let same_type =
        std::mem::discriminant(&pair.before.kind) == std::mem::discriminant(&pair.after.kind);
    if same_type
        && before != after
        && pair.before.label == Label::Optional
        && pair.after.label == Label::Optional
    {
        pair.add(walk, Rule::DefaultChanged, Breaks::both(Layer::Wire));
    }
}
