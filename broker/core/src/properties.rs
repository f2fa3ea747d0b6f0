//! [`Properties`]: what the broker knows of a message besides its bytes, as one value that travels with it.
//!
//! The value has no default, and the code that stores it names every field. So a new field does not compile until entries
//! (`entry/item.rs`), stored messages (`messages.rs`), delayed messages (`delayed.rs`) and dead letters all handle it.

use crate::ids::Millis;

/// The properties of a message. A delay and a redrive keep all of them; [`Properties::of_dead_letter`] says what a dead letter keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Properties {
    /// Hash of the ordering key; 0: none.
    pub key: u64,
    /// When the message expires; 0: never.
    pub expires_at: Millis,
}

impl Properties {
    /// The properties of the dead letter that this message becomes. A dead letter does not expire.
    #[must_use]
    pub fn of_dead_letter(self) -> Properties {
        let Properties { key, expires_at: _ } = self;
        Properties { key, expires_at: 0 }
    }
}
