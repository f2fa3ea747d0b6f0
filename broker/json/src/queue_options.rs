//! A queue's options in JSON, derived from the table in [`qwerq_proto::queue_option`]. Names, units
//! and values match the wire protocol.

use std::fmt;
use std::sync::LazyLock;

use qwerq_core::options::SchemaMode;
use qwerq_core::wire_options::options_on_wire;
use qwerq_proto::queue_option::{
    self, AUTO_COUNT, AUTO_DURATION_MS, Field, QUEUE_OPTIONS, QueueOption, Value, ValueKind, given,
};
use qwerq_proto::wire;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{
    AdditionalProperties, KnownFormat, ObjectBuilder, Schema, SchemaFormat, SchemaType, Type,
};
use utoipa::{PartialSchema, ToSchema};

/// The options of a queue. A missing option takes the broker's default when the queue is created,
/// and keeps its value when the queue is changed.
#[derive(Debug, Default)]
pub struct QueueOptions(wire::QueueOptions);

static NAMES: LazyLock<Vec<&'static str>> =
    LazyLock::new(|| QUEUE_OPTIONS.iter().map(|option| option.name).collect());

impl From<wire::QueueOptions> for QueueOptions {
    fn from(options: wire::QueueOptions) -> QueueOptions {
        QueueOptions(options)
    }
}

impl From<QueueOptions> for wire::QueueOptions {
    fn from(options: QueueOptions) -> wire::QueueOptions {
        options.0
    }
}

impl Serialize for QueueOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(
            given(&self.0).into_iter().map(|(option, value)| (option.name, json(value))),
        )
    }
}

fn json(value: Value) -> serde_json::Value {
    match value {
        Value::Text(word) => word.into(),
        Value::Number(number) => number.into(),
    }
}

impl<'de> Deserialize<'de> for QueueOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<QueueOptions, D::Error> {
        deserializer.deserialize_struct("QueueOptions", &NAMES, Object)
    }
}

/// Reads the fields of an object. It refuses duplicate and unknown fields.
struct Object;

impl<'de> Visitor<'de> for Object {
    type Value = QueueOptions;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("struct QueueOptions")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<QueueOptions, A::Error> {
        let mut options = wire::QueueOptions::default();
        let mut seen = Vec::new();
        while let Some(name) = fields.next_key::<String>()? {
            if name == queue_option::REDRIVE_SCOPE {
                let scope: Option<String> = fields.next_value()?;
                let checked = scope.as_deref().map_or(Ok(()), queue_option::check_redrive_scope);
                checked.map_err(A::Error::custom)?;
                continue;
            }
            let option = QUEUE_OPTIONS.iter().find(|option| option.name == name);
            let option = option.ok_or_else(|| A::Error::unknown_field(&name, &NAMES))?;
            if seen.contains(&option.name) {
                return Err(A::Error::duplicate_field(option.name));
            }
            seen.push(option.name);
            match option.field {
                Field::Text(field) => *field(&mut options) = fields.next_value()?,
                Field::U64(field) if option.kind == ValueKind::SizeOrAuto => {
                    *field(&mut options) =
                        number_or_auto(fields.next_value()?, queue_option::AUTO_SIZE)?;
                }
                Field::U32(field) => *field(&mut options) = fields.next_value()?,
                Field::U64(field) if option.kind == ValueKind::CountOrAuto => {
                    *field(&mut options) = number_or_auto(fields.next_value()?, AUTO_COUNT)?;
                }
                Field::U64(field) if option.kind == ValueKind::DurationOrAuto => {
                    *field(&mut options) = number_or_auto(fields.next_value()?, AUTO_DURATION_MS)?;
                }
                Field::U64(field) => *field(&mut options) = fields.next_value()?,
            }
        }
        Ok(QueueOptions(options))
    }
}

/// Reads a number, or the string `auto`, which stands for the number `auto`.
fn number_or_auto<E: Error>(value: serde_json::Value, auto: u64) -> Result<Option<u64>, E> {
    if value == "auto" { Ok(Some(auto)) } else { Option::deserialize(value).map_err(E::custom) }
}

impl ToSchema for QueueOptions {}

impl PartialSchema for QueueOptions {
    /// Describes every option, with its default as the example.
    fn schema() -> RefOr<Schema> {
        let defaults =
            options_on_wire(&qwerq_core::QueueOptions::for_new_queues(), SchemaMode::Permissive);
        let object = ObjectBuilder::new()
            .description(Some(
                "Options of a queue. An omitted option gets the broker's default when a queue is \
                 created, and keeps its value in an update. See docs/reference/queue-options.md.",
            ))
            .additional_properties(Some(AdditionalProperties::FreeForm(false)));
        let object = given(&defaults).into_iter().fold(object, |object, (option, default)| {
            object.property(option.name, option_schema(option, default))
        });
        object.into()
    }
}

/// The schema of one option, with `default` as its example.
#[expect(deprecated, reason = "`example`, not `examples`, is what derived schemas have")]
#[must_use]
pub fn option_schema(option: &QueueOption, default: Value) -> ObjectBuilder {
    let number = |format| {
        let number =
            ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::Integer, Type::Null]));
        number.format(Some(SchemaFormat::KnownFormat(format))).minimum(Some(0))
    };
    let property = match option.field {
        Field::Text(_) => {
            ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::String, Type::Null]))
        }
        Field::U32(_) => number(KnownFormat::Int32),
        Field::U64(_) => number(KnownFormat::Int64),
    };
    property
        .description(Some(option.field_description()))
        .example(Some(json(default)))
        .default(Some(serde_json::Value::Null))
}
