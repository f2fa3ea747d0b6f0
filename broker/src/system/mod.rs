//! Linux-specific functionality, one file per feature, with portable fallbacks for other systems.
//!
//! The feature `portable` selects the fallbacks on Linux too, so that the tests can run with them.
//! `past.rs` is the same on all systems: it shifts their clocks for the demo.

mod file_limit;
pub mod memory;
mod notsent_lowat;
pub(crate) mod past;
mod remote;
mod steady_clock;

pub use file_limit::raise_file_limit;
pub use notsent_lowat::set_notsent_lowat;
pub(crate) use notsent_lowat::unacknowledged_bytes;
pub(crate) use remote::remote_file_system;
pub(crate) use steady_clock::STEADY;
