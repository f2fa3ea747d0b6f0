//! The stored bytes: formats, rows and messages. Entries have their own encoding in `entry/`.
//!
//! Start with `format.rs`, then `row.rs`.

pub(crate) mod codec;
pub(crate) mod extension;
pub(crate) mod fields;
pub(crate) mod format;
pub(crate) mod packed_rows;
pub(crate) mod row;
pub mod stored;
