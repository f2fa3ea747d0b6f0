//! Parses JSON updates to the option overrides of a group or lane. Each field accepts the same
//! values as the queue option of that name, or `inherit`.
//!
//! The table in [`qwerq_proto::queue_option`] defines which options can be overridden.

use std::borrow::Cow;
use std::fmt;

use qwerq_core::options::SchemaMode;
use qwerq_core::wire_options::options_on_wire;
use qwerq_json::option_schema;
use qwerq_proto::controls::{INHERIT, NO_FILTER};
use qwerq_proto::queue_option::{Field, Scope, given};
use qwerq_proto::{excerpt, wire};
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{
    AdditionalProperties, ObjectBuilder, OneOfBuilder, Schema, SchemaType, Type,
};
use utoipa::{PartialSchema, ToSchema};

/// The field with the filter of a group.
const WHERE: &str = "where";

/// The changes for a group, or with `OF_LANE` for a lane.
#[derive(Debug, Default)]
pub(crate) struct OwnOptions<const OF_LANE: bool>(pub(super) wire::OptionChanges);

/// The changes for a group.
pub(crate) type GroupOptions = OwnOptions<false>;

/// The changes for a lane.
pub(crate) type LaneOptions = OwnOptions<true>;

impl<const OF_LANE: bool> OwnOptions<OF_LANE> {
    const SCOPE: Scope = if OF_LANE { Scope::Lane } else { Scope::Group };
}

impl<'de, const OF_LANE: bool> Deserialize<'de> for OwnOptions<OF_LANE> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Object(Self::SCOPE)).map(OwnOptions)
    }
}

/// Reads the fields of an object. It refuses duplicate and unknown fields.
struct Object(Scope);

impl<'de> Visitor<'de> for Object {
    type Value = wire::OptionChanges;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with options")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<wire::OptionChanges, A::Error> {
        let mut set = wire::QueueOptions::default();
        let mut inherit = Vec::new();
        let mut seen = Vec::new();
        let mut filter = None;
        while let Some(name) = fields.next_key::<String>()? {
            if name == WHERE && self.0 == Scope::Group {
                let expression = fields
                    .next_value::<Option<String>>()?
                    .filter(|expression| expression != NO_FILTER);
                if filter.replace(expression.unwrap_or_default()).is_some() {
                    return Err(A::Error::duplicate_field(WHERE));
                }
                continue;
            }

            let Some(option) = self.0.options().find(|option| option.name == name) else {
                let known: Vec<_> = self
                    .0
                    .options()
                    .map(|option| option.name)
                    .chain((self.0 == Scope::Group).then_some(WHERE))
                    .collect();
                return Err(A::Error::custom(format!(
                    "unknown field `{}`, expected one of {}",
                    excerpt(&name),
                    known.join(", ")
                )));
            };

            if seen.contains(&option.name) {
                return Err(A::Error::duplicate_field(option.name));
            }
            seen.push(option.name);
            let value: &serde_json::value::RawValue = fields.next_value()?;
            let read = match option.field {
                _ if serde_json::from_str::<String>(value.get())
                    .is_ok_and(|word| word == INHERIT) =>
                {
                    inherit.push(name);
                    continue;
                }
                Field::Text(field) => {
                    serde_json::from_str(value.get()).map(|value| *field(&mut set) = value)
                }
                Field::U32(field) => {
                    serde_json::from_str(value.get()).map(|value| *field(&mut set) = value)
                }
                Field::U64(field) => {
                    serde_json::from_str(value.get()).map(|value| *field(&mut set) = value)
                }
            };
            let takes = if matches!(option.field, Field::Text(_)) {
                "a string such as \"100/s\""
            } else {
                "a whole number"
            };
            read.map_err(|_| {
                A::Error::custom(format!("`{name}` takes {takes}, or \"{INHERIT}\""))
            })?;
        }
        Ok(wire::OptionChanges { set: Some(set), inherit, filter })
    }
}

impl<const OF_LANE: bool> ToSchema for OwnOptions<OF_LANE> {
    fn name() -> Cow<'static, str> {
        Cow::Borrowed(if OF_LANE { "LaneOptions" } else { "GroupOptions" })
    }
}

impl<const OF_LANE: bool> PartialSchema for OwnOptions<OF_LANE> {
    fn schema() -> RefOr<Schema> {
        let defaults = given(&options_on_wire(
            &qwerq_core::QueueOptions::for_new_queues(),
            SchemaMode::Permissive,
        ));
        let object = ObjectBuilder::new()
            .description(Some(
                "Own options. One that is left out stays as it is. The value \
                `inherit` removes an own value.",
            ))
            .additional_properties(Some(AdditionalProperties::FreeForm(false)));
        let options = defaults.into_iter().filter(|(option, _)| option.scope >= Self::SCOPE);
        let object = options.fold(object, |object, (option, default)| {
            let value = option_schema(Self::SCOPE.describing(option), default);
            let inherit =
                ObjectBuilder::new().schema_type(Type::String).enum_values(Some([INHERIT]));
            match option.field {
                Field::Text(_) => object.property(option.name, value),
                Field::U32(_) | Field::U64(_) => {
                    object.property(option.name, OneOfBuilder::new().item(value).item(inherit))
                }
            }
        });
        let filter = ObjectBuilder::new()
            .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
            .description(Some(
                "The group gets only messages whose payload matches this CEL expression. `none` \
                 or null removes the filter.",
            ));
        if OF_LANE { object } else { object.property(WHERE, filter) }.into()
    }
}
