//! Finds the mistakes in the definition that a change results in.
//!
//! A part is checked if it changes, or if something that it depends on does. So a part that an
//! earlier release has accepted does not block the change of another one.

mod contract;
mod groups;
pub(crate) mod links;
pub(crate) mod mistake;
mod schedules;

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq_contracts::registry::Registry;
use qwerq_core::options::SchemaMode;
use qwerq_core::wire_options::has_lane_options;
use qwerq_proto::ErrorCode;
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::wire::DefinitionPart;

pub use self::groups::{GROUP_FILTERS_BYTES_MAX, filter_error, no_contract_for_filter};
use crate::{Change, Link, Mistake};

/// What the validity of a definition depends on, besides the definition itself.
#[derive(Debug, Clone)]
pub struct Linked {
    /// The registered contracts, and the cache of compiled filters.
    pub registry: Arc<Registry>,
    /// The queue and those that `dead_letter_queue` connects it with, as they are after the request.
    pub queues: Arc<BTreeMap<String, Link>>,
    /// The filters of the groups of its `.dlq`, by group. They use the queue's contract.
    pub dead_letter_filters: BTreeMap<String, String>,
    /// The total size of the filters of all its groups after the request.
    pub filter_bytes: usize,
    /// The broker's schema mode, which applies unless the queue has its own.
    pub schema_mode: SchemaMode,
    /// Whether it has waiting or delayed messages.
    pub has_messages: bool,
    /// What the requester may learn about the stored messages of schedules.
    pub sight: Sight,
    /// With [`Sight::Nothing`], the descriptor files of the active version.
    pub active_files: Vec<bytes::Bytes>,
    /// The wall clock, in milliseconds since 1970.
    pub now_ms: u64,
}

/// What a requester may learn about the stored message of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sight {
    /// Why a contract refuses it, which may quote a value.
    Values,
    /// Only whether a contract refuses it.
    Verdicts,
    /// Nothing. A change is refused if it could harm any message.
    Nothing,
}

/// Returns the mistakes in the definition after `change`.
#[must_use]
pub fn validate(change: &Change, linked: &Linked) -> Vec<Mistake> {
    let mut mistakes = Vec::from_iter(check_dead_letter_options(change));
    contract::check(change, linked, &mut mistakes);
    links::check(change, linked, &mut mistakes);
    schedules::check(change, linked, &mut mistakes);
    groups::check(change, linked, &mut mistakes);
    mistakes
}

/// Refuses the options that have no effect on a `.dlq`.
fn check_dead_letter_options(Change { before, after, .. }: &Change) -> Option<Mistake> {
    let source = after.name.strip_suffix(DLQ_SUFFIX).filter(|_| after.options != before.options)?;
    let text = if has_lane_options(&after.options) {
        format!(
            "a dead letter queue ignores lanes; set the lane options on `{source}`, where they \
             apply to a redrive"
        )
    } else if after.options.keep_finished_ms != 0 {
        format!(
            "a dead letter queue keeps no records; set keep_finished on `{source}`, which then \
             records its dead letters"
        )
    } else {
        return None;
    };
    Some(Mistake::new(DefinitionPart::Queue, "", ErrorCode::InvalidArgument.with(text)))
}
