//! The traits of `contract`, extended to structs with their own field types.
//!
//! [`Contract::Message`] is a prost message, and generic code relies on that. So such structs
//! implement these traits instead, as does every implementor of the former.

use crate::contract::subset::OmittedField;
use crate::contract::value_rules::{PayloadCheck, payload_check};
use crate::contract::{CallContract, Contract, ContractInfo, ResultContract};
use crate::payload::Payload;

/// A queue's contract: any [`Contract`], or a `#[qwerq::queue]` struct with its own field types.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not bound to a queue",
    note = "put `#[qwerq::queue(\"name\")]` on its struct, or use a contract that `qwer-q gen` made"
)]
pub trait AnyContract: 'static {
    /// The queue's name, message type and schema version.
    const CONTRACT: ContractInfo;
    /// The Rust type of the message.
    type Body: Payload + 'static;

    /// Finds a `subset` in an outgoing message.
    #[doc(hidden)]
    const OMITTED_FROM_BODY: OmittedField<Self::Body>;

    /// Checks the value rules of an outgoing payload.
    #[doc(hidden)]
    const PAYLOAD_CHECK: Option<PayloadCheck> = None;
}

/// The contract of a queue that can be called: any [`CallContract`], or one with own field types.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not bound to a queue with a reply type",
    note = "add `reply = Type` to its `#[qwerq::queue]` attribute"
)]
pub trait AnyCallContract: AnyContract {
    /// The full protobuf name of the reply type.
    const REPLY_NAME: &'static str;
    /// The Rust type of the reply.
    type ReplyBody: Payload + 'static;

    /// Finds a `subset` in an outgoing reply.
    #[doc(hidden)]
    const OMITTED_FROM_REPLY_BODY: OmittedField<Self::ReplyBody>;
}

/// The contract of a queue with results: any [`ResultContract`], or one with own field types.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not bound to a queue with a result type",
    note = "add `result = Type` to its `#[qwerq::queue]` attribute"
)]
pub trait AnyResultContract: AnyContract {
    /// The full protobuf name of the result type.
    const RESULT_NAME: &'static str;
    /// The Rust type of the result.
    type ResultBody: Payload + 'static;

    /// Finds a `subset` in an outgoing result.
    #[doc(hidden)]
    const OMITTED_FROM_RESULT_BODY: OmittedField<Self::ResultBody>;
}

#[diagnostic::do_not_recommend]
impl<C: Contract> AnyContract for C {
    const CONTRACT: ContractInfo =
        ContractInfo::new(C::QUEUE, C::MESSAGE_TYPE, C::FINGERPRINT, C::VERSION)
            .reading(C::READS)
            .described_by(C::DESCRIPTORS);
    type Body = C::Message;
    const OMITTED_FROM_BODY: OmittedField<C::Message> = C::OMITTED_FROM_MESSAGE;
    const PAYLOAD_CHECK: Option<PayloadCheck> = payload_check::<C>();
}

#[diagnostic::do_not_recommend]
impl<C: CallContract> AnyCallContract for C {
    const REPLY_NAME: &'static str = C::REPLY_TYPE;
    type ReplyBody = C::Reply;
    const OMITTED_FROM_REPLY_BODY: OmittedField<C::Reply> = C::OMITTED_FROM_REPLY;
}

#[diagnostic::do_not_recommend]
impl<C: ResultContract> AnyResultContract for C {
    const RESULT_NAME: &'static str = C::RESULT_TYPE;
    type ResultBody = C::Result;
    const OMITTED_FROM_RESULT_BODY: OmittedField<C::Result> = C::OMITTED_FROM_RESULT;
}
