//! The life of a lease, from the grant to the ack, the nack, the timeout or the disconnect. Read
//! `settle.rs`, then `ending.rs`, which carries out the decisions of `../verdict.rs`.

pub(super) mod claims;
mod disconnect;
pub(super) mod drain;
mod ending;
mod extra_tries;
pub(super) mod grace;
pub(super) mod intervention;
pub(super) mod lifecycle;
pub(super) mod postponed;
pub(super) mod receipts;
pub(super) mod restore;
pub(super) mod run_order;
mod settle;
pub(super) mod survivors;
mod timeouts;
