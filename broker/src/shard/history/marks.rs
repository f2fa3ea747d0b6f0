//! Marks: events that annotate a chart. Their number is bounded, and a repeating event evicts only
//! marks of its own kind.

use qwerq_core::{Millis, QueueId};
use qwerq_proto::Excerpt;

pub(super) const MARKS_MAX: usize = 1_000;

/// The maximum number of marks of one kind for one queue, or for one client.
pub(super) const ALIKE_MAX: usize = 50;

/// Consumers that a queue loses within this time are merged into one mark.
const FOLDED_MS: Millis = 60_000;

pub(super) const TEXT_BYTES_MAX: usize = 256;

/// The maximum memory use of the marks. The list and each formatted text may allocate twice what
/// they use.
pub(super) const BYTES_MAX: usize = 2 * MARKS_MAX * (size_of::<Mark>() + TEXT_BYTES_MAX);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Start,
    Contract,
    ConsumerLost,
}

impl Kind {
    /// In the order of their stored numbers.
    pub(super) const ALL: [Kind; 3] = [Kind::Start, Kind::Contract, Kind::ConsumerLost];

    pub(super) fn word(self) -> &'static str {
        match self {
            Kind::Start => "start",
            Kind::Contract => "contract",
            Kind::ConsumerLost => "consumer-lost",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) at: Millis,
    pub(super) kind: Kind,
    /// `None` for a mark about the broker.
    pub(super) queue: Option<QueueId>,
    /// A checksum of its client's name, or 0 if it has none.
    pub(super) client: u32,
    /// The number of further events merged into it.
    pub(super) more: u32,
    pub(super) text: Excerpt<TEXT_BYTES_MAX>,
}

impl Mark {
    pub(super) fn new(
        at: Millis,
        kind: Kind,
        queue: Option<QueueId>,
        client: &str,
        text: &str,
    ) -> Mark {
        Mark {
            at,
            kind,
            queue,
            client: crc32c::crc32c(client.as_bytes()),
            more: 0,
            text: text.into(),
        }
    }

    pub(super) fn words(&self) -> String {
        if self.more == 0 {
            self.text.to_string()
        } else {
            format!("{}, and {} more within a minute", self.text, self.more)
        }
    }
}

/// The marks, oldest first.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Marks(pub(super) Vec<Mark>);

impl Marks {
    pub(super) fn add(&mut self, mark: Mark) {
        let mut recent = self.0.iter_mut().rev().take_while(|known| known.at + FOLDED_MS > mark.at);
        let folded = recent.find(|known| {
            mark.kind == Kind::ConsumerLost && (known.kind, known.queue) == (mark.kind, mark.queue)
        });
        if let Some(known) = folded {
            known.more = known.more.saturating_add(1);
            return;
        }
        if let Some(at) = self.evicted_by(&mark) {
            self.0.remove(at);
        }
        self.0.push(mark);
    }

    /// Returns the mark to evict for `new`: the oldest of the same queue or client if that has too
    /// many, or else, in a full list, the oldest of the most frequent kind.
    fn evicted_by(&self, new: &Mark) -> Option<usize> {
        let is_alike = |mark: &Mark| {
            mark.kind == new.kind
                && (mark.queue == new.queue || (new.client != 0 && mark.client == new.client))
        };
        if self.0.iter().filter(|mark| is_alike(mark)).count() >= ALIKE_MAX {
            return self.0.iter().position(is_alike);
        }
        if self.0.len() < MARKS_MAX {
            return None;
        }
        let kind = Kind::ALL
            .into_iter()
            .max_by_key(|kind| self.0.iter().filter(|mark| mark.kind == *kind).count())?;
        self.0.iter().position(|mark| mark.kind == kind)
    }
}
