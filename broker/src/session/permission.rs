//! The permission check for every request, whether it arrives over the binary protocol or HTTP.
//!
//! The shard accepts a request only with a [`Requester`], and only this check creates one. The
//! check is independent of request types: `request.rs` builds the [`Claim`] of each.
//! docs/operations/security.md has a table of the permissions, which a test compares with the
//! broker.

use qwerq_core::SessionId;
use qwerq_proto::wire;

use crate::token::Right;

use super::Caller;

/// Identifies a request that has passed the permission check, and where to send its reply.
#[derive(Debug, Clone, Copy)]
pub struct Requester {
    /// The connection.
    pub session: SessionId,
    /// The request id of a correlated request.
    pub request_id: Option<u32>,
    _permitted: Permitted,
}

/// Proof that the check has passed. Other modules cannot make one.
#[derive(Debug, Clone, Copy)]
struct Permitted;

/// What a request needs besides a valid token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// No permission. The request concerns the connection itself, or its own leases and calls.
    Nothing,
    /// No permission, but the reply covers only queues for which the token has this one.
    Seen(Right),
    /// No permission, but the reply covers only queues for which the token has any permission.
    Known,
    /// Any permission for the queue, except `monitor`.
    Any,
    /// `publish`, `call` or `look` for the queue. These allow asking for a message's outcome.
    Outcome,
    /// `manage` for the queue, or for any of its groups.
    AnyManager,
    /// As [`Need::AnyManager`], or else `contract` and `look` for the queue.
    Applier,
    /// This permission for the queue. `admin` is not tied to a queue.
    Right(Right),
}

/// The permissions that one request requires.
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    /// The requirement for `queue`.
    pub(super) need: Need,
    /// The queue that the request concerns, or empty.
    pub(super) queue: &'a str,
    /// The group that it consumes for or changes. A permission that is limited to this group is
    /// then enough.
    pub(super) group: Option<&'a str>,
    /// The groups that it changes together with `group`.
    pub(super) other_groups: &'a [wire::GroupUpdate],
    /// Another queue that it affects, and the permission required for that queue.
    pub(super) besides: Option<(Right, &'a str)>,
    /// The items that it publishes. A part among them needs `publish` for the queue of its waiting
    /// message too.
    pub(crate) items: &'a [wire::PublishItem],
    /// The subscription that it names, which is repeated in a refusal.
    pub(super) subscription: Option<u32>,
    /// Its name in the audit trail, if that is not the one of its opcode.
    pub(crate) action: Option<&'static str>,
}

impl Caller {
    /// Checks the caller's permissions for a request, and returns the proof.
    ///
    /// # Errors
    /// `forbidden` without the permission, or `unauthorized` if the token has expired or was
    /// revoked.
    pub fn permit(
        &self,
        (session, request_id): (SessionId, Option<u32>),
        claim: Claim<'_>,
    ) -> Result<Requester, wire::Error> {
        self.principal.check()?;
        self.demand(claim)
            .map_err(|error| wire::Error { subscription: claim.subscription, ..error })?;
        Ok(Requester { session, request_id, _permitted: Permitted })
    }

    /// Checks that the caller has every permission in the claim.
    fn demand(
        &self,
        Claim { need, queue, group, other_groups, besides, items, .. }: Claim<'_>,
    ) -> Result<(), wire::Error> {
        match need {
            Need::Right(Right::Consume) if group.is_some() => {
                self.principal.demand_group(queue, group)?
            }
            Need::Right(Right::Manage) if group.is_some() => {
                self.principal.demand_manager(queue, group)?;
                for other in other_groups {
                    self.principal.demand_manager(queue, Some(&other.group))?;
                }
            }
            Need::Applier
                if self.principal.may(Right::Contract, queue)
                    && self.principal.may(Right::Look, queue) => {}
            Need::AnyManager | Need::Applier => self.principal.demand_manager(queue, None)?,
            Need::Right(right) => self.principal.demand(right, queue)?,
            Need::Any => self.principal.demand_any(queue)?,
            Need::Outcome
                if self.principal.may(Right::Call, queue)
                    || self.principal.may(Right::Look, queue) => {}
            Need::Outcome => self.principal.demand(Right::Publish, queue)?,
            Need::Known if !queue.is_empty() => self.principal.demand_any(queue)?,
            Need::Nothing | Need::Seen(_) | Need::Known => {}
        }
        for part in
            items.iter().filter_map(|item| item.part.as_ref()).filter(|part| !part.queue.is_empty())
        {
            self.principal.demand(Right::Publish, &part.queue)?;
        }
        match besides {
            Some((right, queue)) => self.principal.demand(right, queue),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
impl Requester {
    /// Creates a requester without a permission check.
    pub(crate) const fn in_tests(session: SessionId, request_id: Option<u32>) -> Requester {
        Requester { session, request_id, _permitted: Permitted }
    }
}
