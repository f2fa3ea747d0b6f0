//! Page cache hints for the operating system.

use std::fs::File;
use std::io;

/// Evicts a file from the page cache.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) fn forget_cache(file: &File) -> io::Result<()> {
    rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}

/// Other systems have no such call. A read after a failed sync may then show bytes that the disk
/// does not hold; the broker has stopped by then, and the next start reads the file again.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[expect(clippy::unnecessary_wraps, reason = "the call of Linux can fail")]
pub(crate) fn forget_cache(_: &File) -> io::Result<()> {
    Ok(())
}
