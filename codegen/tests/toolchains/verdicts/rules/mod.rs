//! The table: short texts, each of which keeps or breaks one rule of the language, by what they are
//! a part of.
//!
//! `%` stands for the label that a singular field needs: `optional ` in proto2, nothing in proto3
//! and in editions.

pub(crate) mod editions;
pub(crate) mod enums;
pub(crate) mod extensions;
pub(crate) mod fields;
pub(crate) mod files;
pub(crate) mod messages;
pub(crate) mod options;
pub(crate) mod services;
pub(crate) mod words;

/// A name, and a text.
pub(crate) type Rule = (&'static str, &'static str);
