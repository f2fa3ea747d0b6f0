//! Combines two compatible versions of a type when each has members that the other lacks. The
//! result can read and write the messages of both.

use prost::{Message, encoding};
use prost_types::{EnumValueDescriptorProto, FieldDescriptorProto, field_descriptor_proto::Label};

use super::element::Element;
use super::locations::{
    ENUM_VALUE, MESSAGE_ENUM, MESSAGE_FIELD, MESSAGE_NESTED, MESSAGE_ONEOF, index,
};

/// FieldDescriptorProto.oneof_index.
const ONEOF_INDEX: u32 = 9;
/// `reserved_range` and `reserved_name` of a message and of an enum.
const MESSAGE_RESERVED: [u32; 2] = [9, 10];
const ENUM_RESERVED: [u32; 2] = [4, 5];

struct Field<'a> {
    element: &'a Element,
    proto: FieldDescriptorProto,
    /// Its oneof, which is synthetic for an `optional` field of proto3.
    oneof: Option<&'a Element>,
}

impl Field<'_> {
    fn real_oneof(&self) -> Option<&str> {
        self.oneof.filter(|_| !self.proto.proto3_optional()).map(|oneof| oneof.name.as_str())
    }

    /// The properties in which two versions must agree. Presence and packing may differ.
    fn shape(&self) -> impl PartialEq + '_ {
        let FieldDescriptorProto { name, number, type_name, default_value, .. } = &self.proto;
        let kind = (self.proto.label(), self.proto.r#type(), type_name);
        (name, number, kind, default_value, self.real_oneof())
    }
}

fn fields(message: &Element) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    for element in message.children(MESSAGE_FIELD) {
        let proto = FieldDescriptorProto::decode(element.encode().as_slice()).ok()?;
        let at = proto.oneof_index.and_then(|at| usize::try_from(at).ok());
        let oneof = at.and_then(|at| message.children(MESSAGE_ONEOF).get(at));
        fields.push(Field { element, proto, oneof });
    }
    Some(fields)
}

/// Returns a message with the members of both, or `None` if they conflict.
pub(super) fn of_messages(first: &Element, second: &Element) -> Option<Element> {
    let mut union = first.clone();
    set_fields(&mut union, &merge_fields(first, second)?);
    // One version may reserve a field that the other still has.
    union.values.retain(|number, _| !MESSAGE_RESERVED.contains(number));
    for kind in [MESSAGE_NESTED, MESSAGE_ENUM] {
        for nested in second.children(kind) {
            let combined = match first.child(kind, &nested.name) {
                None => nested.clone(),
                Some(known) if kind == MESSAGE_ENUM => of_enums(known, nested)?,
                Some(known) => of_messages(known, nested)?,
            };
            union.put(kind, combined);
        }
    }
    Some(union)
}

fn merge_fields<'a>(first: &'a Element, second: &'a Element) -> Option<Vec<Field<'a>>> {
    let mut all = fields(first)?;
    let others = fields(second)?;
    let required = |fields: &[Field<'_>]| {
        fields.iter().filter(|field| field.proto.label() == Label::Required).count()
    };
    let required_by_each = [required(&all), required(&others)];

    // Without a common or a reserved field, they are different types that share a name.
    let mut are_related = all.is_empty()
        || others.is_empty()
        || [first, second].iter().any(|message| message.values.contains_key(&MESSAGE_RESERVED[0]));
    for field in others {
        let is_rival = |known: &Field<'_>| {
            known.proto.number == field.proto.number || known.proto.name == field.proto.name
        };
        if let Some(at) = all.iter().position(is_rival) {
            if all[at].shape() != field.shape() {
                return None;
            }
            are_related = true;
            if field.proto.proto3_optional() {
                all[at] = field;
            }
        } else {
            // The members of a oneof must be consecutive.
            let last_member = field
                .real_oneof()
                .and_then(|name| all.iter().rposition(|known| known.real_oneof() == Some(name)));
            all.insert(last_member.map_or(all.len(), |at| at + 1), field);
        }
    }
    (are_related && required_by_each == [required(&all); 2]).then_some(all)
}

/// Replaces the fields and oneofs of a message.
fn set_fields(message: &mut Element, fields: &[Field<'_>]) {
    message.children_mut(MESSAGE_FIELD).clear();
    message.children_mut(MESSAGE_ONEOF).clear();
    // Synthetic oneofs must follow the real ones.
    let (synthetic, real): (Vec<_>, Vec<_>) =
        fields.iter().partition(|field| field.proto.proto3_optional());
    for oneof in real.iter().chain(&synthetic).filter_map(|field| field.oneof) {
        message.put(MESSAGE_ONEOF, oneof.clone());
    }

    for field in fields {
        let mut element = field.element.clone();
        let mut oneofs = message.children(MESSAGE_ONEOF).iter();
        if let Some(at) = field.oneof.and_then(|own| oneofs.position(|it| it.name == own.name)) {
            let mut encoded = Vec::new();
            encoding::int32::encode(ONEOF_INDEX, &index(at), &mut encoded);
            element.values.insert(ONEOF_INDEX, encoded);
        }
        message.children_mut(MESSAGE_FIELD).push(element);
    }
}

/// Returns an enum with the values of both, or `None` if they conflict.
pub(super) fn of_enums(first: &Element, second: &Element) -> Option<Element> {
    let number =
        |value: &Element| EnumValueDescriptorProto::decode(value.encode().as_slice()).ok()?.number;
    let mut taken: Vec<_> = first.children(ENUM_VALUE).iter().map(number).collect();
    let mut union = first.clone();
    union.values.retain(|number, _| !ENUM_RESERVED.contains(number));
    for value in second.children(ENUM_VALUE) {
        match first.child(ENUM_VALUE, &value.name) {
            Some(known) if number(known) == number(value) => {}
            None if !taken.contains(&number(value)) => {
                taken.push(number(value));
                union.put(ENUM_VALUE, value.clone());
            }
            _ => return None,
        }
    }
    Some(union)
}
