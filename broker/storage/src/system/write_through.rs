//! Whether a file that was opened with `O_DSYNC` is on the disk after each write.

/// Linux also flushes the drive's cache.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) const WRITES_THROUGH: bool = true;

/// macOS leaves the bytes in the drive's cache, which a power loss empties: `F_FULLFSYNC` must
/// follow.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub(crate) const WRITES_THROUGH: bool = false;
