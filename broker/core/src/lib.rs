//! The pure state machines of the broker: durable [`State`], volatile [`Dispatch`], and [`Calls`],
//! which needs neither.
//!
//! `State` changes only by [`State::apply`] of a durable [`Entry`]; the same entries give the same
//! state on every replica. `Dispatch` holds leases and credit for the leader and is rebuilt from
//! `State`. The crate never sees a socket, a file, a clock or a random number: time and secrets are
//! arguments. See [`entry`], then `state/mod.rs`, then `dispatch/`.

#![deny(clippy::iter_over_hash_type)]

mod admit;
mod audit;
pub mod calls;
mod codec;
mod column;
pub mod controls;
mod dedup;
mod delayed;
pub mod dispatch;
pub mod entry;
mod eviction;
mod extension;
mod find;
mod format;
mod group;
mod group_effect;
mod handled;
mod id_cache;
mod ids;
mod interval;
mod lane_census;
mod lane_counts;
mod memory;
mod messages;
pub mod options;
mod packed_rows;
mod partitioned_map;
mod presence;
mod properties;
mod queue;
mod rate;
pub mod record;
mod rejection;
mod removed_seqs;
mod retries;
mod roster;
mod row;
mod row_subject;
pub mod schedule;
mod schema;
mod seen_clients;
mod state;
pub mod stored;
mod stored_leases;
mod stuck_sets;
mod tie;
mod unpack;
mod wall_clock;

pub use admit::{
    Admission, Holder, KeyMemory, KnownPart, NewMessage, PartConflict, PartVerdict, Pending,
    SetRetries,
};
pub use audit::Audited;
pub use calls::{CallId, Caller, Calls};
pub use codec::DecodeError;
pub use delayed::{Delayed, DelayedKey, DelayedMessage};
pub use dispatch::{Delivery, Dispatch, LeaseId, Proposal};
pub use entry::{Applied, Body, Entry};
pub use eviction::OldestRecords;
pub use find::{Candidates, FindHashes, Probe};
pub use format::Format;
pub use group::{Attempt, Group, GroupFilter};
pub use group_effect::GroupEffect;
pub use id_cache::IdCache;
pub use ids::{
    GroupId, MessageId, MessageIds, Millis, NoMessageId, QueueId, Seq, SessionId, SubscriptionKey,
};
pub use interval::IntervalSet;
pub use lane_census::{LaneCensus, LaneCount};
pub use messages::{Facts, Messages};
pub use options::QueueOptions;
pub use properties::{Priority, Properties};
pub use queue::Queue;
pub use rate::Rate;
pub use rejection::{Obstacle, Rejection};
pub use retries::{RETRY_NUMBERS_MAX, RetryKey};
pub use roster::PartIdentity;
pub use row::RowChange;
pub use schema::{SchemaFile, SchemaRecord, Schemas};
pub use seen_clients::ClientKey;
pub use state::{Changes, Space, State};
pub use stored_leases::{Claim, StoredLease};
pub use stuck_sets::{MissingParts, StuckSets};
pub use tie::{NewTie, Part, PartTally, Set, Tie, Ties};
pub use unpack::Unpacker;
