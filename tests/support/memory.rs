//! Measures a broker's memory, and limits it with a cgroup.

use std::fs;
use std::path::{Path, PathBuf};

use super::broker::Broker;
use super::patience::until;
use super::report::skipped;

/// Returns the broker's resident anonymous memory in bytes, which excludes mapped files.
pub fn own_bytes(broker: &Broker) -> u64 {
    anonymous_bytes(broker.pid()).expect("the broker runs")
}

/// Returns the resident anonymous memory of a process in bytes, or `None` if it has exited.
pub fn anonymous_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10)
}

/// A cgroup with a memory limit. It is removed on drop.
pub struct SmallMemory(PathBuf);

impl SmallMemory {
    /// Creates a cgroup limited to `bytes`. If this user may not, reports the test as skipped and
    /// returns `None`.
    pub fn of(bytes: u64) -> Option<SmallMemory> {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let parent = |line: &str| -> Option<(PathBuf, &'static str)> {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            let group = group.trim_start_matches('/');
            match controllers {
                "" => {
                    Some((limiting_parent(&Path::new("/sys/fs/cgroup").join(group))?, "memory.max"))
                }
                "memory" => {
                    Some((Path::new("/sys/fs/cgroup/memory").join(group), "memory.limit_in_bytes"))
                }
                _ => None,
            }
        };
        let made = membership.lines().filter_map(parent).find_map(|(parent, limit)| {
            let folder = tempfile::Builder::new().prefix("qwer-q-test-").tempdir_in(parent).ok()?;
            let group = SmallMemory(folder.keep());
            // Without the memory controller the write fails, and dropping `group` removes it.
            fs::write(group.0.join(limit), bytes.to_string()).ok()?;
            // Forbid swap. Each file exists only in one version of cgroups.
            let _ = fs::write(group.0.join("memory.swap.max"), "0");
            let _ = fs::write(group.0.join("memory.memsw.limit_in_bytes"), bytes.to_string());
            Some(group)
        });
        if made.is_none() {
            skipped("this user cannot make a control group for memory");
        }
        made
    }

    /// Starts a broker in the cgroup.
    pub fn broker(&self, data: PathBuf) -> Broker {
        let enter = format!("echo $$ > {}/cgroup.procs && exec \"$@\"", self.0.display());
        Broker::start_via(["sh", "-c", &enter, "sh"].map(str::to_owned).to_vec(), data)
    }
}

/// Returns the nearest version 2 cgroup, from `own` upwards, whose children can have a memory limit.
/// Except for the root, a group that contains processes cannot enable controllers for its children.
fn limiting_parent(own: &Path) -> Option<PathBuf> {
    for group in own.ancestors() {
        let enabled = fs::read_to_string(group.join("cgroup.subtree_control")).ok()?;
        if enabled.split_whitespace().any(|controller| controller == "memory") {
            return Some(group.to_owned());
        }
    }
    None
}

impl Drop for SmallMemory {
    fn drop(&mut self) {
        // The broker has exited, but the kernel takes a moment to empty the cgroup.
        if !std::thread::panicking() {
            until("the control group is empty", || fs::remove_dir(&self.0).is_ok());
        }
    }
}
