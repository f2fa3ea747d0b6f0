//! Determines the memory that this process may use, from `--memory-limit`, its control groups
//! (v1 or v2) and the physical memory, and derives the defaults that depend on it.

use std::fs;
use std::path::{Path, PathBuf};

use qwerq_broker::BUDGET_BYTES;

use super::memory_setting::LimitSetting;

/// Where control groups are mounted.
const GROUPS: &str = "/sys/fs/cgroup";

/// The kernel rounds a control group's limit down to whole pages, which are at most this large.
const PAGE_BYTES_MAX: u64 = 64 << 10;

/// The memory that the broker may use.
#[derive(Debug, Clone, Copy)]
pub(super) struct Memory {
    /// The limit that the broker enforces.
    pub(super) limit: Option<u64>,
    /// The lowest of that limit, the container's limit and the physical memory.
    available: Option<u64>,
}

impl Memory {
    pub(super) fn of_process(setting: LimitSetting) -> Memory {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Memory::new(setting, limit_of_groups(&membership, Path::new(GROUPS)), memory_of_machine())
    }

    fn new(setting: LimitSetting, container: Option<u64>, machine: Option<u64>) -> Memory {
        // Version 1 of control groups reports a huge number if there is no limit.
        let container = container.filter(|limit| machine.is_none_or(|machine| *limit <= machine));
        let limit = match setting {
            LimitSetting::Auto => container,
            LimitSetting::None => None,
            LimitSetting::Size { binary, decimal } => {
                // If the container was given the same text, its engine has decided what that means.
                let readings = decimal.saturating_sub(PAGE_BYTES_MAX)..binary;
                Some(container.filter(|limit| readings.contains(limit)).unwrap_or(binary))
            }
        };
        if limit.zip(container).is_some_and(|(limit, container)| limit > container) {
            tracing::warn!(
                container_bytes = container,
                "--memory-limit is above the container's limit, so the broker may be killed"
            );
        }
        Memory { limit, available: [limit, container, machine].into_iter().flatten().min() }
    }

    /// Returns the default budget for requests and responses: an eighth of the available memory,
    /// within bounds.
    pub(super) fn budget(self) -> u64 {
        (self.available.unwrap_or(0) / 8).clamp(*BUDGET_BYTES.start(), *BUDGET_BYTES.end())
    }

    /// Returns the memory up to which queues may exceed a million idempotency keys. Keys need no
    /// budget of their own if the whole process has a limit.
    pub(super) fn for_keys(self) -> u64 {
        match self.limit {
            Some(_) => u64::MAX,
            None => self.available.unwrap_or(1 << 30) / 16 * 3,
        }
    }
}

/// Returns the lowest memory limit of a process's control groups. `membership` is the content of
/// its `/proc/PID/cgroup`.
fn limit_of_groups(membership: &str, mounted: &Path) -> Option<u64> {
    let limits = membership.lines().filter_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let controllers = parts.next()?;
        let group = parts.next()?;
        if controllers.is_empty() {
            return lowest(mounted, group, "memory.max")
                .or_else(|| lowest(&mounted.join("unified"), group, "memory.max"));
        }
        let has_memory = controllers.split(',').any(|controller| controller == "memory");
        has_memory.then(|| lowest(&mounted.join("memory"), group, "memory.limit_in_bytes"))?
    });
    limits.min()
}

/// Returns the lowest limit of a group and its ancestors. In a container the path may be the
/// host's, in which case only the root group exists.
fn lowest(mounted: &Path, group: &str, file: &str) -> Option<u64> {
    let group = PathBuf::from(group.trim_start_matches('/'));
    // "max" means no limit, and does not parse as a number.
    let limit =
        |group: &Path| fs::read_to_string(mounted.join(group).join(file)).ok()?.trim().parse().ok();
    group.ancestors().filter_map(limit).min()
}

#[cfg(target_os = "linux")]
pub(super) fn memory_of_machine() -> Option<u64> {
    let info = rustix::system::sysinfo();
    #[expect(clippy::useless_conversion, reason = "a field that is narrower on other machines")]
    Some(u64::from(info.totalram) * u64::from(info.mem_unit))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn memory_of_machine() -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_defaults_to_that_of_the_container() {
        const GIB: u64 = 1 << 30;
        let size = LimitSetting::parse("512M", None).expect("a size");
        for (setting, container, limit) in [
            (LimitSetting::Auto, Some(GIB), Some(GIB)),
            (LimitSetting::Auto, None, None),
            (LimitSetting::Auto, Some(9_223_372_036_854_771_712), None),
            (LimitSetting::None, Some(GIB), None),
            (size, Some(GIB), Some(GIB / 2)),
            (size, Some(512_000_000), Some(512_000_000)),
        ] {
            let memory = Memory::new(setting, container, Some(16 * GIB));
            assert_eq!(memory.limit, limit, "{setting:?} in {container:?}");
        }
    }

    #[test]
    fn the_lowest_limit_of_either_cgroup_version_applies() {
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
