//! Traits that describe a queue's contract: its name, message type and schema fingerprint.
//!
//! `qwer-q gen` and `#[qwerq::queue]` implement them. `queue` and `service` build typed handles on
//! them.

pub(crate) mod any;
pub(crate) mod oneofs;
pub(crate) mod schema_type;
pub(crate) mod startup_check;
pub(crate) mod subset;
pub(crate) mod value_rules;

use crate::contract::any::AnyContract;
use crate::contract::oneofs::Oneofs;
use crate::contract::subset::OmittedField;
use crate::contract::value_rules::RuleCheck;

/// Binds a queue name to its message type and schema version. Implemented by generated code and
/// `#[qwerq::queue]`.
///
/// Its message is a prost message. [`AnyContract`] also covers structs with their own field types.
pub trait Contract: 'static {
    /// The queue's name.
    const QUEUE: &'static str;
    /// The full protobuf name of the message type, such as `shop.v1.Order`.
    const MESSAGE_TYPE: &'static str;
    /// The SHA-256 of the contract's canonical form, as computed by the registry. The broker
    /// validates publishes against the version with this fingerprint, or against the active version
    /// if it is all zeros.
    const FINGERPRINT: [u8; 32];
    /// The version in the registry at the time of generation; 0 when generated from files.
    const VERSION: u32;
    /// The paths of the fields that a consumer reads, such as `lines.article`. A path includes its
    /// nested fields. The broker uses them to report which consumers a schema change affects.
    /// Defaults to `None`, meaning all fields.
    const READS: Option<&'static [&'static str]> = None;
    /// The Rust type of the message.
    type Message: prost::Message + Default + 'static;

    /// The message's fields, for detecting unknown oneof members.
    #[doc(hidden)]
    const ONEOFS: Oneofs = &[];

    /// Finds a `subset` in an outgoing message.
    #[doc(hidden)]
    const OMITTED_FROM_MESSAGE: OmittedField<Self::Message> = |_| None;

    /// The function that checks a message's value rules before it is sent. Code generated with
    /// `validate` uses [`ValueRules`](crate::ValueRules). Defaults to `None`.
    const VALUE_RULES: Option<RuleCheck<Self::Message>> = None;
}

/// The contract of a queue that can be called.
pub trait CallContract: Contract {
    /// The full protobuf name of the reply type.
    const REPLY_TYPE: &'static str;
    /// The Rust type of the reply.
    type Reply: prost::Message + Default + 'static;

    /// Finds a `subset` in an outgoing reply.
    #[doc(hidden)]
    const OMITTED_FROM_REPLY: OmittedField<Self::Reply> = |_| None;
}

/// The contract of a queue whose handlers return a result.
pub trait ResultContract: Contract {
    /// The full protobuf name of the result type.
    const RESULT_TYPE: &'static str;
    /// The Rust type of the result.
    type Result: prost::Message + Default + 'static;

    /// Finds a `subset` in an outgoing result.
    #[doc(hidden)]
    const OMITTED_FROM_RESULT: OmittedField<Self::Result> = |_| None;
}

/// A [`Contract`]'s constants as a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContractInfo {
    /// The queue's name.
    pub queue: &'static str,
    /// The full protobuf name of the message type.
    pub message_type: &'static str,
    /// The SHA-256 of the contract's canonical form, or all zeros if unknown.
    pub fingerprint: [u8; 32],
    /// The version in the registry at the time of generation.
    pub version: u32,
    /// The fields that a consumer reads, or `None` for all fields.
    pub reads: Option<&'static [&'static str]>,
}

impl ContractInfo {
    /// Describes a contract whose consumers read all fields.
    #[must_use]
    pub const fn new(
        queue: &'static str,
        message_type: &'static str,
        fingerprint: [u8; 32],
        version: u32,
    ) -> ContractInfo {
        ContractInfo { queue, message_type, fingerprint, version, reads: None }
    }

    /// Returns the constants of `C`.
    #[must_use]
    pub const fn of<C: AnyContract>() -> ContractInfo {
        C::CONTRACT
    }

    /// Sets the fields that a consumer reads. For macro expansions.
    #[doc(hidden)]
    #[must_use]
    pub const fn reading(self, reads: Option<&'static [&'static str]>) -> ContractInfo {
        ContractInfo { reads, ..self }
    }

    /// The fingerprint, unless it is all zero.
    pub(crate) fn known_fingerprint(&self) -> Option<[u8; 32]> {
        (self.fingerprint != [0; 32]).then_some(self.fingerprint)
    }
}
