//! [`Field`] for the `serde_json` crate.
//!
//! protobuf stores every JSON number as a double. A whole number is received as an integer, so `3`
//! stays `3` and `3.0` becomes `3`. An integer that a double may round is refused.

use prost_types::value::Kind;
use prost_types::{ListValue, NullValue, Struct, Value};
use serde_json::{Map, Number, Value as Json};

use super::{Field, FieldError};
use crate::field::containers::{self, in_entry};

/// Every integer up to this magnitude is a double.
const EXACT_MAX: i64 = 1 << 53;

impl Field<Value> for Json {
    fn to_wire(&self) -> Result<Value, FieldError> {
        let kind = match self {
            Json::Null => Kind::NullValue(NullValue::NullValue.into()),
            Json::Bool(value) => Kind::BoolValue(*value),
            Json::Number(number) => Kind::NumberValue(to_double(number)?),
            Json::String(text) => Kind::StringValue(text.clone()),
            Json::Array(_) => Kind::ListValue(self.to_wire()?),
            Json::Object(fields) => Kind::StructValue(fields.to_wire()?),
        };
        Ok(Value { kind: Some(kind) })
    }

    fn from_wire(wire: Value) -> Result<Json, FieldError> {
        match wire.kind.ok_or_else(|| FieldError::new("the value has no kind"))? {
            Kind::NullValue(_) => Ok(Json::Null),
            Kind::BoolValue(value) => Ok(Json::Bool(value)),
            Kind::NumberValue(double) => from_double(double).map(Json::Number),
            Kind::StringValue(text) => Ok(Json::String(text)),
            Kind::ListValue(list) => Json::from_wire(list),
            Kind::StructValue(fields) => Json::from_wire(fields),
        }
    }
}

/// Only an object can be sent.
impl Field<Struct> for Json {
    fn to_wire(&self) -> Result<Struct, FieldError> {
        self.as_object().ok_or_else(|| FieldError::new("expected a JSON object"))?.to_wire()
    }

    fn from_wire(wire: Struct) -> Result<Json, FieldError> {
        Map::from_wire(wire).map(Json::Object)
    }
}

/// Only an array can be sent.
impl Field<ListValue> for Json {
    fn to_wire(&self) -> Result<ListValue, FieldError> {
        let values = self.as_array().ok_or_else(|| FieldError::new("expected a JSON array"))?;
        Ok(ListValue { values: containers::list(values, Json::to_wire)? })
    }

    fn from_wire(wire: ListValue) -> Result<Json, FieldError> {
        containers::list(wire.values, Json::from_wire).map(Json::Array)
    }
}

impl Field<Struct> for Map<String, Json> {
    fn to_wire(&self) -> Result<Struct, FieldError> {
        let entries =
            self.iter().map(|(key, value)| Ok((key.clone(), in_entry(key, value.to_wire())?)));
        Ok(Struct { fields: entries.collect::<Result<_, FieldError>>()? })
    }

    fn from_wire(wire: Struct) -> Result<Map<String, Json>, FieldError> {
        let entry = |(key, value): (String, Value)| {
            let value = in_entry(&key, Json::from_wire(value))?;
            Ok((key, value))
        };
        wire.fields.into_iter().map(entry).collect()
    }
}

fn to_double(number: &Number) -> Result<f64, FieldError> {
    let is_exact = number.is_f64()
        || number.as_i64().is_some_and(|integer| (-EXACT_MAX..=EXACT_MAX).contains(&integer));
    number
        .as_f64()
        .filter(|_| is_exact)
        .ok_or_else(|| FieldError::new("an integer beyond 2^53 loses digits; send it as a string"))
}

#[expect(clippy::cast_possible_truncation, reason = "the integer is compared with the double")]
fn from_double(double: f64) -> Result<Number, FieldError> {
    let integer = (double as i64).clamp(-EXACT_MAX, EXACT_MAX);
    if (integer as f64).to_bits() == double.to_bits() {
        return Ok(integer.into());
    }
    Number::from_f64(double).ok_or_else(|| FieldError::new("JSON has no NaN or infinity"))
}
