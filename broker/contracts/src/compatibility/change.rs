//! One change between two versions: its rule, location, old and new form, and the compatibility
//! level and direction that it breaks.

use qwerq_proto::option_value::{Direction, Level};

use super::rule::Rule;

/// The layer that a change breaks, the lowest first. A break at one layer implies a break at all
/// higher ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Layer {
    /// Binary payloads.
    Wire,
    /// Payloads as JSON.
    Json,
    /// Generated code.
    Source,
}

/// The lowest layer at which each direction breaks, or `None` if it does not break.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Breaks {
    /// New readers with old messages.
    pub backward: Option<Layer>,
    /// Old readers with new messages.
    pub forward: Option<Layer>,
}

impl Breaks {
    pub(super) const NOTHING: Breaks = Breaks { backward: None, forward: None };

    pub(super) fn both(layer: Layer) -> Breaks {
        Breaks { backward: Some(layer), forward: Some(layer) }
    }

    /// Whether a compatibility rule with this `level` and `direction` refuses the change.
    #[must_use]
    pub fn refused(&self, level: Level, direction: Direction) -> bool {
        let (backward, forward) = self.sides(level);
        match direction {
            Direction::Backward => backward,
            Direction::Forward => forward,
            Direction::Full => backward || forward,
        }
    }

    /// Returns whether each direction breaks at `level`, as `(backward, forward)`.
    #[must_use]
    pub fn sides(&self, level: Level) -> (bool, bool) {
        let highest = match level {
            Level::None => return (false, false),
            Level::Wire => Layer::Wire,
            Level::WireJson => Layer::Json,
            Level::Source => Layer::Source,
        };
        let breaks = |side: Option<Layer>| side.is_some_and(|layer| layer <= highest);
        (breaks(self.backward), breaks(self.forward))
    }

    /// Combines two results, keeping the lowest layer for each side.
    pub(super) fn with(self, other: Breaks) -> Breaks {
        let lowest = |a: Option<Layer>, b: Option<Layer>| a.into_iter().chain(b).min();
        Breaks {
            backward: lowest(self.backward, other.backward),
            forward: lowest(self.forward, other.forward),
        }
    }
}

/// A difference between two versions that can affect clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The rule that the change falls under.
    pub rule: Rule,
    /// The full name of the field, enum value or type. It is the name in the old version, unless
    /// the definition was added.
    pub path: String,
    /// The old declaration, or empty if there was none.
    pub before: String,
    /// The new declaration, or empty if there is none.
    pub after: String,
    /// Which readers it breaks.
    pub breaks: Breaks,
    /// The symbol in the old version. For an added definition, the enclosing type.
    pub(super) old_symbol: String,
    /// The symbol in the new version. For a removed definition, the enclosing type.
    pub(super) new_symbol: String,
}

impl Change {
    /// Whether the change concerns a whole message: it gained a required field, or its reservations
    /// or extension ranges changed.
    pub(super) fn is_about_message(&self) -> bool {
        match self.rule {
            Rule::ReservedNumberReleased
            | Rule::ReservedNameReleased
            | Rule::ExtensionRangeRemoved => true,
            Rule::RequiredAdded => self.before.is_empty(),
            _ => false,
        }
    }

    /// Whether readers of the old version no longer receive the value.
    pub(super) fn takes_value(&self) -> bool {
        matches!(
            self.rule,
            Rule::FieldNumberNotReserved
                | Rule::FieldNameNotReserved
                | Rule::FieldRemoved
                | Rule::FieldRenumbered
        )
    }
}
