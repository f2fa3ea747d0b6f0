//! Consumer groups: create, delete and seek them, and check their filters.

pub(super) mod filter;
pub(super) mod manage;
pub(super) mod warnings;
