//! Determines the memory limit of this process (cgroup v1 or v2, or else physical memory), and
//! helps the process stay within it.

use std::fs;
use std::path::{Path, PathBuf};

use qwerq_broker::BUDGET_BYTES;

/// Where control groups are mounted.
const GROUPS: &str = "/sys/fs/cgroup";

/// Returns the default memory budget for requests and responses: an eighth of available memory,
/// within bounds.
pub(super) fn budget() -> u64 {
    available().map_or(*BUDGET_BYTES.start(), |bytes| {
        (bytes / 8).clamp(*BUDGET_BYTES.start(), *BUDGET_BYTES.end())
    })
}

/// Returns the memory for idempotency keys: a quarter of available memory, or 256 MiB if that is
/// unknown.
pub(super) fn for_keys() -> u64 {
    available().map_or(256 << 20, |bytes| bytes / 4)
}

fn available() -> Option<u64> {
    let limit = limit_of_groups(
        &fs::read_to_string("/proc/self/cgroup").unwrap_or_default(),
        Path::new(GROUPS),
    );
    limit.into_iter().chain(memory_of_machine()).min()
}

/// Has the allocator give large buffers back to the system as soon as they are free. It would keep
/// them for the next ones by default, and more of them with each thread.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the call has no preconditions and takes the allocator's own locks")]
pub(super) fn keep_no_large_buffers() {
    // Batches are smaller: their buffers are wanted again at once.
    const LARGE_BYTES: libc::c_int = 12 << 20;
    const KEPT_BYTES: libc::c_int = 8 << 20;
    // SAFETY: it takes no pointers; it sets numbers that the allocator reads.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
    }
}

/// Other allocators do it by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(super) fn keep_no_large_buffers() {}

/// The lowest limit of the control groups that a process is in; `membership` is its
/// `/proc/PID/cgroup`.
fn limit_of_groups(membership: &str, mounted: &Path) -> Option<u64> {
    let limits = membership.lines().filter_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (controllers, group) = (parts.next()?, parts.next()?);
        if controllers.is_empty() {
            return lowest(mounted, group, "memory.max")
                .or_else(|| lowest(&mounted.join("unified"), group, "memory.max"));
        }
        let has_memory = controllers.split(',').any(|controller| controller == "memory");
        has_memory.then(|| lowest(&mounted.join("memory"), group, "memory.limit_in_bytes"))?
    });
    limits.min()
}

/// The lowest limit of a group and those around it. In a container the path may be one of the host;
/// then only the outermost group is there.
fn lowest(mounted: &Path, group: &str, file: &str) -> Option<u64> {
    let group = PathBuf::from(group.trim_start_matches('/'));
    // "max" is no number, and no limit.
    let limit =
        |group: &Path| fs::read_to_string(mounted.join(group).join(file)).ok()?.trim().parse().ok();
    group.ancestors().filter_map(limit).min()
}

#[cfg(target_os = "linux")]
fn memory_of_machine() -> Option<u64> {
    let info = rustix::system::sysinfo();
    #[expect(clippy::useless_conversion, reason = "a field that is narrower on other machines")]
    Some(u64::from(info.totalram) * u64::from(info.mem_unit))
}

#[cfg(not(target_os = "linux"))]
fn memory_of_machine() -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts_whichever_version_has_it() {
        let mounted = tempfile::tempdir().expect("a folder");
        let write = |path: &str, text: &str| {
            let path = mounted.path().join(path);
            fs::create_dir_all(path.parent().expect("it is in a group")).expect("a folder");
            fs::write(path, text).expect("a file");
        };
        write("shop/broker/memory.max", "max\n");
        write("shop/memory.max", "536870912\n");
        write("memory/host/memory.limit_in_bytes", "9223372036854771712\n");
        write("memory/host/broker/memory.limit_in_bytes", "1073741824\n");
        for (membership, limit) in [
            ("0::/shop/broker\n", Some(512 << 20)),
            ("8:pids:/\n4:cpu,memory:/host/broker\n0::/\n", Some(1 << 30)),
            ("4:memory:/host/broker\n0::/shop/broker\n", Some(512 << 20)),
            ("0::/elsewhere\n", None),
            ("", None),
        ] {
            assert_eq!(limit_of_groups(membership, mounted.path()), limit, "{membership}");
        }
    }
}
