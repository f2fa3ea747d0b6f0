//! Two entries that are written as settlements of a group that no queue has.
//!
//! Add no entry here. A new entry that a reader may skip gets an optional kind: see `format.rs`.

use super::{Body, Settle};
use crate::ids::{GroupId, QueueId};

/// A group id that is never assigned.
const NOBODY: GroupId = GroupId(u32::MAX);

/// A queue id that is never assigned.
const NOWHERE: QueueId = QueueId(u32::MAX);

impl Body {
    /// Returns the pseudo settlement that this entry is stored as, or `None` if it has its own
    /// encoding.
    pub(super) fn as_settlement(&self) -> Option<Settle> {
        match self {
            Body::KeysForgotten { queue, seqs } => {
                Some(Settle { queue: *queue, group: NOBODY, seqs: seqs.clone() })
            }
            Body::WallClock { ahead_ms } => {
                Some(Settle { queue: NOWHERE, group: NOBODY, seqs: vec![ahead_ms.cast_unsigned()] })
            }
            _ => None,
        }
    }

    /// Returns the entry that a stored settlement stands for.
    pub(super) fn of_settlement(settle: Settle) -> Body {
        match settle {
            Settle { queue: NOWHERE, seqs, .. } => {
                Body::WallClock { ahead_ms: seqs.first().copied().unwrap_or(0).cast_signed() }
            }
            Settle { queue, group: NOBODY, seqs } => Body::KeysForgotten { queue, seqs },
            settle => Body::Settle(settle),
        }
    }
}
