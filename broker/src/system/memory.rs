//! Measures the anonymous memory of this process, and makes the allocator return free memory.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

/// Kept open, so that a measurement is one system call and needs no free file descriptor.
static STATM: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/statm").ok());

/// Returns the resident memory that no file backs (`RssAnon`), in bytes. Only Linux reports it.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    let mut buffer = [0; 160];
    let length = STATM.as_ref()?.read_at(&mut buffer, 0).ok()?;
    let mut pages = str::from_utf8(&buffer[..length]).ok()?.split(' ').skip(1);

    let resident: u64 = pages.next()?.parse().ok()?;
    let of_files: u64 = pages.next()?.parse().ok()?;
    Some(resident.saturating_sub(of_files) * rustix::param::page_size() as u64)
}

/// How much free memory the allocator keeps for reuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    /// It keeps buffers up to the size of a batch, because they are needed again at once.
    Batches,
    /// It returns all but small buffers, at the cost of more page faults.
    Minimal,
}

/// Configures the allocator. By default it keeps large buffers, and more of them with each thread.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the call has no preconditions and takes the allocator's own locks")]
pub fn set_retention(retention: Retention) {
    let (large_bytes, kept_bytes) = match retention {
        Retention::Batches => (12 << 20, 8 << 20),
        Retention::Minimal => (128 << 10, 256 << 10),
    };
    // SAFETY: it takes no pointers; it sets numbers that the allocator reads.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, large_bytes);
        libc::mallopt(libc::M_TRIM_THRESHOLD, kept_bytes);
    }
}

/// Other allocators return large buffers by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn set_retention(_: Retention) {}

/// Returns the allocator's free pages to the system.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the call has no preconditions and takes the allocator's own locks")]
pub fn trim() {
    // SAFETY: it takes no pointers; it gives back pages that hold no allocation.
    unsafe { libc::malloc_trim(0) };
}

/// Other allocators do it by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn trim() {}
