//! [`Properties`]: the metadata of a message, passed along with it as one value.
//!
//! The code that stores the value names every field. So a new field does not compile until entries
//! (`entry/item.rs`), stored messages (`messages.rs`), delayed messages (`delayed/mod.rs`) and dead
//! letters all handle it.

use crate::encoding::codec::{DecodeError, Decoder};
use crate::ids::Millis;
use crate::messages::find::FindHashes;

/// How urgent a message is, from 0 to 9. A higher priority goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Priority(u8);

impl Priority {
    /// The priority of a message that has none.
    pub const DEFAULT: Priority = Priority(4);

    /// The highest priority.
    pub const MAX: Priority = Priority(9);

    /// `None`: the number is above the highest priority.
    #[must_use]
    #[inline]
    pub fn new(number: u32) -> Option<Priority> {
        u8::try_from(number).ok().map(Priority).filter(|priority| *priority <= Priority::MAX)
    }

    /// Its number.
    #[must_use]
    pub const fn number(self) -> u8 {
        self.0
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Priority, DecodeError> {
        let number = from.byte()?;
        Priority::new(u32::from(number))
            .ok_or(DecodeError::Invalid { field: "priority", value: u64::from(number) })
    }
}

/// The properties of a message. A delay keeps all of them; [`Properties::of_dead_letter`] says what
/// a dead letter keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Properties {
    /// Hash of the ordering key; 0: none.
    pub key: u64,
    /// When the message expires; 0: never.
    pub expires_at: Millis,
    /// [Hash](crate::stored::key_hash) of the lane's name; 0: the unnamed lane.
    pub lane: u64,
    /// How urgent it is.
    pub priority: Priority,
    /// By what a scan finds it.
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

    /// The properties of the dead letter that this message becomes. A dead letter does not expire.
    /// Its queue ignores lanes and priorities, so only its stored form keeps them, and a redrive
    /// reads them there.
    #[must_use]
    pub fn of_dead_letter(self) -> Properties {
        let Properties { key, expires_at: _, lane: _, priority: _, find } = self;
        Properties { key, find, ..Properties::PLAIN }
    }

    /// The properties of this message's record. Nobody gets a record, so only its stored form keeps
    /// key, lane and priority.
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
