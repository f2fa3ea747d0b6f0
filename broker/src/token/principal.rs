//! The identity of a caller, and the checks of its permissions.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::{ErrorCode, excerpt, wire};

use super::named::Named;
use super::right::Right;

/// The identity that a token proves.
#[derive(Debug, Clone)]
pub enum Principal {
    /// A client of a broker without tokens, where everybody may do everything. The flag is set when
    /// the broker gets its first token.
    Anonymous(Arc<AtomicBool>),
    /// The holder of the admin token, `--auth-token`.
    Admin,
    /// The holder of a named token.
    Token(Arc<Named>),
}

impl Principal {
    /// Checks that the token is still valid.
    ///
    /// # Errors
    /// `unauthorized`, with the reason.
    pub fn check(&self) -> Result<(), wire::Error> {
        match self {
            Principal::Anonymous(is_closed) if is_closed.load(Ordering::Relaxed) => {
                Err(ErrorCode::Unauthorized.with(
                    "the broker needs a token now; connect again \
                    with --auth-token or QWERQ_AUTH_TOKEN",
                ))
            }
            Principal::Anonymous(_) | Principal::Admin => Ok(()),
            Principal::Token(named) => named.check(),
        }
    }

    /// Whether both come from the same token. A token that was replaced counts as another one.
    pub(crate) fn is(&self, other: &Principal) -> bool {
        match (self, other) {
            (Principal::Anonymous(own), Principal::Anonymous(other)) => Arc::ptr_eq(own, other),
            (Principal::Admin, Principal::Admin) => true,
            (Principal::Token(own), Principal::Token(other)) => Arc::ptr_eq(own, other),
            _ => false,
        }
    }

    /// Returns whether it has `right` for a whole queue. A permission that is limited to groups
    /// does not count.
    #[must_use]
    pub fn may(&self, right: Right, queue: &str) -> bool {
        match self {
            Principal::Anonymous(_) | Principal::Admin => true,
            Principal::Token(named) => named.grants.allow(right, queue),
        }
    }

    /// Returns whether it may consume for this group of a queue, or with `None` for at least one of
    /// its groups.
    #[must_use]
    pub fn may_consume(&self, queue: &str, group: Option<&str>) -> bool {
        match self {
            Principal::Anonymous(_) | Principal::Admin => true,
            Principal::Token(named) => named.grants.allow_group(Right::Consume, queue, group),
        }
    }

    /// Returns whether one of its permissions is limited to groups.
    pub(crate) fn names_groups(&self) -> bool {
        matches!(self, Principal::Token(named) if named.names_groups)
    }

    /// Returns whether it has `right` for at least one queue.
    #[must_use]
    pub fn may_somewhere(&self, right: Right) -> bool {
        match self {
            Principal::Anonymous(_) | Principal::Admin => true,
            Principal::Token(named) => named.grants.allow_somewhere(right),
        }
    }

    /// Returns whether it has any permission other than `monitor` for a queue, and so may know the
    /// queue's contract.
    #[must_use]
    pub fn knows(&self, queue: &str) -> bool {
        match self {
            Principal::Anonymous(_) | Principal::Admin => true,
            Principal::Token(named) => named.grants.allow_any(queue),
        }
    }

    /// Whether it may do everything.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.may(Right::Admin, "")
    }

    /// Requires `right` for a whole queue. Front ends use `Broker::demand` or
    /// `LocalSession::demand`, which record a refusal in the audit trail.
    ///
    /// # Errors
    /// `forbidden`. The error names the token, the permission and the queue, but does not reveal
    /// whether the queue exists.
    pub(crate) fn demand(&self, right: Right, queue: &str) -> Result<(), wire::Error> {
        match right {
            _ if self.may(right, queue) => Ok(()),
            Right::Consume => Err(self.forbidden_group(queue, None)),
            // Counts are often fetched on the way to messages, for which `monitor` would not help.
            Right::Monitor => Err(self.forbidden(Right::Look.name(), queue)),
            _ => Err(self.forbidden(right.name(), queue)),
        }
    }

    /// Refuses a consumer of this group of a queue, unless [`Principal::may_consume`] allows it.
    ///
    /// # Errors
    /// `forbidden`.
    pub(crate) fn demand_group(&self, queue: &str, group: Option<&str>) -> Result<(), wire::Error> {
        if self.may_consume(queue, group) {
            Ok(())
        } else {
            Err(self.forbidden_group(queue, group))
        }
    }

    /// Refuses a change of this group of a queue, unless the token manages the group or the whole
    /// queue. With `None`, managing any of its groups is enough.
    ///
    /// # Errors
    /// `forbidden`.
    pub(crate) fn demand_manager(
        &self,
        queue: &str,
        group: Option<&str>,
    ) -> Result<(), wire::Error> {
        let Principal::Token(named) = self else { return Ok(()) };
        if named.grants.allow_group(Right::Manage, queue, group) {
            return Ok(());
        }

        let error = self.forbidden(Right::Manage.name(), queue);
        let own = named.grants.groups_of(Right::Manage, queue).join("`, `");
        let Some(group) = group.map(excerpt).filter(|_| !own.is_empty()) else { return Err(error) };
        let queue = excerpt(queue);
        let message = format!(
            "the token `{self}` may manage only the group `{}` of the queue `{queue}`, not \
             `{group}`; use a token with --manage {queue}:{group}",
            excerpt(&own)
        );
        Err(wire::Error { message, ..error }.detail("group", group))
    }

    /// Requires any permission for a queue.
    ///
    /// # Errors
    /// `forbidden`.
    pub(crate) fn demand_any(&self, queue: &str) -> Result<(), wire::Error> {
        if self.knows(queue) { Ok(()) } else { Err(self.forbidden("any", queue)) }
    }

    /// Builds the error for a consumer of `group`, or for a reader without one. It names the groups
    /// that the token allows.
    fn forbidden_group(&self, queue: &str, group: Option<&str>) -> wire::Error {
        let error = self.forbidden(Right::Consume.name(), queue);
        let own = match self {
            Principal::Token(named) => named.grants.groups_of(Right::Consume, queue),
            Principal::Anonymous(_) | Principal::Admin => Vec::new(),
        };
        if own.is_empty() {
            return error;
        }

        let queue = excerpt(queue);
        let own = own.join("`, `");
        let limit = format!(
            "the token `{self}` may consume the queue `{queue}` only for the group `{}`",
            excerpt(&own)
        );
        match group.map(excerpt) {
            Some(group) => {
                // A consumer that names no group is refused as `default`. On a stream, a permission
                // for that group would not help it.
                let reader = if &*group == DEFAULT_GROUP {
                    format!(" (to read a stream without a group: --consume {queue})")
                } else {
                    String::new()
                };
                let message = format!(
                    "{limit}, not for `{group}`; name a group of the token, or use a token with \
                     --consume {queue}:{group}{reader}"
                );
                wire::Error { message, ..error }.detail("group", group)
            }
            None => wire::Error {
                message: format!(
                    "{limit}; name a group of the token, or use a token with --consume {queue}"
                ),
                ..error
            },
        }
    }

    fn forbidden(&self, right: &str, queue: &str) -> wire::Error {
        let queue = excerpt(queue);
        let text = match (right, &*queue) {
            (_, "") => {
                format!(
                    "the token `{self}` may not do this: it does not have the permission \
                    `{right}`"
                )
            }
            ("any", _) if self.may(Right::Monitor, &queue) => format!(
                "the token `{self}` has only the permission `monitor` for the queue `{queue}`"
            ),
            ("any", _) => format!("the token `{self}` has no permission for the queue `{queue}`"),
            _ => format!(
                "the token `{self}` does not have the permission `{right}` for the queue `{queue}`"
            ),
        };
        let error = ErrorCode::Forbidden.with(text).detail("token", self).detail("right", right);
        if queue.is_empty() { error } else { error.detail("queue", queue) }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Principal::Anonymous(_) => "anybody",
            Principal::Admin => "admin",
            Principal::Token(named) => &named.name,
        })
    }
}
