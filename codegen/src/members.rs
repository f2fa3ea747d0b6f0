//! What the clients' members are called, and how that is remembered from run to run.
//!
//! Code names a queue by its member, so a member must not change hands because another queue has
//! come. An output's manifest lists the names of its members; the lock has those that its contracts
//! alone would not give. Both do so in comments, which older versions skip. How names are chosen is
//! in [`crate::naming`].

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use crate::output::{self, MANIFEST, OutputError};

/// What an earlier run called the members of an output.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownMembers {
    /// Names in snake case, by queue.
    pub names: BTreeMap<String, String>,
    /// Queues that had a member whose name is not written down: the one that it got among these.
    pub queues: BTreeSet<String>,
}

impl KnownMembers {
    /// What the manifest of an output folder remembers; nothing, where there is none.
    ///
    /// # Errors
    /// When the manifest cannot be read.
    pub fn read(folder: &Path) -> Result<KnownMembers, OutputError> {
        let manifest = output::read(&folder.join(MANIFEST))?.unwrap_or_default();
        let names = manifest
            .lines()
            .filter_map(parse)
            .map(|(queue, name)| (queue.to_owned(), name.to_owned()))
            .collect();
        Ok(KnownMembers { names, queues: BTreeSet::new() })
    }
}

/// A queue's member in an output that has just been made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The queue's name.
    pub queue: String,
    /// The member's name in snake case; each language cases it its own way.
    pub name: String,
    /// Whether the same contracts give this name also when nothing is remembered.
    pub is_plain: bool,
}

/// The line that remembers a name: a comment in a manifest and in a lock.
pub(crate) fn line(queue: &str, name: &str) -> String {
    format!("# {name} is queue {queue}")
}

/// Queue and name, if the line remembers one. What follows the queue comes with it.
pub(crate) fn parse(line: &str) -> Option<(&str, &str)> {
    let (name, queue) = line.trim_end().strip_prefix("# ")?.split_once(" is queue ")?;
    let is_name = !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    is_name.then_some((queue, name))
}
