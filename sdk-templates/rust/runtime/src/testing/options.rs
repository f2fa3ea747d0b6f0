//! The queue options that a [`StandIn`](super::StandIn) applies. `qwer-q` reads them from
//! qwerq.toml.

use std::collections::HashMap;
use std::path::Path;
use std::process::Command;

/// Values by `QUEUE` or `QUEUE:GROUP`, and by their name in wire.proto.
#[derive(Debug, Clone, Default)]
pub(super) struct DeclaredOptions(HashMap<(String, String), String>);

impl DeclaredOptions {
    /// Reads `config` with the program `binary`.
    pub(super) fn read(binary: &Path, config: &Path) -> Result<DeclaredOptions, String> {
        let mut command = Command::new(binary);
        command.args(["apply", "--print-options", "--config"]).arg(config);
        let printed = command.output().map_err(|error| {
            let binary = binary.display();
            format!("cannot run {binary}: {error}; put it on the PATH, or set QWERQ_BINARY")
        })?;
        if !printed.status.success() {
            return Err(String::from_utf8_lossy(&printed.stderr).into_owned());
        }

        let entry = |line: &str| {
            let (target, rest) = line.split_once(' ')?;
            let (name, value) = rest.split_once(' ')?;
            Some(((target.to_owned(), name.to_owned()), value.to_owned()))
        };
        let text = String::from_utf8_lossy(&printed.stdout);
        Ok(DeclaredOptions(text.lines().filter_map(entry).collect()))
    }

    fn get(&self, target: &str, name: &str) -> Option<&str> {
        self.0.get(&(target.to_owned(), name.to_owned())).map(String::as_str)
    }

    /// Returns how many attempts a message gets in a group, if the file determines that.
    pub(super) fn attempts(&self, queue: &str, group: &str) -> Option<u32> {
        if self.get(queue, "on_failure") == Some("retry-forever") {
            return Some(u32::MAX);
        }
        let of_group = self.get(&format!("{queue}:{group}"), "max_deliveries");
        of_group.or(self.get(queue, "max_deliveries"))?.parse().ok()
    }

    /// Returns whether the queue drops failed messages.
    pub(super) fn drops(&self, queue: &str) -> bool {
        self.get(queue, "on_failure") == Some("drop")
    }

    /// Returns whether the queue's messages hold their unique keys until they have finished.
    pub(super) fn is_unique_until_finished(&self, queue: &str) -> bool {
        self.get(queue, "unique_until") == Some("finished")
    }

    /// Returns whether the queue delays messages that have no delay of their own.
    pub(super) fn delays(&self, queue: &str) -> bool {
        self.get(queue, "delay_ms").is_some_and(|ms| ms != "0")
    }
}
