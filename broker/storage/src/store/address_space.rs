//! Sizes the store's memory map: the requested size, or as much as fits in the process's address
//! space.
//!
//! A 64-bit process does not always have 47 address bits: kernels of small arm64 machines have 39,
//! and `ulimit -v` may leave less. LMDB automatically grows a map that is too small for its file.

use rustix::process::{Resource, getrlimit};

/// The smallest map that is tried, in bytes.
const LEAST: usize = 64 << 20;

/// Calls `open` with a map size of `wanted` bytes, and halves the size until it fits.
pub(super) fn largest<T>(
    wanted: usize,
    mut open: impl FnMut(usize) -> heed::Result<T>,
) -> heed::Result<T> {
    // Leave half of the address space for the rest of the process.
    let allowed = getrlimit(Resource::As).current.and_then(|bytes| usize::try_from(bytes / 2).ok());
    let mut bytes = allowed.map_or(wanted, |allowed| wanted.min(rounded(allowed)));
    loop {
        match open(bytes) {
            Err(heed::Error::Io(error))
                if error.raw_os_error() == Some(NO_MEMORY) && bytes / 2 >= LEAST =>
            {
                bytes = rounded(bytes / 2)
            }
            opened => {
                if bytes < wanted && opened.is_ok() {
                    tracing::info!(
                        target: "qwerq_broker::store",
                        mib = bytes >> 20,
                        "this process has little address space, which limits the size of the store"
                    );
                }
                return opened;
            }
        }
    }
}

const NO_MEMORY: i32 = rustix::io::Errno::NOMEM.raw_os_error();

/// Rounds down to whole MiB, which are whole pages on every platform.
fn rounded(bytes: usize) -> usize {
    (bytes >> 20 << 20).max(1 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_map_is_halved_until_it_fits() {
        let mut tried = Vec::new();
        let opened = largest(1 << 40, |bytes| {
            tried.push(bytes);
            if bytes > 300 << 30 {
                Err(std::io::Error::from_raw_os_error(NO_MEMORY).into())
            } else {
                Ok(bytes)
            }
        });
        assert_eq!(opened.unwrap(), 256 << 30);
        assert_eq!(tried, [1 << 40, 512 << 30, 256 << 30]);
    }

    #[test]
    fn other_errors_are_returned_without_a_retry() {
        let mut tries = 0;
        let opened: heed::Result<()> = largest(1 << 40, |_| {
            tries += 1;
            Err(std::io::Error::from(std::io::ErrorKind::PermissionDenied).into())
        });
        assert!(opened.is_err());
        assert_eq!(tries, 1);
    }
}
