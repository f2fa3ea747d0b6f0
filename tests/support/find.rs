//! Helpers for FIND, MESSAGE_STATUS and results, and a contract with a result type.

use bytes::Bytes;
use prost::Message;
use qwerq_proto::{Opcode, wire};

use super::raw::Raw;

pub const CONTRACT: &str = "syntax = \"proto3\"; message Order { int64 order_id = 1; string \
    customer = 2; bytes padding = 3; } message Billed { string invoice = 1; }";

#[derive(Clone, PartialEq, Message)]
pub struct Order {
    #[prost(int64, tag = "1")]
    pub order_id: i64,
    #[prost(string, tag = "2")]
    pub customer: String,
    #[prost(bytes = "vec", tag = "3")]
    pub padding: Vec<u8>,
}

pub fn item(order: &Order) -> wire::PublishItem {
    wire::PublishItem { payload: order.encode_to_vec().into(), ..wire::PublishItem::default() }
}

pub fn order(order_id: i64) -> wire::PublishItem {
    item(&Order { order_id, ..Order::default() })
}

/// Encodes a `Billed` message.
pub fn billed(invoice: &str) -> Bytes {
    let mut bytes = Vec::new();
    prost::encoding::string::encode(1, &invoice.to_owned(), &mut bytes);
    bytes.into()
}

/// Builds a request that registers `Order` with the result type `Billed`, both compiled from
/// `text`.
pub fn registration(queue: &str, text: &str) -> wire::SchemaRegister {
    wire::SchemaRegister {
        message_type: "Order".to_owned(),
        result_type: "Billed".to_owned(),
        ..super::regions::registration(queue, text)
    }
}

#[track_caller]
pub fn register(raw: &mut Raw, queue: &str) -> wire::SchemaResponse {
    ask(raw, Opcode::SchemaRegister, &registration(queue, CONTRACT)).expect("it is registered")
}

/// Publishes an item that the queue must accept, and returns its id.
#[track_caller]
pub fn publish(raw: &mut Raw, queue: &str, item: wire::PublishItem) -> Bytes {
    let result = raw
        .publish(&wire::Publish {
            queue: queue.to_owned(),
            items: vec![item],
            ..wire::Publish::default()
        })
        .remove(0);
    assert_eq!(result.error, None);
    result.id
}

pub fn with_result(result: Bytes) -> wire::Settle {
    wire::Settle { result: Some(result), ..wire::Settle::default() }
}

/// Sends a request with a request id, and returns its reply or its error.
#[track_caller]
pub fn ask<M: Message + Default>(
    raw: &mut Raw,
    opcode: Opcode,
    request: &impl Message,
) -> Result<M, wire::Error> {
    raw.send(opcode, Some(1), request);
    let frame = raw.next().expect("the connection is open");
    assert_eq!(frame.request_id, Some(1));
    if frame.opcode == Opcode::Error as u8 {
        return Err(wire::Error::decode(frame.payload).expect("an ERROR"));
    }
    Ok(M::decode(frame.payload).expect("the reply"))
}

#[track_caller]
pub fn find(raw: &mut Raw, queue: &str, value: &str) -> wire::Found {
    ask(raw, Opcode::Find, &wire::Find { queue: queue.to_owned(), value: value.to_owned(), max: 0 })
        .expect("the queue is searched")
}

pub fn status_request(queue: &str, id: &Bytes) -> wire::MessageStatus {
    wire::MessageStatus {
        queue: queue.to_owned(),
        id: id.clone(),
        ..wire::MessageStatus::default()
    }
}

pub fn wait_request(queue: &str, id: &Bytes) -> wire::MessageStatus {
    wire::MessageStatus { waits: true, ..status_request(queue, id) }
}

#[track_caller]
pub fn status_with(
    raw: &mut Raw,
    request: wire::MessageStatus,
) -> Result<wire::MessageStatusResponse, wire::Error> {
    ask(raw, Opcode::MessageStatus, &request)
}

#[track_caller]
pub fn status(raw: &mut Raw, queue: &str, id: &Bytes) -> wire::MessageStatusResponse {
    status_with(raw, status_request(queue, id)).expect("it has a status")
}
