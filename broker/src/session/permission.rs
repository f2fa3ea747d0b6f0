//! The permission check for every request, whether it arrives over the binary protocol or HTTP.
//!
//! The shard takes a request only with a [`Requester`], and only this check makes one. It does not
//! know the requests: `request.rs` makes the [`Claim`] of each. docs/operations/security.md has a
//! table of the permissions, which a test compares with the broker.

use qwerq_core::SessionId;
use qwerq_proto::wire;

use crate::token::Right;

use super::Caller;

/// A request that its caller may make: who asked, and how to answer.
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
    /// Nothing: it is about the connection itself, or about leases and calls that it was given.
    Nothing,
    /// Nothing, but the answer tells only of queues for which the token has this right.
    Seen(Right),
    /// Nothing, but the answer tells only of queues for which the token has any right.
    Known,
    /// Any right for the queue.
    Any,
    /// `publish`, `call` or `look` for the queue: the rights of those who may ask what has become
    /// of a message.
    Outcome,
    /// `manage` for the queue, or for any of its groups.
    AnyManager,
    /// This right for the queue; `admin` is for no queue.
    Right(Right),
}

/// What one request asks of a token.
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    /// What it needs for `queue`.
    pub(super) need: Need,
    /// The queue that it is about; empty: none.
    pub(super) queue: &'a str,
    /// The group that it consumes for or changes. Then a right that is limited to this group is
    /// enough.
    pub(super) group: Option<&'a str>,
    /// The groups that it changes together with `group`.
    pub(super) other_groups: &'a [wire::GroupUpdate],
    /// Another queue that it touches, and the right that this needs.
    pub(super) besides: Option<(Right, &'a str)>,
    /// The items that it publishes. A part among them needs `publish` for the queue of its waiting
    /// message too.
    pub(crate) items: &'a [wire::PublishItem],
    /// The subscription that it names, which its refusal names too.
    pub(super) subscription: Option<u32>,
    /// Its name in the audit trail, if that is not the one of its opcode.
    pub(crate) action: Option<&'static str>,
}

impl Caller {
    /// Permits a request, or not.
    ///
    /// # Errors
    /// `forbidden` without the right, `unauthorized` when the token has ended.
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
            Need::AnyManager => self.principal.demand_manager(queue, None)?,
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
    /// One that a test needs no permission for.
    pub(crate) const fn in_tests(session: SessionId, request_id: Option<u32>) -> Requester {
        Requester { session, request_id, _permitted: Permitted }
    }
}
