//! Matches .proto files against the keys of an output's `files` table.
//!
//! A key is an import path, a pattern in which `*` matches any text, or a prefix that ends in `/`.

use std::collections::BTreeMap;

use crate::config::matches;

/// Returns whether `key` is a prefix, which maps a whole tree of files.
#[must_use]
pub fn is_prefix(key: &str) -> bool {
    key.ends_with('/')
}

/// Returns whether `key` applies to the file with the import path `file`.
#[must_use]
pub fn covers(key: &str, file: &str) -> bool {
    if is_prefix(key) { matches(&format!("{key}*"), file) } else { matches(key, file) }
}

/// Returns the key and value that apply to `file`: its exact name, or else the longest key.
#[must_use]
pub fn lookup<'m>(files: &'m BTreeMap<String, String>, file: &str) -> Option<(&'m str, &'m str)> {
    files
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()))
        .filter(|(key, _)| covers(key, file))
        .max_by_key(|(key, _)| (*key == file, key.len()))
}
