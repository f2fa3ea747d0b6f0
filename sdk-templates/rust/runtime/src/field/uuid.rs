//! [`Field`] for the `uuid` crate.

use uuid::Uuid;

use super::{Field, FieldError};

/// Sends the hyphenated lowercase form, and accepts every form that [`Uuid::parse_str`] does.
impl Field<String> for Uuid {
    fn to_wire(&self) -> Result<String, FieldError> {
        Ok(self.to_string())
    }

    fn from_wire(wire: String) -> Result<Uuid, FieldError> {
        Uuid::parse_str(&wire).map_err(|error| FieldError::new(format_args!("not a UUID: {error}")))
    }
}

/// Uses the 16 bytes in network order.
impl Field<Vec<u8>> for Uuid {
    fn to_wire(&self) -> Result<Vec<u8>, FieldError> {
        self.as_bytes().to_wire()
    }

    fn from_wire(wire: Vec<u8>) -> Result<Uuid, FieldError> {
        Field::from_wire(wire).map(Uuid::from_bytes)
    }
}
