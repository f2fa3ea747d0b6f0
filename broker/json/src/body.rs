//! [`Body`]: a payload that a contract has decoded.

use qwerq_contracts::json::Json;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

/// A payload as protobuf JSON.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Body {
    /// A tree, which can take dozens of times the size of its payload.
    Tree(Json),
    /// Compact text. A pretty printer leaves it on one line.
    Text(Box<RawValue>),
}

impl Body {
    /// Replaces a tree with its text, to save memory.
    pub fn compact(&mut self) {
        if let Body::Tree(tree) = self
            && let Ok(text) = Body::text_of(tree)
        {
            *self = Body::Text(text);
        }
    }

    /// Returns the compact text of a tree. Unlike a generic function, this one is optimised even if
    /// the caller's crate is not.
    ///
    /// # Errors
    /// Fails if the tree has digits that are not a number.
    pub fn text_of(tree: &Json) -> serde_json::Result<Box<RawValue>> {
        to_raw_value(tree)
    }
}
