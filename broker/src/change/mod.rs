//! The steps of changing a queue's definition that need no shard: an `edit` gives the definition
//! after a request, and a `review` gives the verdict on it.
//!
//! `qwerq_definition` has the rules. `shard/admin/define/` reads and commits definitions, and
//! [`Offline`] stands in for that where there is no broker.

mod backoff;
pub(crate) mod edit;
mod offline;
pub(crate) mod own_options;
pub(crate) mod review;
pub(crate) mod version;

pub use offline::Offline;
