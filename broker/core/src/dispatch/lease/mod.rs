//! Leases, from the grant to the ack, the nack or the timeout. Read `record.rs`, `lifecycle.rs`,
//! then `failure.rs`.

pub(super) mod claims;
pub(super) mod drain;
pub(super) mod failure;
pub(super) mod grace;
pub(super) mod intervention;
pub(super) mod isolation;
pub(super) mod lifecycle;
pub(super) mod postponed;
pub(super) mod progress;
pub(super) mod receipts;
pub(super) mod record;
pub(super) mod restore;
pub(super) mod run_order;
pub(super) mod seq_map;
pub(super) mod survivors;
pub(super) mod table;
