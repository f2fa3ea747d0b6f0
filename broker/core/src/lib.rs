//! The pure state machines of the broker: durable [`State`], volatile [`Dispatch`], and [`Calls`],
//! which needs neither.
//!
//! `State` changes only by [`State::apply`] of a durable [`Entry`]; the same entries give the same
//! state on every replica. `Dispatch` holds leases and credit for the leader and is rebuilt from
//! `State`. The crate never sees a socket, a file, a clock or a random number: time and secrets are
//! arguments. See [`entry`], then `state/mod.rs`, then `dispatch/`.

#![deny(clippy::iter_over_hash_type)]

mod admit;
pub mod calls;
mod collections;
pub mod controls;
mod dedup;
mod delayed;
pub mod dispatch;
mod encoding;
pub mod entry;
mod fan_in;
mod group;
mod history;
mod ids;
mod messages;
mod queue;
pub mod schedule;
mod state;

pub use admit::rejection::{Obstacle, Rejection};
pub use admit::{
    Admission, Holder, KeyMemory, KnownPart, Limit, NewMessage, PartConflict, PartVerdict, Pending,
    SetRetries,
};
pub use calls::{CallId, Caller, Calls};
pub use collections::interval::IntervalSet;
pub use dedup::retries::{RETRY_NUMBERS_MAX, RetryKey};
pub use delayed::{Delayed, DelayedKey, DelayedMessage};
pub use dispatch::{Delivery, Dispatch, LeaseId, Proposal};
pub use encoding::codec::DecodeError;
pub use encoding::format::Format;
pub use encoding::row::RowChange;
pub use encoding::stored;
pub use entry::{Applied, Body, Entry};
pub use fan_in::relation::{NewRelation, Part, PartTally, Relation, Relations, Set};
pub use fan_in::roster::PartIdentity;
pub use fan_in::stuck_sets::{MissingParts, StuckSets};
pub use group::effect::GroupEffect;
pub use group::stored_leases::{Claim, StoredLease};
pub use group::{Attempt, Group, GroupFilter};
pub use history::audit::Audited;
pub use history::eviction::OldestRecords;
pub use history::record;
pub use history::seen_clients::ClientKey;
pub use history::settled::OldestEvents;
pub use ids::{
    GroupId, MessageId, MessageIds, Millis, NoMessageId, QueueId, Seq, SessionId, SubscriptionKey,
};
pub use messages::find::{Candidates, FindHashes, Probe};
pub use messages::id_cache::IdCache;
pub use messages::properties::{Priority, Properties};
pub use messages::unique_keys::{UniqueKey, UniqueKeys, Uniqueness};
pub use messages::{MessageMeta, Messages};
pub use queue::Queue;
pub use queue::declaration::Declaration;
pub use queue::handler::{Handler, Letters};
pub use queue::lane_census::{LaneCensus, LaneCount};
pub use queue::options;
pub use queue::options::QueueOptions;
pub use queue::rate::Rate;
pub use queue::schema::{SchemaFile, SchemaRecord, Schemas};
pub use queue::wire_options;
pub use state::{Changes, Space, State};
