//! An error of the JSON mapping: the path, and what was expected there.

use std::fmt;

/// The first error in a JSON text, or the first value in a payload that JSON cannot represent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonError {
    /// The location in the JSON: keys joined by `.`, `[i]` for list elements from 0, and `[key]`
    /// for map values. Empty for the root.
    pub path: String,
    /// One sentence, without the path: what was expected, and what was found.
    pub message: String,
}

impl JsonError {
    pub(super) fn new(message: impl Into<String>) -> JsonError {
        JsonError { path: String::new(), message: message.into() }
    }

    /// Prepends an object key to the path.
    pub(super) fn under(self, key: &str) -> JsonError {
        let path = match self.path.chars().next() {
            None => key.to_owned(),
            Some('[') => format!("{key}{}", self.path),
            Some(_) => format!("{key}.{}", self.path),
        };
        JsonError { path, ..self }
    }

    /// Prepends a list index or a map key to the path.
    pub(super) fn at(self, index: impl fmt::Display) -> JsonError {
        self.under(&format!("[{index}]"))
    }
}

impl fmt::Display for JsonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.is_empty() {
            true => f.write_str(&self.message),
            false => write!(f, "{}: {}", self.path, self.message),
        }
    }
}

impl std::error::Error for JsonError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outer_keys_are_prepended_to_the_error_path() {
        let error = JsonError::new("expected an integer")
            .under("units")
            .under("price")
            .at(3)
            .under("lines");
        assert_eq!(error.to_string(), "lines[3].price.units: expected an integer");
        assert_eq!(JsonError::new("no").at(0).at(1).path, "[1][0]");
        assert_eq!(JsonError::new("no").to_string(), "no");
    }
}
