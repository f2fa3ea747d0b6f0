//! The Rust client of QWER-Q, a message queue that knows the types of its messages.
//!
//! Each queue has a protobuf contract, which `qwer-q gen` saves in `qwerq.lock`. The attributes
//! check your own types against it, so a service that drifts from its contract does not compile.
//!
//! ```no_run
//! use qwerq::{App, Failure};
//!
//! /// The fields of an order that this service reads.
//! # /*
//! #[qwerq::queue("orders.created", subset)]
//! # */
//! # #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
//! #[derive(Clone, Debug)]
//! struct Order {
//!     id: String,
//!     customer_id: String,
//! }
//!
//! /// `Ok` acknowledges the order, and an error retries or rejects it.
//! # /*
//! #[qwerq::consumer("orders.created", group = "billing", concurrency = 8)]
//! # */
//! # #[qwerq::consumer("orders.created", group = "billing", schema = "tests/contracts")]
//! async fn bill(order: Order) -> Result<(), Failure> {
//!     if order.customer_id.is_empty() {
//!         return Err(Failure::reject("the order has no customer"));
//!     }
//!     println!("billed {}", order.id);
//!     Ok(())
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     App::connect("localhost:9876").await?.worker(bill).run().await?;
//!     Ok(())
//! }
//! ```
//!
//! # Cargo features
//! | feature | adds |
//! |---|---|
//! | `tls` (default) | connections to `qwerqs://` addresses |
//! | `otel` | the module `otel`, with hooks for OpenTelemetry traces and metrics |
//! | `serde` | `Serialize` and `Deserialize` for [`MessageId`] |
//! | `chrono`, `jiff`, `time`, `uuid`, `serde_json` | the types of that crate as [fields](trait@Field) of a message |
//!
//! # Overview
//! - **Publishing.** A confirmed publish is durable to the level in [`Published::durability`].
//!   Concurrent publishes are batched without a linger timer. Publishers wait when too many
//!   messages are unconfirmed ([`ClientBuilder::publish_window`]). For high throughput, keep many
//!   in flight with [`Publisher::submit_many`] or [`Publisher::submit`].
//! - **Consuming.** A [`Delivery`] holds a lease that is renewed automatically, up to
//!   [`ClientBuilder::max_lease`]. If you drop it unsettled, the lease expires. Acks are batched
//!   and never fail; [`Delivery::ack_confirmed`] waits until the broker confirms that ack and all
//!   earlier ones. [`Client::fetch`] pulls messages without a subscription, optionally with
//!   detached leases that outlive the connection ([`Client::settle_leases`]). Readers without a
//!   group (on a stream, or with [`ConsumeOptions::tail`]) hold no leases, so settling has no
//!   effect.
//! - **Calls.** [`Client::call`] completes exactly once, with a reply, an error or a timeout. A
//!   responder ([`Client::serve`], [`Service::serve`]) receives each call once. Calls past their
//!   deadline never reach a handler.
//! - **Results.** A handler reports its [progress](Ctx::progress) and returns a result. Any process
//!   that knows the id can ask for the [status](Queue::status), or [wait](ResultQueue::wait) for
//!   the result.
//! - **Contracts.** Structs are checked against `qwerq.lock` at compile time ([`macro@queue`],
//!   [`macro@message`]). Their fields may have the application's own types ([`trait@Field`]). The
//!   program can check its contracts against the broker's at startup ([`contracts!`],
//!   [`Contracts::check`]).
//! - **Services.** [`App`] runs `#[qwerq::consumer]` functions and serves `#[qwerq::service]`
//!   traits until shutdown. [`testing`] runs both without a broker.
//! - **Job routers.** A protobuf service can declare many job types. `qwer-q gen` or
//!   [`macro@jobs`] turns it into a trait, whose implementation [`App::jobs`] runs.
//! - **Administration.** Options, groups, stored messages ([`Client::peek`]), dead letters
//!   ([`Client::dead_letters`], [`Client::redrive`]) and contracts are managed through [`Client`].
//! - **Reconnecting.** The client reconnects with backoff and jitter, then resubscribes, so
//!   consumer loops keep running. It retries unsent requests and publishes with an idempotency key;
//!   others fail with [`Error::Disconnected`]. A message that a subscription has handed out keeps
//!   its lease across a broker restart or a change of leader.
//! - **Closing.** [`Client::close`] stops receiving, lets the program finish its work and waits for
//!   the broker's confirmation. Messages that the program received but did not settle use up an
//!   attempt. Prefetched messages do not.
//!
//! The client yields to its connection task between handlers. A handler that blocks the runtime's
//! last free thread still loses its lease when that expires, and the connection after two
//! heartbeats (20 s). The client logs this and other failures with `tracing`, or to stderr if the
//! program has no subscriber.
//!
//! Internally, callers encode publishes into batches (`pending::batch`). A background task writes
//! them (`session`), renews leases (`lease`) and reconnects (`connection`). Generated code builds
//! on [`Contract`], [`Queue`] and [`Service`].

mod admin;
mod app;
mod call;
mod client;
mod codec;
mod connection;
mod consume;
mod consume_options;
mod contract;
mod deadlock;
mod error;
mod error_chain;
mod field;
mod handler;
mod hooks;
mod id;
mod into_stream;
mod lease;
mod log;
mod macro_support;
mod message;
#[cfg(feature = "otel")]
pub mod otel;
mod own_types;
pub mod payload;
mod pending;
mod publish;
mod queue;
mod router;
mod rpc;
mod session;
mod settings;
mod shared;
mod startup_check;
mod stop;
mod sync;
pub mod testing;
mod transport;
pub mod worker;

pub use bytes::Bytes;
pub use prost;
pub use prost_types;
pub use qwerq_macros::{Field, contracts, enumeration, message, oneof, queue};
pub use qwerq_proto as proto;
pub use qwerq_proto::ErrorCode;
pub use qwerq_proto::mask::Reveal;

pub use admin::cluster::{ClusterMember, ClusterStatus};
pub use admin::controls::Target;
pub use admin::dead_letters::{
    DeadLetterFilter, DeadLetterKind, DeadLetterKinds, DeadLetterPage, DeadLetterSelection,
    RedriveTo, Redriven,
};
pub use admin::filters::{SearchStep, Searched};
pub use admin::group_change::{GroupChange, GroupEffect};
pub use admin::message_control::{
    FailedAttempt, MessageInfo, MessageList, MessageState, MessageStates,
};
pub use admin::stored::{StoredMessage, StoredPage};
pub use admin::tokens::{Token, TokenList, TokenRight};
pub use admin::{
    Audit, AuditRecord, AuditRecords, AuditValue, Explain, Explanation, GroupInfo, Harm, NewSchema,
    QueueInfo, QueueOptions, Schema, SchemaClient, SchemaFinding, SchemaVersion, SourceFile,
};
pub use app::{App, AppError};
pub use call::service::{Service, TypedCall, TypedResponder};
pub use call::serving::{Method, Serve};
pub use call::{Responder, ServeOptions};
pub use client::Client;
pub use consume::fetch::FetchOptions;
pub use consume::subscription::Subscription;
pub use consume_options::{ConsumeOptions, StartAt};
pub use contract::any::{AnyCallContract, AnyContract, AnyResultContract};
pub use contract::schema_type::{EnumType, MessageType, OneofType};
pub use contract::value_rules::{RuleCheck, ValueRules};
pub use contract::{CallContract, Contract, ContractInfo, ResultContract};
pub use error::{BrokenRule, ConnectError, DecodeError, Error, Refusal};
pub use field::{Field, FieldError};
pub use handler::ctx::{Ctx, FromCtx};
pub use handler::failure::{Failure, IntoFailure, Verdict};
pub use handler::state::State;
pub use hooks::{HandlerFuture, Hooks, Next, PublishEnd, Publishing};
pub use id::LeaseId;
pub use id::{MessageId, ParseIdError};
pub use lease::delivery::{Delivery, Peeked};
pub use lease::progress::Progress;
pub use lease::settlement::Settlement;
pub use message::{Durability, Headers, Message, PublishOptions, Published};
pub use publish::all::{BatchError, Outgoing};
pub use publish::outbox::{CheckedInsert, OutboxInsert, QueueOutbox};
pub use publish::parts::{AfterParts, PartCounts, PartsError, PublishedParts};
pub use publish::publisher::{BatchReceipt, Publisher, Receipt};
pub use queue::control::{PauseOptions, QueueCounts};
pub use queue::dead_letter::{DeadLetter, DeadLetterInfo, DeadLetters};
pub use queue::result::ResultQueue;
pub use queue::schedules::{MissedRuns, Schedule, ScheduleOptions};
pub use queue::tracking::{Ending, MessageStatus, Stage};
pub use queue::without_records::WithoutRecords;
pub use queue::{Queue, ReceiveError, Typed, TypedSubscription, Undecodable};
pub use qwerq_macros::{consumer, jobs, service};
pub use router::error::RouterError;
pub use router::jobs::{Job, Jobs};
pub use router::options::JobOptions;
pub use router::{Router, RouterCounts};
pub use rpc::status::Status;
pub use rpc::{CallInfo, Replied};
pub use settings::{ClientBuilder, Reconnect};
pub use shared::call::Call;
pub use shared::state::ConnectionState;
pub use startup_check::{
    BrokerContract, ContractDifference, ContractPolicy, Contracts, ContractsError,
};
pub use transport::dial::{Dial, Stream};
pub use worker::body::Raw;
pub use worker::limit::SharedLimit;

/// The types of [`Hooks::before_call`], [`Hooks::before_serve`] and [`Hooks::around_serve`].
// At the crate root, they would collide with an application's own names under `use qwerq::*`.
pub mod call_hooks {
    pub use crate::hooks::{CallEnd, CheckFuture, ReplyFuture};
}

/// Errors of service handlers with an application's own code, such as `not-found`.
pub mod call_errors {
    pub use crate::rpc::error::{AppCode, CallError, IntoCallError};
}

/// Calls and serves a method of a service on a queue that is named at run time, such as one
/// replica's. For the handle of a single rpc, see [`Service::named`].
pub mod named_calls {
    pub use crate::call::named::{NamedClient, NamedServer, RenamedServer};
}

/// Support code for macro expansions. Not part of the public API.
#[doc(hidden)]
pub mod __private {
    pub use crate::call::named::MethodQueues;
    pub use crate::contract::outline::{Comparison, Outline, UnknownFields, compare};
    pub use crate::contract::schema_type::is_same;
    pub use crate::contract::subset::{OmittedField, omitted_below, require_whole, whole_reply};
    pub use crate::field::unknown::unknown_value;
    pub use crate::field::{ImpliedField, containers, features};
    pub use crate::handler::outcome::Outcome;
    pub use crate::macro_support::enum_numbers::{debug_variants, variant_or_default};
    pub use crate::macro_support::{
        Bound, ByCauses, ByDebug, ByIntoFailure, ByText, Caught, NotBound, NotDebug, Processed,
        Returned, call_errors, joined, length, text,
    };
    pub use crate::own_types::encoded::Encoded;
    pub use crate::own_types::selection::{Converts, ConvertsWithin, FieldTypes, Select, any};
    pub use crate::own_types::text::{from_text, to_text, verify_text};
    pub use crate::own_types::{
        adapted, decode_nested_via, decode_via, encode_via, in_field, probe, skipped,
    };
    pub use crate::router::builder::JobsBuilder;
    pub use crate::rpc::error::CallError;
    pub use crate::worker::attempt::Attempting;
}
