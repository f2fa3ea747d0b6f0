//! What `qwer-q apply` has recorded about a queue. The core stores the records, and does not
//! interpret their content.

use std::sync::Arc;

use crate::encoding::codec::{DecodeError, Decoder, put_bytes};
use crate::encoding::format::{self, Format};
use crate::queue::Queue;

/// The record of one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// Whether the file had an rpc for the queue, and no longer has it.
    pub is_rpc_removed: bool,
    /// The record. An empty one deletes the declaration.
    pub content: Arc<[u8]>,
}

impl Declaration {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(Format::DECLARATIONS.0);
        out.push(u8::from(self.is_rpc_removed));
        put_bytes(out, &self.content);
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Declaration, DecodeError> {
        format::format(from, "declaration version")?;
        Ok(Declaration { is_rpc_removed: from.byte()? != 0, content: from.bytes()?.into() })
    }
}

impl Queue {
    /// Returns the declarations with their slots, sorted by slot. The empty slot is that of the
    /// file that declares the queue itself.
    pub fn declarations(&self) -> impl Iterator<Item = (&str, &Declaration)> {
        self.declarations.iter().map(|(slot, declaration)| (slot.as_str(), declaration))
    }

    /// Returns whether the file that declares the queue has removed its rpc.
    #[must_use]
    pub fn is_rpc_removed(&self) -> bool {
        self.declarations.get("").is_some_and(|declaration| declaration.is_rpc_removed)
    }
}
