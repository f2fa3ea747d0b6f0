//! A type for each request that has a reply, generated from the table in `opcode/table.rs`. A
//! caller names the type, as in `session.ask(op::QueueInfo, &request)`, and the compiler checks the
//! request and the reply.
//!
//! This module does not know what a request does, or which permission it needs.

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::{Opcode, wire};

/// A request and its reply.
///
/// The encoding and decoding are functions of the trait, so that they are compiled once, in this
/// crate.
pub trait Operation: Copy + Send + Sync + 'static {
    /// The opcode of the request.
    const OPCODE: Opcode;
    /// The opcode of the reply, unless that is ERROR.
    const REPLY: Opcode;
    /// The message of the request.
    type Request: Message;
    /// The message of the reply.
    type Reply: Message + Default;

    /// Encodes the request as a frame payload.
    fn encode(request: &Self::Request) -> Vec<u8>;

    /// Reads the payload of the reply's frame.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding of the expected type.
    fn decode(reply: Bytes) -> Result<Self::Reply, DecodeError>;

    /// Whether a client may resend the request after a disconnect, when the broker may already have
    /// received it.
    fn may_repeat(_: &Self::Request) -> bool {
        false
    }

    /// Whether the request must carry a request id, because its reply may be slow and would
    /// otherwise block later replies.
    fn needs_id(_: &Self::Request) -> bool {
        false
    }
}

macro_rules! operation {
    (
        $name:ident, $text:literal -> $reply:ident
        { $(repeat: $repeat:ident,)? $(id: $id:ident,)? needs: $($of_broker:tt)* }
    ) => {
        #[doc = concat!("The request ", $text, ".")]
        #[derive(Debug, Clone, Copy)]
        pub struct $name;

        impl Operation for $name {
            const OPCODE: Opcode = Opcode::$name;
            const REPLY: Opcode = Opcode::$reply;
            type Request = message::$name;
            type Reply = message::$reply;

            fn encode(request: &Self::Request) -> Vec<u8> {
                request.encode_to_vec()
            }

            fn decode(reply: Bytes) -> Result<Self::Reply, DecodeError> {
                Message::decode(reply)
            }

            $(#[inline] fn may_repeat(request: &Self::Request) -> bool { $repeat(request) })?
            $(#[inline] fn needs_id(request: &Self::Request) -> bool { $id(request) })?
        }
    };
    ($name:ident, $text:literal $($without_reply:tt)?) => {};
}

macro_rules! operations {
    ($($section:ident {
        $($name:ident = $value:literal, $text:literal, $sender:ident, $message:ident $(-> $reply:ident)? $({ $($facts:tt)* })?;)*
    })*) => {
        /// The message that each opcode carries.
        #[allow(dead_code, reason = "some opcodes belong to no operation")]
        mod message {
            $($(pub(super) type $name = crate::wire::$message;)*)*
        }

        $($(operation!($name, $text $(-> $reply)? $({ $($facts)* })?);)*)*
    };
}

crate::opcode_table!(operations);

fn always<M>(_: &M) -> bool {
    true
}

fn if_waiting(fetch: &wire::Fetch) -> bool {
    fetch.wait_ms > 0
}

/// A second request would be refused because the group exists.
fn unless_creating(control: &wire::Control) -> bool {
    control.create_at.is_none() && control.others.iter().all(|other| other.create_at.is_none())
}

/// A second request would answer `false` for a message that the first one has removed.
fn unless_naming_a_message(cancel: &wire::CancelDelayed) -> bool {
    cancel.delay_key.is_empty() && cancel.id.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_id_and_may_repeat_depend_on_request_fields() {
        assert!(!Fetch::needs_id(&wire::Fetch::default()));
        assert!(Fetch::needs_id(&wire::Fetch { wait_ms: 1, ..wire::Fetch::default() }));

        let create_at = Some(wire::StartAt::default());
        let others = vec![wire::GroupUpdate { create_at, ..wire::GroupUpdate::default() }];
        assert!(Control::may_repeat(&wire::Control::default()));
        assert!(!Control::may_repeat(&wire::Control { create_at, ..wire::Control::default() }));
        assert!(!Control::may_repeat(&wire::Control { others, ..wire::Control::default() }));

        assert!(!CancelDelayed::may_repeat(&wire::CancelDelayed {
            delay_key: "k".to_owned(),
            ..wire::CancelDelayed::default()
        }));
    }
}
