//! The tables that a transcoder looks up: the JSON form of each message type, and its fields by
//! key.

use prost_reflect::{Kind, MessageDescriptor};
use rustc_hash::FxHashMap;

use crate::json::field::{Field, Shape};
use crate::json::well_known::WellKnown;

/// The index of a message type in a [`Plan`].
pub(super) type TypeIndex = usize;

/// The JSON forms of a message type, at index 0, and of all types that it can contain.
#[derive(Debug)]
pub(super) struct Plan(pub(super) Vec<Form>);

/// How a message type is written in JSON.
#[derive(Debug)]
pub(super) enum Form {
    /// An object. A field is listed under its JSON name and under its original name.
    Object(FxHashMap<Box<str>, FieldPlan>),
    Timestamp,
    Duration,
    Wrapper(FieldPlan),
    /// A `google.protobuf.Struct`, with the type of its values.
    Struct(Element),
    /// A `google.protobuf.ListValue`, with the type of its values.
    ListValue(Element),
    /// A `google.protobuf.Value`, with the types of its two recursive members.
    Value {
        object: Element,
        list: Element,
    },
    /// Converted through a tree. An `Any` needs one, because its type may follow its fields.
    Tree(MessageDescriptor),
}

/// How to encode one field.
#[derive(Debug)]
pub(super) struct FieldPlan {
    pub(super) number: u32,
    pub(super) layout: Layout,
    /// The type of the field, of a list's elements, or of a map's values.
    pub(super) element: Element,
    /// Whether `null` is a value of the field. Otherwise it leaves the field unset.
    pub(super) takes_null: bool,
    /// The index of its oneof in the message.
    pub(super) oneof: Option<i32>,
}

/// How the values of a field are arranged in the payload.
#[derive(Debug)]
pub(super) enum Layout {
    /// One value. Without explicit presence, a default value is left out.
    Single {
        presence: bool,
    },
    Repeated,
    Packed,
    Map {
        key: Kind,
    },
}

/// The type of a single value.
#[derive(Debug)]
pub(super) enum Element {
    Scalar(Kind),
    Message(TypeIndex),
    Group(TypeIndex),
}

impl Plan {
    pub(super) fn new(root: &MessageDescriptor) -> Plan {
        let mut types = Types::default();
        types.index_of(root);

        let mut forms = Vec::new();
        while let Some(descriptor) = types.found.get(forms.len()).cloned() {
            forms.push(types.form(&descriptor).unwrap_or(Form::Tree(descriptor)));
        }
        Plan(forms)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        /// The allocation of a typical key, and the map's own bytes for it.
        const KEY_BYTES: usize = 48;

        let fields = self.0.iter().map(|form| match form {
            Form::Object(fields) => fields.capacity(),
            _ => 0,
        });
        self.0.capacity() * size_of::<Form>()
            + fields.sum::<usize>() * (size_of::<(Box<str>, FieldPlan)>() + KEY_BYTES)
    }
}

/// Numbers message types in the order in which fields refer to them.
#[derive(Default)]
struct Types {
    found: Vec<MessageDescriptor>,
    by_name: FxHashMap<String, TypeIndex>,
}

impl Types {
    fn index_of(&mut self, descriptor: &MessageDescriptor) -> TypeIndex {
        *self.by_name.entry(descriptor.full_name().to_owned()).or_insert_with(|| {
            self.found.push(descriptor.clone());
            self.found.len() - 1
        })
    }

    /// Returns `None` for a type that is converted through a tree.
    fn form(&mut self, message: &MessageDescriptor) -> Option<Form> {
        Some(match WellKnown::of(message) {
            None => Form::Object(self.fields(message)),
            Some(WellKnown::Any | WellKnown::FieldMask) => return None,
            Some(WellKnown::Timestamp) => Form::Timestamp,
            Some(WellKnown::Duration) => Form::Duration,
            Some(WellKnown::Wrapper) => {
                Form::Wrapper(self.field(message, Field::of(&message.get_field(1)?)))
            }
            Some(WellKnown::Struct) => {
                Form::Struct(self.member(message.get_field(1)?.kind().as_message()?, 2)?)
            }
            Some(WellKnown::ListValue) => Form::ListValue(self.member(message, 1)?),
            Some(WellKnown::Value) => {
                Form::Value { object: self.member(message, 5)?, list: self.member(message, 6)? }
            }
        })
    }

    /// Returns the message type of a field of a well-known type.
    fn member(&mut self, message: &MessageDescriptor, number: u32) -> Option<Element> {
        Some(Element::Message(self.index_of(message.get_field(number)?.kind().as_message()?)))
    }

    fn fields(&mut self, message: &MessageDescriptor) -> FxHashMap<Box<str>, FieldPlan> {
        let names = message.fields().flat_map(|f| [f.json_name().into(), f.name().into()]);
        let extensions = message.extensions().map(|extension| extension.json_name().into());

        // One field's name can be another's JSON name. `Field::find` decides which one a key means.
        let entry = |key: Box<str>| {
            let field = Field::find(message, &key)?;
            Some((key, self.field(message, field)))
        };
        names.chain(extensions).filter_map(entry).collect()
    }

    fn field(&mut self, message: &MessageDescriptor, field: Field) -> FieldPlan {
        let takes_null = field.takes_null();
        let declared = message.get_field(field.number);
        let oneof = declared.and_then(|declared| declared.field_descriptor_proto().oneof_index);

        let (layout, kind) = match (field.shape, field.kind) {
            (Shape::Single, kind) => (Layout::Single { presence: field.presence }, kind),
            (Shape::Map, Kind::Message(entry)) => (
                Layout::Map { key: entry.map_entry_key_field().kind() },
                entry.map_entry_value_field().kind(),
            ),
            (Shape::List { packed: true }, kind) => (Layout::Packed, kind),
            (_, kind) => (Layout::Repeated, kind),
        };
        let element = match kind {
            Kind::Message(inner) if field.group && field.shape != Shape::Map => {
                Element::Group(self.index_of(&inner))
            }
            Kind::Message(inner) => Element::Message(self.index_of(&inner)),
            scalar => Element::Scalar(scalar),
        };
        FieldPlan { number: field.number, layout, element, takes_null, oneof }
    }
}
