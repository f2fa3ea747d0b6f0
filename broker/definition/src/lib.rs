//! The whole definition of a queue, and the rules for changing it.
//!
//! Every request that changes options, filters, contracts or schedules becomes a [`Change`] from
//! one [`Definition`] to another. Three functions decide about it:
//!
//! - [`validate`] finds the mistakes in the resulting definition, however it was reached.
//! - [`harms`] lists what the change would break, delete or strand, given the queue's [`Usage`].
//! - [`entries`] returns the journal entries that make the change in one batch.
//!
//! [`rule`] applies the queue's compatibility rule. The crate has no I/O and no clock, so the broker
//! can run it on any thread, and `contract breaking` without a broker. docs/adr/operations/0054
//! explains the design.

mod definition;
mod entries;
pub mod harm;
mod harms;
pub mod owners;
pub mod rule;
mod usage;
mod validate;

pub use definition::{Change, Definition, Group, Schedule, ScheduleBody, Version};
pub use entries::entries;
pub use harms::probe::{Place, Probe};
pub use harms::{harms, stored_warnings};
pub use usage::{ContractUsage, Stored, Unread, Usage};
pub use validate::links::Link;
pub use validate::mistake::Mistake;
pub use validate::{
    GROUP_FILTERS_BYTES_MAX, Linked, Sight, filter_error, no_contract_for_filter, validate,
};
