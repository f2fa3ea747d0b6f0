//! Infers a .proto file from JSON samples. [`models`] does so from Rust types or a JSON Schema.
//!
//! `shape` summarizes the values at each JSON path, `types` chooses messages and fields, and
//! `names` names them. The result is compiled, and each sample is round-tripped through the real
//! JSON mapping and validator. `differences` reports any changes.

mod differences;
pub mod models;
mod names;
mod shape;
mod types;

use std::collections::{BTreeMap, HashSet};

use qwerq_contracts::json::{self, Json};
use qwerq_contracts::{Contract, Unknown, message_descriptor};
use qwerq_proto::excerpt;

pub use self::differences::{Change, Difference};
pub use self::names::message_name;
use self::{differences::Differences, shape::Shape};
use crate::compile::compile_texts;
pub use crate::descriptor::is_message_name;

/// The file name used to compile the inferred source.
const FILE: &str = "inferred.proto";

/// A contract inferred from JSON samples.
#[derive(Debug)]
pub struct Inferred {
    /// The .proto file.
    pub text: String,
    /// The full name of the samples' type: the requested name, or a well-known type if they do not
    /// fit a custom message.
    pub message_type: String,
    /// The index of the first sample that is not a JSON object.
    pub first_non_object: Option<usize>,
    /// The index and reason for each rejected sample, in input order.
    pub refused: Vec<(usize, String)>,
    /// The ways in which the JSON that consumers receive differs from the samples.
    pub differences: Vec<Difference>,
}

/// Infers a message from samples that each contain one JSON value. `full_name` must satisfy
/// [`is_message_name`].
///
/// # Errors
/// When the compiler refuses the result, as it does if `full_name` is in a package of protobuf.
pub fn infer<S: AsRef<[u8]>>(samples: &[S], full_name: &str) -> Result<Inferred, String> {
    let mut shape = Shape::default();
    let mut refused = BTreeMap::new();
    let mut first_non_object = None;
    for (at, sample) in samples.iter().enumerate() {
        match read(sample.as_ref()) {
            Ok(json) => {
                first_non_object =
                    first_non_object.or((!matches!(json, Json::Object(_))).then_some(at));
                shape.add(Shape::of(&json));
            }
            Err(why) => {
                refused.insert(at, why);
            }
        }
    }

    let (text, message_type) = types::file(&shape, full_name);
    let compiled = compile_texts(FILE, &BTreeMap::from([(FILE.to_owned(), text.clone())]))
        .map_err(|error| error.to_string())?;
    if let Some(breach) = compiled.breaches.first() {
        return Err(breach.diagnostic.to_string());
    }

    let contract = Contract::compile(&compiled.descriptor_set, &message_type, None)
        .map_err(|error| error.to_string())?;
    let message = message_descriptor(&compiled.descriptor_set, &message_type)
        .map_err(|error| error.to_string())?;
    let mut differences = Differences::default();

    // The samples are read again, because their trees take many times the memory of their text.
    let mut check = |sample: &[u8]| {
        let json = read(sample)?;
        let payload = json::decode_tree(&message, &json).map_err(|error| error.message)?;
        contract.validate(&payload, Unknown::Refuse).map_err(|violation| violation.message)?;
        differences.compare(
            &message,
            &json,
            &json::encode(&message, &payload).map_err(|error| error.message)?,
        )
    };
    for (at, sample) in samples.iter().enumerate() {
        if !refused.contains_key(&at) {
            refused.extend(check(sample.as_ref()).err().map(|why| (at, why)));
        }
    }

    Ok(Inferred {
        text,
        message_type,
        first_non_object,
        refused: refused.into_iter().collect(),
        differences: differences.into_list(),
    })
}

fn read(sample: &[u8]) -> Result<Json, String> {
    let json = Json::parse(sample.strip_prefix("\u{feff}".as_bytes()).unwrap_or(sample));
    // Most samples are a single line, and the caller reports the line number.
    let json = json.map_err(|error| error.message.replace(" at line 1 column ", " at column "))?;
    match repeated_key(&json) {
        Some(key) => Err(format!(
            "an object has the key `{}` twice, and one of its values would be lost",
            excerpt(key)
        )),
        None => Ok(json),
    }
}

fn repeated_key(json: &Json) -> Option<&str> {
    match json {
        Json::Array(elements) => elements.iter().find_map(repeated_key),
        Json::Object(entries) => {
            let mut seen = HashSet::new();
            entries.iter().find_map(|(key, value)| {
                if seen.insert(key) { repeated_key(value) } else { Some(key.as_str()) }
            })
        }
        _ => None,
    }
}
