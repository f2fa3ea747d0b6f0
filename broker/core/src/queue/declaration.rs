//! What `qwer-q apply` has recorded about a queue. The core stores the records, and does not
//! interpret their content.

use std::sync::Arc;

use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::format::{self, Format};
use crate::queue::Queue;

/// The record of one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// Whether the file had an rpc for the queue, and no longer has it.
    pub is_rpc_removed: bool,
    /// The groups that the file had added, and that stay after its rollback.
    pub undone_groups: Vec<String>,
    /// The record. An empty one deletes the declaration.
    pub content: Arc<[u8]>,
}

impl Declaration {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let has_groups = !self.undone_groups.is_empty();
        out.push(if has_groups { Format::DEFINITIONS } else { Format::DECLARATIONS }.0);
        out.push(u8::from(self.is_rpc_removed));
        put_bytes(out, &self.content);
        if has_groups {
            put_varint(out, self.undone_groups.len() as u64);
            for group in &self.undone_groups {
                put_bytes(out, group.as_bytes());
            }
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Declaration, DecodeError> {
        let format = format::format(from, "declaration version")?;
        let is_rpc_removed = from.byte()? != 0;
        let content = from.bytes()?.into();
        let mut undone_groups = Vec::new();
        if format >= Format::DEFINITIONS {
            for _ in 0..from.count("undone groups")? {
                undone_groups.push(from.text()?.to_owned());
            }
        }
        Ok(Declaration { is_rpc_removed, undone_groups, content })
    }
}

impl Queue {
    /// Returns the declarations with their slots, sorted by slot. The empty slot is that of the
    /// file that declares the queue itself.
    pub fn declarations(&self) -> impl Iterator<Item = (&str, &Declaration)> {
        self.declarations.iter().map(|(slot, declaration)| (slot.as_str(), declaration))
    }

    /// Returns whether a file has added the group, and was then rolled back.
    #[must_use]
    pub fn is_undone(&self, group: &str) -> bool {
        let mut undone = self.declarations.values().flat_map(|it| &it.undone_groups);
        undone.any(|name| name == group)
    }

    /// Returns whether the file that declares the queue has removed its rpc.
    #[must_use]
    pub fn is_rpc_removed(&self) -> bool {
        self.declarations.get("").is_some_and(|declaration| declaration.is_rpc_removed)
    }
}
