//! Creates, changes and deletes schedules.

pub(super) mod contract;
pub(super) mod definition;
pub(super) mod manage;
pub mod preview;
