//! The entry that reroutes messages from a group whose filter no longer matches them to groups
//! whose filters may. It requires format 9.

use super::Settle;
use super::encoding::{group, queue, seqs};
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{GroupId, Seq};

/// Settles messages that do not match a group's filter, but keeps them in their queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rerouted {
    /// The group, and the messages in ascending order.
    pub from: Settle,
    /// The groups for which they are reopened. If it is empty, they are dead letters that wait for
    /// an operator, or from format 15 on unmatched messages that are held back.
    pub to: Vec<GroupId>,
}

impl Rerouted {
    /// Appends the settlement and the receiving groups.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.from.encode(out);
        put_varint(out, self.to.len() as u64);
        for group in &self.to {
            put_varint(out, u64::from(group.0));
        }
    }

    /// Decodes the output of [`Rerouted::encode`].
    pub(super) fn decode(bytes: &mut Decoder<'_>) -> Result<Rerouted, DecodeError> {
        let from = Settle { queue: queue(bytes)?, group: group(bytes)?, seqs: seqs(bytes)? };
        Ok(Rerouted {
            from,
            to: (0..bytes.count("groups")?).map(|_| group(bytes)).collect::<Result<_, _>>()?,
        })
    }
}

/// The held-back messages that a change of a filter has given back to the groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reopened {
    /// Their positions, in ascending order.
    pub seqs: Vec<Seq>,
    /// The groups that evaluate them again.
    pub groups: Vec<GroupId>,
}
