//! Reads and splits encoded descriptors, for all stages of the compiler.

pub(crate) mod decode;
pub(crate) mod raw_files;
pub(crate) mod wire_fields;

/// `scope.name`, or `name` in no scope.
pub(crate) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// Whether a message can have this full name, such as `shop.v1.Order`.
#[must_use]
pub fn is_message_name(full_name: &str) -> bool {
    full_name.split('.').all(is_identifier)
}

pub(crate) fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
