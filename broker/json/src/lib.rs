//! The JSON objects that REST returns and `--json` prints, each converted from a protocol message.
//! Their doc comments are the descriptions in the OpenAPI document.
//!
//! Names match the wire protocol, times are in RFC 3339, and durations are in milliseconds.
//! Released fields keep their names, types and meaning. A field that this broker always sets,
//! although the protocol allows its absence, is an `Option` here, but not nullable in the schema.
//! This crate sends no requests.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod audit;
mod body;
mod calls;
mod cluster;
mod compatibility;
mod contract;
mod dead_letter;
mod findings;
mod group;
mod harm;
mod history;
mod message;
mod message_state;
mod parts;
mod problem;
mod queue;
mod queue_options;
mod refusal;
mod retrying;
mod schedule;
pub mod start_at;
mod status;
mod timeline;
mod token;
mod tracked;

pub use audit::{AuditChange, AuditRecord};
pub use body::Body;
pub use calls::CallStats;
pub use cluster::{Cluster, ClusterMember, role_of};
pub use compatibility::{Finding, FindingClient, SchemaChange, Verdict, level};
pub use contract::{
    Schema, SchemaClient, SchemaDiff, SchemaVersion, Source, StoredCount, TextChange,
};
pub use dead_letter::{Letter, LetterKind, Purged, Redriven, Searched};
pub use findings::Findings;
pub use group::{Group, GroupEffect, Lane, Pause};
pub use harm::{Harm, HarmedMessages};
pub use history::{History, HistoryMark, HistoryStep};
pub use message::{
    CallAnswer, Cancelled, DelayedMessage, Message, Payload, Published, durability_word, headers,
    id_text,
};
pub use message_state::{FailedAttempt, MessageState};
pub use parts::{Part, Parts, Released};
pub use problem::{NestedError, ProblemBody, RuleViolation};
pub use queue::Queue;
pub use queue_options::{QueueOptions, option_schema};
pub use refusal::Refusal;
pub use retrying::{Retried, RetryingKind, RetryingKinds};
pub use schedule::{MissedTimes, Schedule, ScheduleMessage, ScheduleRun};
pub use status::{Explanation, Remedy, Status, Trouble};
pub use timeline::{Event, cause_of};
pub use token::{Secret, Token, TokenRight};
pub use tracked::{MessageStatus, Progress, Records, TrackedMessage};

/// Maps an empty string to `None`. The protocol uses an empty string where JSON uses null.
#[inline]
#[must_use]
pub fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}
