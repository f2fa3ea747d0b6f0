//! Reads and splits encoded descriptors, for all stages of the compiler.

pub(crate) mod decode;
pub(crate) mod raw_files;
pub(crate) mod wire_fields;

/// `scope.name`, or `name` in no scope.
pub(crate) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}
