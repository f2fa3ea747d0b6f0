//! Converts protobuf descriptors to the types in [`schema`](super::schema).
//!
//! Edition features are inherited from the file down to each field. This repeats the part of
//! `qwerq_contracts::editions` that affects Rust types, because that crate is too large a
//! dependency for the macros.

use prost::Message as _;

use super::descriptor_proto::{
    DescriptorProto, EnumDescriptorProto, FeatureSet, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, OneofDescriptorProto,
};
use super::schema::{Cardinality, Enum, Field, FieldType, File, Message, Scalar};

const LABEL_REQUIRED: i32 = 2;
const LABEL_REPEATED: i32 = 3;

const TYPE_GROUP: i32 = 10;
const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;

const EDITION_PROTO2: i32 = 998;
const EDITION_PROTO3: i32 = 999;

const PRESENCE_IMPLICIT: i32 = 2;
const PRESENCE_LEGACY_REQUIRED: i32 = 3;
const REPEATED_EXPANDED: i32 = 2;
const MESSAGE_DELIMITED: i32 = 2;

/// The input is not a valid descriptor set.
#[derive(Debug)]
pub(super) struct Malformed;

/// Decodes a `FileDescriptorSet`, and returns the name and types of each file in order.
pub(super) fn decode(bytes: &[u8]) -> Result<Vec<(String, File)>, Malformed> {
    let set = FileDescriptorSet::decode(bytes).map_err(|_| Malformed)?;
    set.file.into_iter().map(FileDescriptorProto::resolve).collect()
}

impl FeatureSet {
    /// Returns the features in which a syntax or edition differs from edition 2023.
    fn of_syntax(syntax: &str, edition: i32) -> FeatureSet {
        let proto3 = syntax == "proto3" || (syntax == "editions" && edition == EDITION_PROTO3);
        let proto2 = !proto3 && (syntax != "editions" || edition == EDITION_PROTO2);
        FeatureSet {
            field_presence: proto3.then_some(PRESENCE_IMPLICIT),
            repeated_field_encoding: proto2.then_some(REPEATED_EXPANDED),
            message_encoding: None,
        }
    }

    fn with(self, overrides: FeatureSet) -> FeatureSet {
        FeatureSet {
            field_presence: overrides.field_presence.or(self.field_presence),
            repeated_field_encoding: overrides
                .repeated_field_encoding
                .or(self.repeated_field_encoding),
            message_encoding: overrides.message_encoding.or(self.message_encoding),
        }
    }
}

impl FileDescriptorProto {
    fn resolve(self) -> Result<(String, File), Malformed> {
        let features =
            FeatureSet::of_syntax(&self.syntax, self.edition).with(self.options.features);

        let mut file = File::default();
        for message in self.message_type {
            message.resolve(&self.package, features, &mut file)?;
        }
        file.enums.extend(self.enum_type.into_iter().map(|item| item.resolve(&self.package)));
        Ok((self.name, file))
    }
}

impl DescriptorProto {
    /// Adds this message and its nested types to `file`.
    fn resolve(self, scope: &str, inherited: FeatureSet, file: &mut File) -> Result<(), Malformed> {
        let name = full_name(scope, &self.name);
        let features = inherited.with(self.options.features);

        let mut maps = Vec::new();
        for nested in self.nested_type {
            if nested.options.map_entry {
                maps.push((full_name(&name, &nested.name), nested));
            } else {
                nested.resolve(&name, features, file)?;
            }
        }

        let fields = self
            .field
            .iter()
            .map(|field| field.resolve(&self.oneof_decl, &maps, features))
            .collect::<Result<Vec<_>, _>>()?;

        for field in self.field.iter().filter(|field| field.proto3_optional) {
            file.optional_fields.insert(full_name(&name, &field.name));
        }

        // The synthetic oneofs of proto3 `optional` fields have no members at this point.
        let oneofs = self
            .oneof_decl
            .into_iter()
            .map(|oneof| oneof.name)
            .filter(|name| fields.iter().any(|field| field.oneof.as_ref() == Some(name)))
            .collect();

        file.enums.extend(self.enum_type.into_iter().map(|item| item.resolve(&name)));
        file.messages.push(Message { name, fields, oneofs });
        Ok(())
    }

    /// Returns the map type that this map entry describes.
    fn map_kind(&self) -> Result<FieldType, Malformed> {
        let type_of = |number| {
            let field = self.field.iter().find(|field| field.number == number).ok_or(Malformed)?;
            field.kind(FeatureSet::default())
        };
        match (type_of(1)?, type_of(2)?) {
            (FieldType::Scalar(key), value) => Ok(FieldType::Map(key, Box::new(value))),
            _ => Err(Malformed),
        }
    }
}

impl FieldDescriptorProto {
    fn resolve(
        &self,
        oneofs: &[OneofDescriptorProto],
        maps: &[(String, DescriptorProto)],
        inherited: FeatureSet,
    ) -> Result<Field, Malformed> {
        let oneof = match self.oneof_index {
            Some(index) if !self.proto3_optional => {
                let index = usize::try_from(index).map_err(|_| Malformed)?;
                Some(oneofs.get(index).ok_or(Malformed)?)
            }
            _ => None,
        };
        let features = inherited
            .with(oneof.map(|oneof| oneof.options.features).unwrap_or_default())
            .with(self.options.features);

        let type_name = self.type_name.strip_prefix('.').unwrap_or(&self.type_name);
        let entry = maps.iter().find(|(name, _)| name == type_name).map(|(_, entry)| entry);
        let kind = match entry {
            // Features do not affect how maps are encoded.
            Some(entry) => entry.map_kind()?,
            None => self.kind(features)?,
        };
        let cardinality = match (self.label, features.field_presence) {
            (LABEL_REPEATED, _) => Cardinality::Repeated,
            (LABEL_REQUIRED, _) => Cardinality::Required,
            _ if oneof.is_some() || self.proto3_optional => Cardinality::Optional,
            (_, Some(PRESENCE_LEGACY_REQUIRED)) => Cardinality::Required,
            (_, Some(PRESENCE_IMPLICIT))
                if !matches!(kind, FieldType::Message(_) | FieldType::Group(_)) =>
            {
                Cardinality::Implicit
            }
            _ => Cardinality::Optional,
        };

        let can_be_packed = match &kind {
            FieldType::Scalar(scalar) => scalar.is_numeric(),
            FieldType::Enum(_) => true,
            FieldType::Message(_) | FieldType::Group(_) | FieldType::Map(..) => false,
        };
        let packed_by_default = features.repeated_field_encoding != Some(REPEATED_EXPANDED);
        let packed = cardinality == Cardinality::Repeated
            && can_be_packed
            && self.options.packed.unwrap_or(packed_by_default);

        Ok(Field {
            name: self.name.clone(),
            number: u32::try_from(self.number).map_err(|_| Malformed)?,
            cardinality,
            kind,
            oneof: oneof.map(|oneof| oneof.name.clone()),
            packed,
            default: self.default_value.clone(),
        })
    }

    fn kind(&self, features: FeatureSet) -> Result<FieldType, Malformed> {
        let name = || self.type_name.strip_prefix('.').unwrap_or(&self.type_name).to_owned();
        Ok(match self.r#type {
            TYPE_GROUP => FieldType::Group(name()),
            TYPE_MESSAGE if features.message_encoding == Some(MESSAGE_DELIMITED) => {
                FieldType::Group(name())
            }
            TYPE_MESSAGE => FieldType::Message(name()),
            TYPE_ENUM => FieldType::Enum(name()),
            scalar => FieldType::Scalar(scalar_of(scalar).ok_or(Malformed)?),
        })
    }
}

impl EnumDescriptorProto {
    fn resolve(self, scope: &str) -> Enum {
        let values = self.value.into_iter().map(|value| (value.name, value.number)).collect();
        Enum { name: full_name(scope, &self.name), values }
    }
}

fn full_name(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// The scalar type with that number in `FieldDescriptorProto.Type`.
fn scalar_of(number: i32) -> Option<Scalar> {
    Some(match number {
        1 => Scalar::Double,
        2 => Scalar::Float,
        3 => Scalar::Int64,
        4 => Scalar::Uint64,
        5 => Scalar::Int32,
        6 => Scalar::Fixed64,
        7 => Scalar::Fixed32,
        8 => Scalar::Bool,
        9 => Scalar::String,
        12 => Scalar::Bytes,
        13 => Scalar::Uint32,
        15 => Scalar::Sfixed32,
        16 => Scalar::Sfixed64,
        17 => Scalar::Sint32,
        18 => Scalar::Sint64,
        _ => return None,
    })
}
