//! The rules for a schedule that need no broker state. The shard and `qwer-q apply` both use them.

pub(crate) mod body;
pub(crate) mod definition;
pub(crate) mod message;
pub mod preview;
