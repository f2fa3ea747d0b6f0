//! Traits that describe a queue's contract: its name, message type and schema fingerprint.
//!
//! `qwer-q gen` and `#[qwerq::queue]` implement them. `queue` and `service` build typed handles on
//! them.

pub(crate) mod any;
pub(crate) mod declared;
pub(crate) mod outline;
pub(crate) mod schema_type;
pub(crate) mod subset;
pub(crate) mod value_rules;

use std::fmt;

use bytes::Bytes;

use crate::contract::any::AnyContract;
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

    /// The encoded descriptors that a broker needs if it does not know the fingerprint.
    #[doc(hidden)]
    const DESCRIPTORS: &'static [u8] = &[];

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
#[derive(Clone, Copy, Eq)]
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
    pub(crate) descriptors: &'static [u8],
}

/// Ignores the descriptors, which the fingerprint stands for.
impl PartialEq for ContractInfo {
    fn eq(&self, other: &ContractInfo) -> bool {
        let public =
            |it: &ContractInfo| (it.queue, it.message_type, it.fingerprint, it.version, it.reads);
        public(self) == public(other)
    }
}

impl fmt::Debug for ContractInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ContractInfo { queue, message_type, fingerprint, version, reads, descriptors: _ } =
            self;
        f.debug_struct("ContractInfo")
            .field("queue", queue)
            .field("message_type", message_type)
            .field("fingerprint", fingerprint)
            .field("version", version)
            .field("reads", reads)
            .finish()
    }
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
        ContractInfo { queue, message_type, fingerprint, version, reads: None, descriptors: &[] }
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

    /// Sets the encoded descriptors. For macro expansions.
    #[doc(hidden)]
    #[must_use]
    pub const fn described_by(self, descriptors: &'static [u8]) -> ContractInfo {
        ContractInfo { descriptors, ..self }
    }

    /// The `contract` of a request, which is empty if the fingerprint is unknown.
    pub(crate) fn fingerprint_to_wire(&self) -> Bytes {
        self.known_fingerprint().map_or_else(Bytes::new, |it| Bytes::copy_from_slice(&it))
    }

    /// The `descriptors` of a request.
    pub(crate) fn descriptors_to_wire(&self) -> Bytes {
        Bytes::from_static(self.descriptors)
    }

    /// The fingerprint, unless it is all zero.
    pub(crate) fn known_fingerprint(&self) -> Option<[u8; 32]> {
        (self.fingerprint != [0; 32]).then_some(self.fingerprint)
    }
}
