//! Lowers the schema to ready-to-render template views for each target language.
//!
//! One module per language; nothing outside knows a language's keywords, and templates decide
//! nothing.

pub(crate) mod go;
mod outbox;
pub(crate) mod python;
pub(crate) mod rust;
pub(crate) mod typescript;
