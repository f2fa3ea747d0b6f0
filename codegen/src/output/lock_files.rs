//! The names of the two files that [`crate::lock`] writes. Earlier stages look for them too.

/// The name of the lock file.
pub const LOCK: &str = "qwerq.lock";

/// The name of the descriptor file stored next to the lock file.
pub const DESCRIPTORS: &str = "qwerq.descriptors.binpb";
