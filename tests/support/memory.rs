//! Memory: what a broker has of its own, and a control group in which there is little of it.

use std::fs;
use std::path::{Path, PathBuf};

use super::broker::Broker;
use super::patience::until;
use super::report::skipped;

/// Memory of a broker that is not a file's, in bytes.
pub fn own_bytes(broker: &Broker) -> u64 {
    anonymous_bytes(broker.pid()).expect("the broker runs")
}

/// The same of any process. `None` if it has exited.
pub fn anonymous_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10)
}

/// A control group within that of this process, whose processes have so much memory together. It
/// goes when this is dropped.
pub struct SmallMemory(PathBuf);

impl SmallMemory {
    /// `None`: skipped, since this user can make no such group.
    pub fn of(bytes: u64) -> Option<SmallMemory> {
        let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let own = |line: &str| -> Option<(PathBuf, &'static str)> {
            let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
            let group = group.trim_start_matches('/');
            match controllers {
                "" => Some((Path::new("/sys/fs/cgroup").join(group), "memory.max")),
                "memory" => {
                    Some((Path::new("/sys/fs/cgroup/memory").join(group), "memory.limit_in_bytes"))
                }
                _ => None,
            }
        };
        let made = membership.lines().filter_map(own).find_map(|(own, limit)| {
            let group = SmallMemory(own.join(format!("qwer-q-test-{}", std::process::id())));
            fs::create_dir(&group.0).ok()?;
            // Without the controller the file is not there; then the group is removed again.
            fs::write(group.0.join(limit), bytes.to_string()).ok().map(|()| group)
        });
        if made.is_none() {
            skipped("this user cannot make a control group for memory");
        }
        made
    }

    /// A broker in the group.
    pub fn broker(&self, data: PathBuf) -> Broker {
        let enter = format!("echo $$ > {}/cgroup.procs && exec \"$@\"", self.0.display());
        Broker::start_via(["sh", "-c", &enter, "sh"].map(str::to_owned).to_vec(), data)
    }
}

impl Drop for SmallMemory {
    fn drop(&mut self) {
        // The broker is gone by now, and the system takes a moment to notice.
        if !std::thread::panicking() {
            until("the control group is empty", || fs::remove_dir(&self.0).is_ok());
        }
    }
}
