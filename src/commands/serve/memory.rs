//! Determines the memory that this process may use, from `--memory-limit`, its control groups
//! (v1 or v2) and the physical memory, and derives the defaults that depend on it. It also follows
//! a container's limit while the broker runs.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

use qwerq_broker::BUDGET_BYTES;
use qwerq_broker::config::MemoryLimit;

use super::memory_setting::LimitSetting;

/// Where control groups are mounted.
const GROUPS: &str = "/sys/fs/cgroup";

/// The kernel rounds a control group's limit down to whole pages, which are at most this large.
const PAGE_BYTES_MAX: u64 = 64 << 10;

/// How often the container's limits are read. The kernel does not announce a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The memory that the broker may use.
#[derive(Debug, Clone, Copy)]
pub(super) struct Memory {
    /// The limit that the broker enforces.
    limit: Option<u64>,
    /// The lowest of that limit, the container's limit and the physical memory.
    available: Option<u64>,
}

impl Memory {
    pub(super) fn of_process(setting: LimitSetting) -> Memory {
        Memory::new(setting, Container::read().unwrap_or_default().max, memory_of_machine())
    }

    /// Returns the limit, and starts a thread that keeps it up to date.
    pub(super) fn follow(self, setting: LimitSetting) -> MemoryLimit {
        let limit = MemoryLimit::default();
        limit.set(self.limit);
        if cfg!(target_os = "linux") && !matches!(setting, LimitSetting::None) {
            let limit = limit.clone();
            let thread = thread::Builder::new().name("memory limit".to_owned());
            if let Err(error) = thread.spawn(move || follow_container(setting, &limit)) {
                tracing::warn!(%error, "a new memory limit of the container will need a restart");
            }
        }
        limit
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

/// Applies each change of the container's limits, and warns about those that the broker cannot
/// keep.
fn follow_container(setting: LimitSetting, limit: &MemoryLimit) {
    let mut known = None;
    loop {
        // A failed read, as when file descriptors are short, must not remove the limit.
        if let Ok(container) = Container::read()
            && known.replace(container) != Some(container)
        {
            limit.set_container(container.with_swap(swap_of_machine()));
            let bytes = Memory::new(setting, container.max, memory_of_machine()).limit;
            if matches!(setting, LimitSetting::Auto) && bytes != limit.get() {
                tracing::info!(bytes, "the container's memory limit has changed");
                limit.set(bytes);
            }
            if let Some(warning) = container.warning(limit.get(), memory_of_machine()) {
                let Container { max, high, inherited, .. } = container;
                tracing::warn!(
                    container_bytes = max,
                    high_bytes = high,
                    parent_bytes = inherited,
                    "{warning}"
                );
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The lowest limits of a process's control groups, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Container {
    /// Above this limit, the kernel swaps or kills the process.
    max: Option<u64>,
    /// Above this limit, the kernel throttles the process.
    high: Option<u64>,
    /// The swap that the process may use in addition.
    swap: Option<u64>,
    /// The limit of a version 1 ancestor that the container cannot see, if it is below `max`. Other
    /// containers may share it, so the broker does not adopt it.
    inherited: Option<u64>,
}

impl Container {
    fn read() -> io::Result<Container> {
        Container::read_groups(&fs::read_to_string("/proc/self/cgroup")?, Path::new(GROUPS))
    }

    /// Reads the limits of the groups in `membership`, the content of `/proc/PID/cgroup`.
    fn read_groups(membership: &str, mounted: &Path) -> io::Result<Container> {
        let mut max = Vec::new();
        let mut high = Vec::new();
        let mut swap = Vec::new();
        let mut inherited = None;
        for line in membership.lines() {
            let mut parts = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
            if controllers.is_empty() {
                for root in [mounted, &mounted.join("unified")] {
                    max.extend(limits(root, group, "memory.max")?);
                    high.extend(limits(root, group, "memory.high")?);
                    swap.extend(limits(root, group, "memory.swap.max")?);
                }
            } else if controllers.split(',').any(|controller| controller == "memory") {
                let root = mounted.join("memory");
                max.extend(limits(&root, group, "memory.limit_in_bytes")?);
                inherited = hierarchical_limit(&root, group)?;
                // Version 1 limits the sum of memory and swap.
                let memory = max.iter().copied().min().unwrap_or(0);
                for sum in limits(&root, group, "memory.memsw.limit_in_bytes")? {
                    swap.push(sum.saturating_sub(memory));
                }
            }
        }
        let max = max.into_iter().min();
        Ok(Container {
            max,
            high: high.into_iter().min(),
            swap: swap.into_iter().min(),
            inherited: inherited.filter(|bytes| Some(*bytes) < max),
        })
    }

    /// Returns the limit including swap, above which the kernel kills the process.
    fn with_swap(self, machine_swap: u64) -> Option<u64> {
        Some(self.max?.saturating_add(self.swap.unwrap_or(u64::MAX).min(machine_swap)))
    }

    /// Returns a warning if the kernel intervenes before the broker reaches `limit`.
    fn warning(self, limit: Option<u64>, machine: Option<u64>) -> Option<&'static str> {
        if limit.zip(self.max).is_some_and(|(limit, max)| limit > max) {
            return Some(
                "--memory-limit is above the container's limit, so the broker may be killed",
            );
        }
        let reachable = limit.or(machine).unwrap_or(u64::MAX);
        if self.inherited.is_some_and(|bytes| bytes.saturating_add(PAGE_BYTES_MAX) < reachable) {
            return Some(
                "a parent cgroup has a lower limit (hierarchical_memory_limit), so the broker may \
                 be killed before it refuses publishes; set --memory-limit to at most that size",
            );
        }
        (self.high?.saturating_add(PAGE_BYTES_MAX) < limit.unwrap_or(u64::MAX)).then_some(
            "the broker will stall at memory.high (systemd's MemoryHigh) before it refuses \
             publishes; remove that setting, or set --memory-limit to the same size",
        )
    }
}

/// Returns the limits of a group and its visible ancestors.
fn limits(mounted: &Path, group: &str, file: &str) -> io::Result<Vec<u64>> {
    let texts = read_upwards(mounted, group, file)?;
    // "max" means no limit, and does not parse as a number.
    Ok(texts.iter().filter_map(|text| text.trim().parse().ok()).collect())
}

/// Returns the effective limit of a version 1 group, which includes the limits of hidden ancestors.
fn hierarchical_limit(mounted: &Path, group: &str) -> io::Result<Option<u64>> {
    // Only a host's root group has this file. Nothing is hidden then, and statistics are costly.
    if mounted.join("release_agent").exists() {
        return Ok(None);
    }
    let texts = read_upwards(mounted, group, "memory.stat")?;
    let mut lines = texts.iter().flat_map(|text| text.lines());
    let value = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    Ok(value.and_then(|value| value.parse().ok()))
}

/// Reads a file of a group and of its ancestors. In a container the path may be the host's, in
/// which case only the root group exists.
fn read_upwards(mounted: &Path, group: &str, file: &str) -> io::Result<Vec<String>> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};

    let mut texts = Vec::new();
    for group in PathBuf::from(group.trim_start_matches('/')).ancestors() {
        match fs::read_to_string(mounted.join(group).join(file)) {
            Ok(text) => texts.push(text),
            Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(texts)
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

#[cfg(target_os = "linux")]
#[expect(clippy::useless_conversion, reason = "a field that is narrower on other machines")]
fn swap_of_machine() -> u64 {
    let info = rustix::system::sysinfo();
    u64::from(info.totalswap) * u64::from(info.mem_unit)
}

#[cfg(not(target_os = "linux"))]
fn swap_of_machine() -> u64 {
    0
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
            let container = Container::read_groups(membership, mounted.path()).expect("readable");
            assert_eq!(container, Container { max: limit, ..Container::default() }, "{membership}");
        }
    }

    #[test]
    fn swap_counts_as_far_as_the_group_allows_it_and_the_machine_has_it() {
        let mounted = tempfile::tempdir().expect("a folder");
        fs::create_dir(mounted.path().join("memory")).expect("a folder");
        let write = |path, text| fs::write(mounted.path().join(path), text).expect("a file");
        let read = |groups| Container::read_groups(groups, mounted.path()).expect("readable");
        write("memory.max", "500\n");
        write("memory.swap.max", "max\n");
        assert_eq!(read("0::/").with_swap(1_000), Some(1_500));

        write("memory.swap.max", "200\n");
        write("memory/memory.limit_in_bytes", "500\n");
        write("memory/memory.memsw.limit_in_bytes", "700\n");
        for groups in ["0::/", "4:memory:/"] {
            assert_eq!(read(groups).with_swap(1_000), Some(700), "{groups}");
            assert_eq!(read(groups).with_swap(0), Some(500), "{groups}");
        }
    }

    #[test]
    fn a_hidden_parent_causes_a_warning_only_below_the_limit() {
        const GIB: u64 = 1 << 30;
        const UNLIMITED: u64 = 9_223_372_036_854_771_712;
        let mounted = tempfile::tempdir().expect("a folder");
        let group = mounted.path().join("memory");
        fs::create_dir(&group).expect("a folder");

        for (own, parent, limit, warns) in [
            (UNLIMITED, GIB, None, true),
            (2 * GIB, GIB, Some(2 * GIB), true),
            (UNLIMITED, GIB, Some(GIB), false),
            (GIB, GIB, Some(GIB), false),
            (UNLIMITED, 32 * GIB, None, false),
            (UNLIMITED, UNLIMITED, None, false),
        ] {
            fs::write(group.join("memory.limit_in_bytes"), format!("{own}\n")).expect("a file");
            let stat = format!("cache 0\nhierarchical_memory_limit {parent}\n");
            fs::write(group.join("memory.stat"), stat).expect("a file");

            let container =
                Container::read_groups("4:memory:/task/broker", mounted.path()).expect("readable");
            assert_eq!(container.max, Some(own));
            let warning = container.warning(limit, Some(16 * GIB));
            assert_eq!(warning.is_some(), warns, "{container:?} with {limit:?}");
        }
    }

    #[test]
    fn memory_high_causes_a_warning_only_below_the_limit() {
        let mounted = tempfile::tempdir().expect("a folder");
        fs::write(mounted.path().join("memory.high"), "268435456\n").expect("a file");
        let container = Container::read_groups("0::/\n", mounted.path()).expect("readable");

        for (limit, warns) in [(None, true), (Some(512 << 20), true), (Some(256 << 20), false)] {
            assert_eq!(container.warning(limit, None).is_some(), warns, "{limit:?}");
            assert_eq!(Container::default().warning(limit, None), None);
        }
    }
}
