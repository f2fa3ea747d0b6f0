//! Keeps the names of generated client members stable between runs.
//!
//! Programs access a queue through its member, so adding a queue must never reassign an existing
//! name. The output manifest lists all member names, and the lock file lists those that cannot be
//! derived from its contracts. Both use comments. See the module `naming` for how names are chosen.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use crate::output::{self, MANIFEST, OutputError};

/// The member names assigned by an earlier run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownMembers {
    /// Names in snake case, by queue.
    pub names: BTreeMap<String, String>,
    /// The queues of an earlier run, from which unrecorded member names are recomputed.
    pub queues: BTreeSet<String>,
}

impl KnownMembers {
    /// Reads member names from an output folder's manifest. The result is empty if there is no
    /// manifest.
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

/// The generated field or method that accesses a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The queue's name.
    pub queue: String,
    /// The name in snake case, which each language converts to its own convention.
    pub name: String,
    /// Whether the name can be derived from the contracts alone, without a record of earlier runs.
    pub is_plain: bool,
}

/// Formats the comment that records a member name in a manifest or lock file.
pub(crate) fn line(queue: &str, name: &str) -> String {
    format!("# {name} is queue {queue}")
}

/// Parses a member name comment into (queue, name). The queue includes any trailing text.
pub(crate) fn parse(line: &str) -> Option<(&str, &str)> {
    let (name, queue) = line.trim_end().strip_prefix("# ")?.split_once(" is queue ")?;
    let is_name = !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    is_name.then_some((queue, name))
}
