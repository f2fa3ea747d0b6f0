//! Linux-specific functionality, one file per feature, with portable fallbacks for other systems.
//!
//! The feature `portable` selects the fallbacks on Linux too, so that the tests can run with them.
//! `past.rs` is the same on all systems: it shifts their clocks for the demo. `private.rs` creates
//! files that only their owner can read.

mod file_cache;
mod file_limit;
mod holes;
pub mod memory;
mod notsent_lowat;
pub(crate) mod past;
pub(crate) mod private;
mod remote;
mod scheduling_delay;
mod steady_clock;
mod time_slice;
mod write_through;

pub(crate) use file_cache::forget_cache;
pub use file_limit::raise_file_limit;
pub(crate) use holes::punch_hole;
pub use notsent_lowat::set_notsent_lowat;
pub(crate) use notsent_lowat::unacknowledged_bytes;
pub(crate) use remote::remote_file_system;
pub(crate) use scheduling_delay::scheduling_delay;
pub(crate) use steady_clock::STEADY;
pub(crate) use time_slice::set_time_slice;
pub(crate) use write_through::WRITES_THROUGH;
