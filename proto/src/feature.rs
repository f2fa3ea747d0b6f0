//! The HELLO features that a request may need. A broker without a feature would ignore its new
//! fields, so a client does not send them.

use crate::{
    DEAD_LETTER_QUEUE, FLOW_CONTROL, GROUPS, STATUS, V0_1_1, V0_1_2, V0_1_3, V0_1_4, V0_1_5,
    V0_1_7, VALUES,
};

/// A feature that the Rust client asks for, and that this version of the broker grants. Newer
/// features compare greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Feature {
    /// Lanes, priorities, limits and schedules; see [`FLOW_CONTROL`].
    FlowControl,
    /// Diagnostics and single-message requests; see [`STATUS`].
    Status,
    /// Value rules and filters; see [`VALUES`].
    Values,
    /// Declared groups and per-group permissions; see [`GROUPS`].
    Groups,
    /// Named dead letter queues; see [`DEAD_LETTER_QUEUE`].
    DeadLetterQueue,
    /// The additions of version 0.1.1; see [`V0_1_1`].
    V0_1_1,
    /// The additions of version 0.1.2; see [`V0_1_2`].
    V0_1_2,
    /// The additions of version 0.1.3; see [`V0_1_3`].
    V0_1_3,
    /// The additions of version 0.1.4; see [`V0_1_4`].
    V0_1_4,
    /// The additions of version 0.1.5; see [`V0_1_5`].
    V0_1_5,
    /// The additions of version 0.1.7; see [`V0_1_7`].
    V0_1_7,
}

impl Feature {
    /// All features, in declaration order.
    pub const ALL: [Feature; 11] = [
        Feature::FlowControl,
        Feature::Status,
        Feature::Values,
        Feature::Groups,
        Feature::DeadLetterQueue,
        Feature::V0_1_1,
        Feature::V0_1_2,
        Feature::V0_1_3,
        Feature::V0_1_4,
        Feature::V0_1_5,
        Feature::V0_1_7,
    ];

    /// Returns the feature's name in HELLO.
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
            Feature::V0_1_3 => V0_1_3,
            Feature::V0_1_4 => V0_1_4,
            Feature::V0_1_5 => V0_1_5,
            Feature::V0_1_7 => V0_1_7,
        }
    }

    /// The feature that a client names in HELLO to be granted this one.
    #[must_use]
    pub fn requested_as(self) -> Feature {
        self.min(Feature::V0_1_1)
    }

    /// Marks this feature as required. `what` completes the error "the broker is too old for ...".
    #[must_use]
    pub const fn needed_for(self, what: &'static str) -> Option<Needed> {
        Some(Needed { feature: self, what })
    }
}

/// A required feature and the operation that requires it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Needed {
    /// The feature.
    pub feature: Feature,
    /// Completes the error "the broker is too old for ...".
    pub what: &'static str,
}
