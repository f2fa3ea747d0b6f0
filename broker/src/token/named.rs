//! The in-memory form of a named token, which connections share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use qwerq_proto::{ErrorCode, wire};

use super::grant::Grants;

/// A secret of a token with a name. A token that was rotated has two for a while.
#[derive(Debug)]
pub struct Named {
    /// The token's name.
    pub name: Arc<str>,
    pub(super) grants: Grants,
    /// One of its permissions is limited to groups. This is cached, because every settlement checks
    /// it.
    pub(super) names_groups: bool,
    /// When it expires, in milliseconds since 1970, or `u64::MAX` for never. A rotation sets it for
    /// the former secret.
    pub(super) expires_at_ms: AtomicU64,
    /// It was revoked, or replaced by another one.
    pub(super) is_revoked: AtomicBool,
}

impl Named {
    /// Checks that the secret is still valid.
    ///
    /// # Errors
    /// `unauthorized`, with the reason.
    pub(super) fn check(&self) -> Result<(), wire::Error> {
        let why = if self.is_revoked.load(Ordering::Relaxed) {
            "was revoked, or its secret was rotated"
        } else if self.expires_at_ms.load(Ordering::Relaxed) <= unix_ms() {
            "has expired"
        } else {
            return Ok(());
        };
        Err(ErrorCode::Unauthorized
            .with(format!("the token `{}` {why}; ask an admin for a new one", self.name))
            .detail("token", &self.name))
    }

    /// Returns whether its connections may stay open if the token now has this name and these
    /// permissions. The expiry does not matter here, because each request checks it.
    pub(super) fn is_same(&self, name: &str, grants: &Grants) -> bool {
        (&*self.name, &self.grants) == (name, grants)
    }
}

/// The wall clock, in milliseconds since the Unix epoch.
pub(super) fn unix_ms() -> u64 {
    // A clock before 1970 is a clock that is not set.
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
