//! [`Tail`]: the last batches in memory. Consumers that keep up get their messages from here.

use std::collections::VecDeque;

use bytes::Bytes;
use qwerq_storage::journal::{Appended, Position};
use qwerq_storage::store::Location;

/// How many bytes of the last batches are kept.
const BYTES_MAX: usize = 8 << 20;

/// A batch up to this size is copied. The buffer in which it was collected may be many times as
/// large, and the next batch needs one.
const COPIED_BYTES_MAX: usize = 512 << 10;

/// The last batches, as they were written.
#[derive(Default)]
pub(super) struct Tail {
    batches: VecDeque<(Position, Bytes)>,
    bytes: usize,
    /// How far the limit is below [`BYTES_MAX`] because memory is short.
    forgone_bytes: usize,
    /// The index of the batch with the last message read, which usually has the next one too.
    last_read: usize,
}

impl Tail {
    /// Keeps a batch. Returns memory that the next batch can use, if there is some.
    pub(super) fn push(&mut self, appended: Appended) -> Option<Vec<u8>> {
        let position = appended.position(0);
        let buffer = appended.buffer;
        let (kept, mut free) = match buffer.len() <= COPIED_BYTES_MAX && buffer.is_unique() {
            true => (Bytes::copy_from_slice(&buffer), Some(buffer)),
            false => (buffer, None),
        };
        self.bytes += kept.len();
        self.batches.push_back((position, kept));
        while self.bytes > BYTES_MAX - self.forgone_bytes
            && let Some((_, old)) = self.batches.pop_front()
        {
            self.bytes -= old.len();
            free = free.or(Some(old));
        }
        free?.try_into_mut().ok().map(Vec::from)
    }

    /// Limits the bytes that it keeps, from the next batch on.
    pub(super) fn limit(&mut self, bytes: usize) {
        self.forgone_bytes = BYTES_MAX.saturating_sub(bytes);
    }

    pub(super) fn get(&mut self, location: Location) -> Option<&[u8]> {
        if self.in_batch(self.last_read, location).is_none() {
            let at = Position { segment: location.segment, offset: location.offset };
            self.last_read =
                self.batches.partition_point(|(position, _)| *position <= at).checked_sub(1)?;
        }
        self.in_batch(self.last_read, location)
    }

    #[inline]
    fn in_batch(&self, index: usize, location: Location) -> Option<&[u8]> {
        let (position, bytes) =
            self.batches.get(index).filter(|(position, _)| position.segment == location.segment)?;
        let start = location.offset.checked_sub(position.offset)? as usize;
        bytes.get(start..start + location.len as usize)
    }

    /// Bytes of all its batches.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn appended(segment: u32, buffer: Vec<u8>) -> Appended {
        Appended {
            first_index: 1,
            last_index: 1,
            segment,
            base: 512,
            buffer: buffer.into(),
            synced: true,
        }
    }

    fn start_of(segment: u32) -> Location {
        Location { segment, offset: 512, len: 2, crc: 0 }
    }

    #[test]
    fn a_small_batch_does_not_keep_a_large_buffer() {
        let mut tail = Tail::default();
        let mut buffer = Vec::with_capacity(4 << 20);
        buffer.extend_from_slice(b"abc");
        let free = tail.push(appended(1, buffer)).expect("the buffer");
        assert_eq!(free.capacity(), 4 << 20);
        assert_eq!(tail.get(start_of(1)), Some(&b"ab"[..]));
    }

    #[test]
    fn a_lower_limit_evicts_the_oldest_batches() {
        let mut tail = Tail::default();
        tail.push(appended(1, vec![1; 1 << 20]));
        tail.limit(1 << 20);
        tail.push(appended(2, vec![2; 1 << 20]));
        assert_eq!(tail.bytes(), 1 << 20);
        assert_eq!(tail.get(start_of(2)), Some(&[2, 2][..]));
    }

    #[test]
    fn the_oldest_batch_leaves_its_buffer_to_the_next_one() {
        let mut tail = Tail::default();
        let free: Vec<_> = (1..=3)
            .map(|number| {
                tail.push(appended(number.into(), vec![number; 3 << 20])).map(|free| free[0])
            })
            .collect();
        assert_eq!(free, [None, None, Some(1)]);
        assert_eq!(tail.bytes(), 6 << 20);
        for (segment, start) in
            [(3, Some(&[3, 3][..])), (1, None), (2, Some(&[2, 2][..])), (4, None)]
        {
            assert_eq!(tail.get(start_of(segment)), start);
        }
    }
}
