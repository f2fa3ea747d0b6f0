//! The headers of a message or a call in JSON. They are kept as a list, so that the broker can
//! refuse a name that occurs twice. A map would hide it.

use std::fmt;

use qwerq_proto::wire;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde::ser::{Serialize, Serializer};

/// The headers of a new message.
#[derive(Debug, Default)]
pub(crate) struct NewHeaders(Vec<wire::Header>);

impl NewHeaders {
    /// Returns the headers, sorted by name.
    pub(crate) fn into_wire(mut self) -> Vec<wire::Header> {
        self.0.sort_by(|a, b| a.name.cmp(&b.name));
        self.0
    }
}

impl<'de> Deserialize<'de> for NewHeaders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<NewHeaders, D::Error> {
        deserializer.deserialize_map(Pairs)
    }
}

/// For the default in the OpenAPI document.
impl Serialize for NewHeaders {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|header| (&header.name, &header.value)))
    }
}

struct Pairs;

impl<'de> Visitor<'de> for Pairs {
    type Value = NewHeaders;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<NewHeaders, A::Error> {
        let mut headers = Vec::new();
        while let Some((name, value)) = map.next_entry()? {
            headers.push(wire::Header { name, value });
        }
        Ok(NewHeaders(headers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_header_names_are_preserved() {
        let headers: NewHeaders =
            serde_json::from_str(r#"{"b": "1", "a": "2", "b": "3"}"#).expect("headers");
        let names: Vec<_> =
            headers.into_wire().into_iter().map(|header| (header.name, header.value)).collect();
        assert_eq!(
            names,
            [("a", "2"), ("b", "1"), ("b", "3")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
    }
}
