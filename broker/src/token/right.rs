//! The permissions that a token can have.

/// What somebody may do, mostly to queues.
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
    /// See figures, stored messages and why they do not move.
    Look,
    /// Register contracts, and say which version is active.
    Contract,
    /// Make, change, empty and delete queues, groups and dead letters.
    Manage,
    /// Everything, tokens and the cluster included.
    Admin,
}

impl Right {
    /// Every right.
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

    /// As it is written in requests, flags and settings.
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

    /// The right of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Right> {
        Right::ALL.into_iter().find(|right| right.name() == name)
    }

    /// Whether this right implies the other one.
    pub(super) fn includes(self, other: Right) -> bool {
        self == other || self == Right::Admin || (self, other) == (Right::Manage, Right::Look)
    }
}
