//! Creates, changes and deletes schedules.

pub(super) mod contract;
pub(super) mod manage;
