//! The permissions that a token can have.

/// A permission, usually for queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Right {
    /// Publish messages.
    Publish,
    /// Consume messages and settle them.
    Consume,
    /// Call whoever serves a queue.
    Call,
    /// Serve a queue's calls.
    Serve,
    /// See metrics, counts and options, but nothing that a message or a handler's error contains.
    /// It allows only the requests and views that name it.
    Monitor,
    /// See declarations, contracts, clients and counts, as `gen` and `apply --check` need. It shows
    /// nothing that a message or a handler's error contains.
    Check,
    /// See statistics, stored messages, and why they are not delivered.
    Look,
    /// Register contracts, and choose the active version.
    Contract,
    /// Create, change, purge and delete queues, groups and dead letters.
    Manage,
    /// Everything, tokens and the cluster included.
    Admin,
}

impl Right {
    /// All permissions.
    pub const ALL: [Right; 10] = [
        Right::Publish,
        Right::Consume,
        Right::Call,
        Right::Serve,
        Right::Monitor,
        Right::Check,
        Right::Look,
        Right::Contract,
        Right::Manage,
        Right::Admin,
    ];

    /// Returns its name in requests, flags and settings.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Right::Publish => "publish",
            Right::Consume => "consume",
            Right::Call => "call",
            Right::Serve => "serve",
            Right::Monitor => "monitor",
            Right::Check => "check",
            Right::Look => "look",
            Right::Contract => "contract",
            Right::Manage => "manage",
            Right::Admin => "admin",
        }
    }

    /// Looks up a permission by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Right> {
        Right::ALL.into_iter().find(|right| right.name() == name)
    }

    /// Returns whether this permission implies the other one.
    pub(super) fn includes(self, other: Right) -> bool {
        match self {
            Right::Admin => true,
            Right::Manage => other == Right::Manage || other.only_views(),
            Right::Look => other.only_views(),
            Right::Check => matches!(other, Right::Check | Right::Monitor),
            _ => self == other,
        }
    }

    /// Returns whether this is `look`, `check` or `monitor`.
    pub(super) fn only_views(self) -> bool {
        matches!(self, Right::Look | Right::Check | Right::Monitor)
    }
}
