//! Detects network file systems, where memory maps may be stale and locks unreliable.

use std::path::Path;

/// Returns the name of the file system, if it is a network file system.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) fn remote_file_system(path: &Path) -> Option<&'static str> {
    name_of(rustix::fs::statfs(path).ok()?.f_type)
}

/// Other systems identify file systems differently, so there is no warning on them.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub(crate) fn remote_file_system(_: &Path) -> Option<&'static str> {
    None
}

/// Maps the magic numbers of `linux/magic.h` to names.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn name_of(kind: rustix::fs::FsWord) -> Option<&'static str> {
    // Some systems have 32 bits for it, with a sign.
    match kind & 0xffff_ffff {
        0x6969 => Some("NFS"),
        0x517b | 0xff53_4d42 | 0xfe53_4d42 => Some("SMB"),
        _ => None,
    }
}

#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
mod tests {
    use super::*;

    #[test]
    fn file_systems_over_a_network_are_known_by_their_numbers() {
        const EXT4: rustix::fs::FsWord = 0xef53;
        assert_eq!([0x6969, 0xff53_4d42, EXT4].map(name_of), [Some("NFS"), Some("SMB"), None]);
        assert_eq!(remote_file_system(Path::new("/proc")), None);
    }
}
