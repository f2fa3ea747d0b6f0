//! `[[infer]]` tables, which name the models that a .proto file is inferred from.

use std::path::PathBuf;

use serde::Deserialize;
use toml::Spanned;

use super::Texts;
use super::table::ConfigError;
use crate::descriptor::is_message_name;

/// One `[[infer]]`. Its keys are the flags of `qwer-q contract infer`, and its paths are relative to
/// the configuration.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InferTable {
    rust: Option<Texts>,
    /// The JSON Schema file, unless the models are Rust types.
    pub json_schema: Option<PathBuf>,
    /// The .proto file to create or update.
    pub out: Spanned<PathBuf>,
    /// With `json_schema`: the queue to declare.
    pub queue: Option<String>,
    /// With `json_schema`: the name of the message.
    pub message: Option<String>,
    /// The protobuf package of a new file.
    pub package: Option<String>,
}

impl InferTable {
    /// Returns the Rust files and folders. It is empty if the model is a JSON Schema.
    #[must_use]
    pub fn rust(&self) -> &[String] {
        self.rust.as_ref().map_or(&[], Texts::as_slice)
    }

    /// Returns the table's first mistake and its remedy.
    fn mistake(&self, earlier: &[InferTable]) -> Option<(&'static str, &'static str)> {
        let is_rust = !self.rust().is_empty();
        let has_same_out = |other: &InferTable| other.out.get_ref() == self.out.get_ref();
        if is_rust == self.json_schema.is_some() {
            return Some((
                "[[infer]] needs either `rust` or `json_schema`",
                "write `rust = \"src\"` or `json_schema = \"job.json\"`",
            ));
        }
        if self.out.get_ref().extension().is_none_or(|extension| extension != "proto") {
            return Some(("`out` must be a .proto file", "write `out = \"proto/jobs.proto\"`"));
        }
        if is_rust && (self.queue.is_some() || self.message.is_some()) {
            return Some((
                "`queue` and `message` cannot be used with `rust`",
                "remove them; #[qwerq::queue] names the queue of each type",
            ));
        }
        if is_rust && earlier.iter().any(|other| other.rust.is_some() && has_same_out(other)) {
            return Some((
                "two [[infer]] tables write Rust types to this file",
                "list all folders in one table, as in `rust = [\"api/src\", \"worker/src\"]`",
            ));
        }
        if self.queue.as_deref().is_some_and(|queue| !qwerq_proto::name::is_valid(queue)) {
            return Some((
                "`queue` of this [[infer]] is not a valid queue name",
                "use letters, digits, `.`, `_` and `-`, as in `orders.created`",
            ));
        }
        if self.message.iter().chain(&self.package).any(|name| !is_message_name(name)) {
            return Some((
                "`message` or `package` of this [[infer]] is not a protobuf name",
                "use letters, digits and `_`, with dots between components, such as shop.v1",
            ));
        }
        None
    }
}

/// Returns the mistakes of the tables, each located at its `out`.
pub(super) fn mistakes(tables: &[InferTable]) -> impl Iterator<Item = ConfigError> {
    tables.iter().enumerate().filter_map(|(index, table)| {
        let (what, help) = table.mistake(&tables[..index])?;
        let at = table.out.span().start;
        Some(ConfigError { at, what: what.to_owned(), help: help.to_owned() })
    })
}
