//! Consumer groups: create, change, delete and seek them.

pub(super) mod filter;
pub(super) mod manage;
pub(super) mod update;
mod warnings;
