//! Renders a queue's recent refusals and value rule warnings.

use qwerq_broker::quantity::{bytes, count};
use qwerq_proto::{op, wire};

use super::frame::ErrorPage;
use super::message::as_text_or_bytes;
use super::time::Time;
use super::visit::Visit;

/// Messages of one client that broke the same rule at the same field.
pub(super) struct RefusalView {
    /// An element id that stays stable as the count grows, so that an expanded row stays open.
    pub(super) id: String,
    pub(super) count: String,
    pub(super) first: Time,
    pub(super) last: Time,
    pub(super) payload: String,
    pub(super) payload_size: String,
    pub(super) told: wire::Refusal,
}

/// Returns a queue's refusals by first occurrence, newest first. In the broker's order, the rows
/// would move on every refresh.
pub(super) async fn of(visit: &mut Visit, queue: &str) -> Result<Vec<RefusalView>, ErrorPage> {
    let mut all = visit.ask(op::RefusalsGet, &wire::QueueName { name: queue.to_owned() }).await?;
    all.refusals.sort_by_key(|refusal| std::cmp::Reverse(refusal.first_ms));
    let view = |(at, told): (usize, wire::Refusal)| RefusalView {
        id: format!("refusal-{}-{at}", told.first_ms),
        count: count(told.count),
        first: Time::short(told.first_ms),
        last: Time::short(told.last_ms),
        payload: as_text_or_bytes(&told.payload).0,
        payload_size: bytes(told.payload_bytes),
        told,
    };
    // Counted from the oldest, so that a new refusal changes no id.
    Ok(all.refusals.into_iter().rev().enumerate().map(view).rev().collect())
}
