//! Consuming: the `Subscription` handle, and fetching without one. Deliveries and their settlements
//! are in `lease`, and handlers run in `worker`.

pub(crate) mod credit;
pub(crate) mod fetch;
pub(crate) mod subscription;
