//! Finds the keys that a schema allows besides an object's properties, and that its message refuses.

use std::collections::BTreeSet;

use qwerq_contracts::json::Json;
use qwerq_proto::excerpt;

use super::keywords::Keywords;
use super::shape::{Kind, Reader, entries, get};
use crate::diagnostic::Diagnostic;
use crate::infer::models::draft::Draft;

/// The maximum number of names that a warning lists.
const NAMES_MAX: usize = 10;

/// The findings about the objects of one document.
pub(super) struct FurtherKeys<'a> {
    /// Conditional schemas have their own reader, so that they do not count towards the limits.
    reader: Reader<'a>,
    /// The paths of the new messages whose objects are open.
    open: Vec<String>,
    omissions: Vec<Diagnostic>,
}

impl<'a> FurtherKeys<'a> {
    pub(super) fn new(document: &'a Json) -> FurtherKeys<'a> {
        FurtherKeys { reader: Reader::new(document), open: Vec::new(), omissions: Vec::new() }
    }

    /// Notes a new message. Most generators leave objects open, so this is reported only once.
    pub(super) fn check_open(&mut self, path: &str, keywords: &Keywords<'_>) {
        if !keywords.is_closed {
            self.open.push(path.to_owned());
        }
    }

    /// Reports the properties that only a conditional schema declares. `keys` are the message's.
    pub(super) fn check_conditional(
        &mut self,
        path: &str,
        parts: &[&Json],
        keywords: &Keywords<'a>,
        keys: &[&str],
    ) {
        // Unlike `unevaluatedProperties`, this keyword also forbids the conditional properties.
        if parts.iter().any(|part| get(part, "additionalProperties") == Some(&Json::Bool(false))) {
            return;
        }

        let mut refused = BTreeSet::new();
        let mut visited = BTreeSet::new();
        let mut pending = keywords.conditional.clone();
        while let Some(schema) = pending.pop() {
            if !visited.insert(std::ptr::from_ref(schema)) {
                continue;
            }
            // The draft does not depend on this schema, so a remote reference in it is no error.
            let Ok(shape) = self.reader.shape(schema, 0) else { continue };
            pending.extend(shape.keywords.conditional);

            let parts = if let Kind::Record(parts) = shape.kind { parts } else { vec![schema] };
            for (key, property) in parts.iter().flat_map(|part| entries(part, "properties")) {
                if *property != Json::Bool(false) && !keys.contains(&key.as_str()) {
                    refused.insert(key.clone());
                }
            }
        }

        if !refused.is_empty() {
            let warning = Diagnostic::warning(format!(
                "`{path}` refuses {}, which the schema adds in `then`, `else` or a dependent schema",
                listed(&Vec::from_iter(refused))
            ));
            self.omissions.push(warning.help("list those keys in the object's `properties` too"));
        }
    }

    /// Adds the warnings to the draft.
    pub(super) fn report(self, draft: &mut Draft) {
        if !self.open.is_empty() {
            let warning = Diagnostic::warning(format!(
                "the schema leaves {} open, but the contract refuses further keys",
                listed(&self.open)
            ));
            draft.open_objects = Some(warning.help(
                "declare the keys that producers send; if there are no others, set \
                 `additionalProperties` to false, as pydantic's `extra=\"forbid\"` does",
            ));
        }
        draft.omissions.extend(self.omissions);
    }
}

fn listed(names: &[String]) -> String {
    let shown: Vec<String> =
        names.iter().take(NAMES_MAX).map(|name| format!("`{}`", excerpt(name))).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        rest => format!("{} and {rest} more", shown.join(", ")),
    }
}
