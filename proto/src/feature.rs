//! The features of HELLO that a request may need. A broker without one would ignore the new fields,
//! so a client does not send them.

use crate::{DEAD_LETTER_QUEUE, FLOW_CONTROL, GROUPS, STATUS, V0_1_1, V0_1_2, VALUES};

/// A feature that the Rust client asks for, and that this version of the broker grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// [`FLOW_CONTROL`].
    FlowControl,
    /// [`STATUS`].
    Status,
    /// [`VALUES`].
    Values,
    /// [`GROUPS`].
    Groups,
    /// [`DEAD_LETTER_QUEUE`].
    DeadLetterQueue,
    /// [`V0_1_1`].
    V0_1_1,
    /// [`V0_1_2`].
    V0_1_2,
}

impl Feature {
    /// All of them, in the order of their declaration.
    pub const ALL: [Feature; 7] = [
        Feature::FlowControl,
        Feature::Status,
        Feature::Values,
        Feature::Groups,
        Feature::DeadLetterQueue,
        Feature::V0_1_1,
        Feature::V0_1_2,
    ];

    /// Its name in HELLO.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Feature::FlowControl => FLOW_CONTROL,
            Feature::Status => STATUS,
            Feature::Values => VALUES,
            Feature::Groups => GROUPS,
            Feature::DeadLetterQueue => DEAD_LETTER_QUEUE,
            Feature::V0_1_1 => V0_1_1,
            Feature::V0_1_2 => V0_1_2,
        }
    }

    /// The feature that a client names in HELLO to be granted this one.
    #[must_use]
    pub fn requested_as(self) -> Feature {
        if self == Feature::V0_1_2 { Feature::V0_1_1 } else { self }
    }

    /// `what` completes the error "the broker is too old for ...".
    #[must_use]
    pub fn needed_for(self, what: &'static str) -> Option<Needed> {
        Some(Needed { feature: self, what })
    }
}

/// A feature that a request needs, and what for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Needed {
    /// The feature.
    pub feature: Feature,
    /// Completes the error "the broker is too old for ...".
    pub what: &'static str,
}
