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
    pub const ALL: [Right; 8] = [
        Right::Publish,
        Right::Consume,
        Right::Call,
        Right::Serve,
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
        self == other || self == Right::Admin || (self, other) == (Right::Manage, Right::Look)
    }
}
