//! The offsets that a stream has left out after a restore or the recovery of a cluster, because the
//! original broker may have assigned them to events that are lost.
//!
//! They are no gap: groups have settled them, and readers do not count them as skipped. Their row
//! is optional, because only that count depends on it.

use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::format::{self, Format};
use crate::ids::Seq;
use crate::queue::Queue;

impl Queue {
    /// Makes `next_seq` the offset of the next event, unless the stream has passed it.
    pub(crate) fn continue_at(&mut self, next_seq: Seq) {
        let unused = self.next_seq..next_seq;
        if unused.is_empty() {
            return;
        }
        for group in self.groups.values_mut() {
            group.settled.insert(unused.clone());
            group.raise_floor(group.next_unsettled(group.floor));
        }
        self.unused_offsets.insert(unused);
        self.next_seq = next_seq;
    }

    pub(crate) fn encode_unused_offsets(&self, out: &mut Vec<u8>) {
        out.push(Format::PREVIOUS.0);
        self.unused_offsets.encode(out);
    }

    pub(crate) fn decode_unused_offsets(
        &mut self,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        format::format(from, "unused offsets version")?;
        self.unused_offsets.decode(from, "unused offsets")
    }
}
