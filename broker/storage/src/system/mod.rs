//! The system calls that storage needs, one file per feature, with portable fallbacks for systems
//! other than Linux.
//!
//! The feature `portable` selects the fallbacks on Linux too, so that the tests can run with them.
//! `private.rs` is the same on all systems: it creates files that only their owner can read.

mod file_cache;
mod holes;
pub mod private;
mod scheduling_delay;
mod time_slice;
mod write_through;

pub(crate) use file_cache::forget_cache;
pub(crate) use holes::punch_hole;
pub(crate) use scheduling_delay::scheduling_delay;
pub use time_slice::set_time_slice;
pub(crate) use write_through::WRITES_THROUGH;
