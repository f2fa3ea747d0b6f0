//! Looks up a contract's message type by name, with suggestions if it is not found.

use super::{
    error::SchemaError,
    schema::{LinkedFiles, SymbolKind},
};

pub(crate) fn find_message(schema: &LinkedFiles, name: &str) -> Result<u32, SchemaError> {
    let name = name.strip_prefix('.').unwrap_or(name);
    if let Some(index) = schema.find_message(name) {
        return Ok(index);
    }
    let name = name.to_owned();
    let suggestions = suggestions(schema, &name);
    let kind = match schema.symbols.get(&name).map(|symbol| symbol.kind) {
        None => return Err(SchemaError::TypeNotFound { name, suggestions }),
        Some(SymbolKind::Package) => "a package",
        Some(SymbolKind::Message(_)) => "the entry of a map",
        Some(SymbolKind::Enum(_)) => "an enum",
        Some(SymbolKind::Service) => "a service",
        Some(SymbolKind::Extension) => "an extension",
    };
    Err(SchemaError::NotAMessage { name, kind, suggestions })
}

/// The maximum number of suggested names.
const SUGGESTIONS_MAX: usize = 3;

/// The maximum number of names to compare. Each comparison costs the product of the two lengths.
const COMPARED_MAX: usize = 20_000;

/// Suggests messages for an unknown name. It prefers the same short name in another package, then
/// similar spellings, and falls back to the first messages outside `google.protobuf`.
fn suggestions(schema: &LinkedFiles, name: &str) -> Vec<String> {
    let short = |name: &str| name.rsplit('.').next().unwrap_or_default().to_lowercase();
    let wanted = short(name);
    let mut ranked: Vec<(usize, &str)> = schema
        .messages
        .iter()
        .filter(|message| !message.map_entry)
        .take(COMPARED_MAX)
        .map(|message| {
            let full_name = message.full_name.as_str();
            let short_distance = distance(&wanted, &short(full_name));
            (
                short_distance.min(distance(&name.to_lowercase(), &full_name.to_lowercase())),
                full_name,
            )
        })
        .collect();
    ranked.sort_by_key(|(distance, _)| *distance);
    let close_max = wanted.chars().count() / 3;
    let close: Vec<String> = ranked
        .iter()
        .take_while(|(distance, _)| *distance <= close_max)
        .take(SUGGESTIONS_MAX)
        .map(|(_, name)| (*name).to_owned())
        .collect();
    if !close.is_empty() {
        return close;
    }

    schema
        .messages
        .iter()
        .filter(|message| !message.map_entry && !message.full_name.starts_with("google.protobuf."))
        .take(SUGGESTIONS_MAX)
        .map(|message| message.full_name.clone())
        .collect()
}

/// Returns the edit distance of the first 128 characters of two names.
pub(crate) fn distance(a: &str, b: &str) -> usize {
    const CHARS_MAX: usize = 128;
    let [a, b] = [a, b].map(|name| name.chars().take(CHARS_MAX).collect::<String>());
    strsim::levenshtein(&a, &b)
}
