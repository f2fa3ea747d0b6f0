//! [`Properties`]: the metadata of a message, passed along with it as one value.
//!
//! The code that stores the value names every field. So a new field does not compile until entries
//! (`entry/item.rs`), stored messages (`chunk/mod.rs`), delayed messages (`delayed/mod.rs`) and
//! dead letters all handle it.

use crate::encoding::codec::{DecodeError, Decoder};
use crate::ids::Millis;
use crate::messages::find::FindHashes;

/// The priority of a message, from 0 to 9. Higher priorities are delivered first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Priority(u8);

impl Priority {
    /// The priority of a message that was published without one.
    pub const DEFAULT: Priority = Priority(4);

    /// The highest priority.
    pub const MAX: Priority = Priority(9);

    /// Returns `None` if the number is above the highest priority.
    #[must_use]
    #[inline]
    pub fn new(number: u32) -> Option<Priority> {
        u8::try_from(number).ok().map(Priority).filter(|priority| *priority <= Priority::MAX)
    }

    /// Returns the priority as a number.
    #[must_use]
    pub const fn number(self) -> u8 {
        self.0
    }

    /// Decodes a priority from one byte.
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Priority, DecodeError> {
        let number = from.byte()?;
        Priority::new(u32::from(number))
            .ok_or(DecodeError::Invalid { field: "priority", value: u64::from(number) })
    }
}

/// The properties of a message. A delay keeps all of them; see [`Properties::of_dead_letter`] for
/// those that a dead letter keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Properties {
    /// The hash of the ordering key, or 0 if there is none.
    pub key: u64,
    /// When the message expires, or 0 for never.
    pub expires_at: Millis,
    /// The [hash](crate::stored::key_hash) of the lane's name, or 0 for the unnamed lane.
    pub lane: u64,
    /// The priority.
    pub priority: Priority,
    /// The hashes by which a search finds the message.
    pub find: FindHashes,
}

impl Properties {
    /// The properties of a message that is published without options.
    pub const PLAIN: Properties = Properties {
        key: 0,
        expires_at: 0,
        lane: 0,
        priority: Priority::DEFAULT,
        find: FindHashes::NONE,
    };

    /// Returns the properties of the dead letter that this message becomes. A dead letter does not
    /// expire. Its queue ignores lanes and priorities, so only its stored form keeps them, and a
    /// redrive reads them there.
    #[must_use]
    pub fn of_dead_letter(self) -> Properties {
        let Properties { key, expires_at: _, lane: _, priority: _, find } = self;
        Properties { key, find, ..Properties::PLAIN }
    }

    /// Returns the properties of this message's record. Records are never delivered, so only the
    /// stored form keeps the key, lane and priority.
    #[must_use]
    pub fn of_record(self) -> Properties {
        let Properties { key: _, expires_at: _, lane: _, priority: _, find } = self;
        Properties { find, ..Properties::PLAIN }
    }

    /// Whether it has a lane or a priority.
    #[must_use]
    #[inline]
    pub fn has_lane_or_priority(self) -> bool {
        self.lane != 0 || self.priority != Priority::DEFAULT
    }
}
