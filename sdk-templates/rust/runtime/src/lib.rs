//! The Rust client of the QWER-Q message queue.
//!
//! ```no_run
//! # async fn example() -> Result<(), qwerq::Error> {
//! use qwerq::{Client, ConsumeOptions, Message};
//!
//! let client = Client::connect("localhost:9876").await?;
//! client.publish("orders.created", Message::new("hello")).await?;
//!
//! let mut orders = client.consume("orders.created", ConsumeOptions::new().group("billing")).await?;
//! while let Some(delivery) = orders.next().await {
//!     let delivery = delivery?;
//!     println!("{}: {:?}", delivery.seq, delivery.payload);
//!     delivery.ack()?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! What it promises:
//! - **Publishing.** A result means durable, as [`Published::durability`] says. Publishes that wait
//!   together share a frame; nothing waits for a timer. At most a window of messages is
//!   unacknowledged ([`ClientBuilder::publish_window`]); beyond it publishers wait. For speed keep
//!   many in flight: [`Publisher::submit_many`], or [`Publisher::submit`] and its receipts.
//! - **Consuming.** A [`Delivery`] holds a lease that is renewed for as long as it lives, up to
//!   [`ClientBuilder::max_lease`]. Settle it, or drop it and the lease runs out. Acks ride in
//!   shared frames and never fail; [`Delivery::ack_confirmed`] waits for the broker's word on it
//!   and on the acks before it.
//! - **Calls.** [`Client::call`] ends by a reply, an error of the responder or of the broker, or
//!   its deadline, and never twice. A responder ([`Client::serve`], [`Service::serve`]) gets each
//!   call once; one whose deadline has passed does not reach a handler any more. Without a
//!   subscription: [`Client::fetch`] pulls, and a detached lease outlives its connection
//!   ([`Client::settle_leases`]). A reader without a group (of a stream, or
//!   [`ConsumeOptions::tail`]) gets deliveries without leases; settling one of these does nothing.
//! - **Results.** A handler reports its [progress](Ctx::progress) and returns a result. Any process
//!   that knows the id can ask for the [status](Queue::status), or [wait](ResultQueue::wait) for
//!   the result.
//! - **Contracts.** Structs are held to the contracts in `qwerq.lock` while they compile
//!   ([`macro@queue`], [`macro@message`]), and the program's contracts to the broker's when it
//!   starts ([`contracts!`], [`Contracts::check`]).
//! - **Services.** [`App`] runs functions under `#[qwerq::consumer]` as workers and answers the
//!   calls of traits under `#[qwerq::service]`, until it is told to stop; [`testing`] drives both
//!   without a broker.
//! - **Looking after a queue.** Options, groups, stored messages ([`Client::peek`]), dead letters
//!   ([`Client::dead_letters`], [`Client::redrive`]) and contracts are calls on [`Client`].
//! - **A lost connection** comes back by itself, with backoff and jitter, and so do subscriptions.
//!   What was never written is sent again, as are publishes with an idempotency key; others report
//!   [`Error::Disconnected`]. Leases end with their connection, and their messages are delivered
//!   again; a loop goes on.
//! - **Closing.** [`Client::close`] takes nothing more, lets the program finish what it has, and
//!   has all of it confirmed. Messages that were taken and not settled cost an attempt, however a
//!   loop ended; those that nobody took do not.
//!
//! The connection's task gets its turn between two handlers. But one handler that blocks the last
//! free thread of the runtime for longer than its lease loses that lease, and after two heartbeats
//! (20 s) the connection. The client logs this and other failures by `tracing`, and on stderr if
//! the program has no subscriber.
//!
//! A publish is encoded by its caller into a batch (`publish_batch`), the connection's task writes
//! what has collected (`session`) and comes back after a lost connection (`connection`). Deliveries
//! hold leases (`lease`) that are renewed for as long as they live. Generated code sits on
//! [`Contract`], [`Queue`] and [`Service`].

mod addresses;
mod admin;
mod app;
mod backoff;
mod backup;
mod builder;
mod call;
mod cancel;
mod client;
mod client_users;
mod cluster;
mod connection;
mod connection_state;
mod contract;
mod contracts;
mod controls;
mod credit;
mod dead_letter;
mod dead_letters;
mod delivery;
mod delivery_decoder;
mod dial;
mod error;
mod feature;
mod fields;
mod filters;
mod find;
mod flow_control;
mod group_change;
mod history;
mod hooks;
mod id;
mod identity;
mod lease;
mod log;
mod macro_support;
mod message;
mod message_control;
#[cfg(feature = "otel")]
pub mod otel;
mod outbox;
mod outbox_row;
mod outcome;
mod parts;
mod probe;
mod progress;
mod publish_all;
mod publish_batch;
mod publish_frame;
mod publish_window;
mod publisher;
mod queue;
mod reconnect;
mod request;
mod result;
mod retry_key;
mod schedules;
mod schema_type;
mod service;
mod serving;
mod session;
mod settlement;
mod shared;
mod shutdown;
mod signals;
mod socket;
mod status;
mod stored;
mod subscription;
mod subscription_buffer;
pub mod testing;
mod tls;
mod tokens;
mod tracking;
mod troubles;
mod turn;
mod unpoisoned;
mod value_rules;
mod wake_up;
mod watchdog;
mod wire_time;
pub mod worker;

pub use bytes::Bytes;
pub use prost;
pub use prost_types;
pub use qwerq_macros::{contracts, enumeration, message, oneof, queue};
pub use qwerq_proto as proto;
pub use qwerq_proto::ErrorCode;

pub use admin::{
    Audit, AuditRecord, AuditRecords, AuditValue, Explain, Explanation, GroupInfo, NewSchema,
    QueueInfo, QueueOptions, Schema, SchemaClient, SchemaFinding, SchemaVersion, SourceFile,
};
pub use app::{App, AppError};
pub use builder::{ClientBuilder, Reconnect};
pub use call::{Call, CallInfo, Replied, Responder, ServeOptions};
pub use client::{Client, FetchOptions};
pub use cluster::{ClusterMember, ClusterStatus};
pub use connection_state::ConnectionState;
pub use contract::{CallContract, Contract, ContractInfo, ResultContract};
pub use contracts::{
    BrokerContract, ContractDifference, ContractPolicy, Contracts, ContractsError,
};
pub use controls::Target;
pub use dead_letter::{DeadLetter, DeadLetterInfo, DeadLetters};
pub use dead_letters::{
    DeadLetterFilter, DeadLetterKind, DeadLetterKinds, DeadLetterPage, DeadLetterSelection,
    RedriveTo, Redriven,
};
pub use delivery::{Delivery, LeaseId, Peeked, Settlement};
pub use dial::{Dial, Stream};
pub use error::{BrokenRule, ConnectError, DecodeError, Error, Refusal};
pub use filters::{SearchStep, Searched};
pub use group_change::{GroupChange, GroupEffect};
pub use hooks::{HandlerFuture, Hooks, Next, PublishEnd, Publishing};
pub use id::{MessageId, ParseIdError};
pub use message::{Durability, Headers, Message, PublishOptions, Published};
pub use message_control::{FailedAttempt, MessageInfo, MessageList, MessageState, MessageStates};
pub use outbox::{OutboxInsert, QueueOutbox};
pub use parts::{AfterParts, PartCounts, PartsError, PublishedParts};
pub use progress::Progress;
pub use publish_all::{BatchError, Outgoing};
pub use publisher::{BatchReceipt, Publisher, Receipt};
pub use queue::{Queue, ReceiveError, Typed, TypedSubscription, Undecodable};
pub use qwerq_macros::{consumer, service};
pub use result::ResultQueue;
pub use schema_type::{EnumType, MessageType, OneofType};
pub use service::{Service, TypedCall, TypedResponder};
pub use serving::{Method, Serve};
pub use status::Status;
pub use stored::{StoredMessage, StoredPage};
pub use subscription::{ConsumeOptions, StartAt, Subscription};
pub use tokens::{Token, TokenList, TokenRight};
pub use tracking::{Ending, MessageStatus, Stage};
pub use value_rules::{RuleCheck, ValueRules};
pub use worker::body::Raw;
pub use worker::ctx::{Ctx, FromCtx};
pub use worker::failure::{Failure, IntoFailure, Verdict};
pub use worker::state::State;

/// What the expansions of macros call; no part of the interface.
#[doc(hidden)]
pub mod __private {
    pub use crate::macro_support::{
        Bound, ByCauses, ByDebug, BySaying, ByText, NotBound, NotDebug, Processed, Returned,
        joined, length, text,
    };
    pub use crate::schema_type::is_same;
    pub use crate::worker::attempt::{Attempting, Outcome};
}
