//! Consuming: subscriptions, their deliveries and settlements. Start at `subscription`. Leases are
//! tracked in `lease`, and handlers run in `worker`.

pub(crate) mod buffer;
pub(crate) mod credit;
pub(crate) mod delivery;
mod position;
pub(crate) mod progress;
pub(crate) mod settlement;
pub(crate) mod subscription;
pub(crate) mod watchdog;
pub(crate) mod yielding;
