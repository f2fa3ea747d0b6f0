//! Schedules: create, change, describe and delete them.

pub(super) mod contract;
pub(super) mod definition;
pub(super) mod manage;
pub mod preview;
