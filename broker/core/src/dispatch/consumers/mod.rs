//! Subscriptions, pulls and readers, and their flow control. Read `subscription.rs` first.

pub(super) mod adaptive;
pub(super) mod backpressure;
pub(super) mod batchers;
pub(super) mod notices;
pub(super) mod offers;
pub(super) mod pools;
pub(super) mod pull;
pub(super) mod reader;
pub(super) mod rebalance;
pub(super) mod recall;
pub(super) mod slots;
pub(super) mod subscription;
pub(super) mod throughput;
pub(super) mod window;
