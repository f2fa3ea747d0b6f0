//! Reads payloads from the journal. [`Payloads`] is the store's interface to the journal, and
//! [`SpanReader`] reads adjacent payloads in one call.
//!
//! The store does not know what a segment is; it asks for bytes by position.

use std::borrow::Cow;
use std::io;

use super::{Location, MessageKey, StoreError};

/// Reads journal bytes. A range may hold more than one payload, and what lies between them.
pub trait Payloads {
    /// Replaces the contents of `out` by the `location.len` bytes at `location`, which are in
    /// one segment.
    ///
    /// # Errors
    /// When the segment is gone, shorter, or cannot be read.
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()>;

    /// Returns how many bytes of messages the next transaction may write, up to `most`. Other
    /// writers may be waiting for the same disk.
    fn at_once(&self, most: usize) -> usize {
        most
    }
}

/// Bytes read at once.
const SPAN_BYTES: u64 = 256 * 1024;

/// The largest gap between two payloads that is cheaper to read than a second call.
const HOLE_BYTES: u64 = 4096;

/// Reads the payloads of a run of locations with few calls.
pub(super) struct SpanReader<'a> {
    payloads: &'a dyn Payloads,
    span: Span,
}

/// Bytes of the journal that were read in one call.
#[derive(Default)]
pub(super) struct Span {
    /// The journal range that `bytes` holds.
    location: Location,
    bytes: Vec<u8>,
}

impl Span {
    /// Returns whether the span contains all of `wanted`.
    fn holds(&self, wanted: Location) -> bool {
        wanted.segment == self.location.segment
            && wanted.offset >= self.location.offset
            && wanted.end() <= self.location.end()
    }

    /// Returns the bytes at `wanted`, or `None` unless the span contains all of them.
    pub(super) fn get(&self, wanted: Location) -> Option<&[u8]> {
        let start = wanted.offset.checked_sub(self.location.offset)? as usize;
        self.holds(wanted).then(|| &self.bytes[start..start + wanted.len as usize])
    }
}

impl<'a> SpanReader<'a> {
    pub(super) fn new(payloads: &'a dyn Payloads) -> Self {
        Self::resume(payloads, Span::default())
    }

    /// Creates a reader that reuses the span of an earlier one.
    pub(super) fn resume(payloads: &'a dyn Payloads, span: Span) -> Self {
        Self { payloads, span }
    }

    pub(super) fn into_span(self) -> Span {
        self.span
    }

    /// Reads the first payload of `upcoming`, which lists the locations that will be requested
    /// next, in order.
    pub(super) fn read(&mut self, upcoming: &[Location]) -> Result<&[u8], StoreError> {
        let wanted = upcoming.first().copied().unwrap_or(Location::GAP);
        if !self.span.holds(wanted) {
            let span = span_of(upcoming);
            let expected = usize::try_from(span.len).expect("usize holds a u32");
            let read = self.payloads.read(span, &mut self.span.bytes).and_then(|()| {
                match self.span.bytes.len() {
                    bytes if bytes == expected => Ok(()),
                    bytes => Err(io::Error::other(format!("the read returned {bytes} bytes"))),
                }
            });
            read.map_err(|source| StoreError::Payload { location: span, source })?;
            self.span.location = span;
        }

        Ok(self.span.get(wanted).expect("a span begins with the first location"))
    }

    /// Like [`SpanReader::read`], but verifies the checksum and corrects one flipped bit.
    pub(super) fn read_verified(
        &mut self,
        key: MessageKey,
        upcoming: &[Location],
    ) -> Result<Cow<'_, [u8]>, StoreError> {
        let wanted = upcoming.first().copied().unwrap_or(Location::GAP);
        if wanted.is_of(self.read(upcoming)?) {
            return self.read(upcoming).map(Cow::Borrowed);
        }
        // The error may be transient, so it reads once more.
        self.span.location = Location::GAP;
        wanted.verified(self.read(upcoming)?).ok_or(StoreError::CorruptMessage(key))
    }
}

/// Returns the range that covers the first location and as many of the next ones as follow closely.
fn span_of(upcoming: &[Location]) -> Location {
    let mut locations = upcoming.iter().copied().filter(|location| location.len > 0);
    let Some(first) = locations.next() else {
        return Location::GAP;
    };
    let start = u64::from(first.offset);
    let mut end = first.end();
    for next in locations {
        let near = next.segment == first.segment
            && u64::from(next.offset) >= end
            && u64::from(next.offset) - end <= HOLE_BYTES
            && next.end() - start <= SPAN_BYTES;
        if !near {
            break;
        }
        end = next.end();
    }
    let len = u32::try_from(end - start).expect("a span is one payload or below the span limit");
    Location { len, ..first }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    struct Recorder(RefCell<Vec<Location>>);

    impl Payloads for Recorder {
        fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
            self.0.borrow_mut().push(location);
            out.clear();
            out.extend(
                (location.offset..).take(location.len as usize).map(|at| at.to_le_bytes()[0]),
            );
            Ok(())
        }
    }

    fn location(segment: u32, offset: u32, len: u32) -> Location {
        Location { segment, offset, len, crc: 0 }
    }

    #[test]
    fn neighbours_are_read_in_one_call() {
        let big = u32::try_from(SPAN_BYTES).unwrap();
        for (name, locations, calls) in [
            ("one after the other", vec![location(1, 100, 10), location(1, 150, 10)], 1),
            ("across a gap", vec![location(1, 100, 10), Location::GAP, location(1, 150, 10)], 1),
            ("too far", vec![location(1, 100, 10), location(1, 5000, 10)], 2),
            ("backwards", vec![location(1, 100, 10), location(1, 50, 10)], 2),
            ("another segment", vec![location(1, 100, 10), location(2, 110, 10)], 2),
            ("larger than a span", vec![location(1, 0, big + 1), location(1, big + 1, 10)], 2),
        ] {
            let recorder = Recorder(RefCell::default());
            let mut reader = SpanReader::new(&recorder);
            for (at, wanted) in locations.iter().enumerate().filter(|(_, at)| at.len > 0) {
                let bytes = reader.read(&locations[at..]).unwrap();
                assert_eq!(bytes.len(), wanted.len as usize, "{name}");
                assert_eq!(bytes[0], wanted.offset.to_le_bytes()[0], "{name}");
            }
            assert_eq!(recorder.0.borrow().len(), calls, "{name}");
        }
    }
}
