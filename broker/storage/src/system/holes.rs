//! Punches holes in files: ranges that read as zeros and use no disk space.

use std::fs::File;
use std::io;
use std::ops::Range;

/// Releases the disk space of this byte range. The file keeps its length.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) fn punch_hole(file: &File, bytes: Range<u64>) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    Ok(fallocate(
        file,
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        bytes.start,
        bytes.end - bytes.start,
    )?)
}

/// On other systems, the space is released when startup compacts the store.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub(crate) fn punch_hole(_: &File, _: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
