//! Lowers the schema to ready-to-render template views for each target language.
//!
//! One module per language; nothing outside knows a language's keywords, and templates decide
//! nothing.

pub(crate) mod go;
pub(crate) mod java;
mod outbox;
pub(crate) mod proto;
pub(crate) mod python;
pub(crate) mod rust;
mod subset;
pub(crate) mod typescript;
