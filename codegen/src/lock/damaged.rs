//! Reads what is left of a lock that has a merge conflict, or whose two files do not match.

use std::fs;
use std::path::Path;

use super::{DESCRIPTORS, Files, LOCK, Lock, LockedContract};
use crate::contract::ContractSource;
use crate::{output::conflict_markers, saved_text};

/// The usable parts of a lock that [`Lock::read`] refuses.
#[derive(Debug, Default)]
pub struct DamagedLock {
    /// A lock without contracts. It has the member names, groups and other records of both sides.
    pub comments: Lock,
    /// The contracts that the text lists: those of our side first, then those of theirs.
    pub listed: Vec<ListedContract>,
}

/// One `[[contract]]` table of a damaged lock.
#[derive(Debug)]
pub struct ListedContract {
    /// The queue's name.
    pub queue: String,
    /// The version number, if it is readable.
    pub version: Option<u32>,
    /// The fingerprint, if it is readable.
    pub fingerprint: Option<[u8; 32]>,
    /// The contract, if the descriptor file has files of the listed names. They may belong to the
    /// other side, so the caller must verify the fingerprint.
    pub unverified: Option<ContractSource>,
}

impl DamagedLock {
    /// Reads the files in `folder`. An unreadable file counts as empty.
    #[must_use]
    pub fn read(folder: &Path) -> DamagedLock {
        let text = saved_text::plain(&fs::read(folder.join(LOCK)).unwrap_or_default());
        let descriptors = fs::read(folder.join(DESCRIPTORS)).unwrap_or_default();
        let files = Files::split(&descriptors).unwrap_or_default();

        let [ours, theirs] = conflict_markers::sides(&text);
        let tables = [&ours, &theirs].into_iter().flat_map(|side| side.split("[[contract]]"));
        DamagedLock {
            // Later lines replace earlier ones, so our side wins.
            comments: Lock::of_comments(&format!("{theirs}\n{ours}")),
            listed: tables.filter_map(|table| ListedContract::parse(table, &files)).collect(),
        }
    }
}

impl ListedContract {
    /// Returns `None` if the text names no queue.
    fn parse(table: &str, files: &Files) -> Option<ListedContract> {
        let value = |key: &str| {
            let text =
                table.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))?;
            Some(text.trim().trim_matches('"'))
        };
        let locked = toml::from_str::<LockedContract>(table).ok();

        Some(ListedContract {
            queue: value("queue")?.to_owned(),
            version: value("version").and_then(|text| text.parse().ok()),
            fingerprint: value("fingerprint").and_then(|text| hex::FromHex::from_hex(text).ok()),
            unverified: locked.and_then(|locked| files.contract(locked).ok()),
        })
    }
}
