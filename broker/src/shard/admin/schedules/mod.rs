//! Creates, changes and deletes schedules.

mod audit;
pub(super) mod contract;
pub(super) mod manage;
