//! The protocol cases: each client opcode, with each text and list field of its message in
//! wire.proto.

use std::path::Path;
use std::sync::LazyLock;

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use qwerq_proto::{Opcode, encode_payload_frame, wire};

use super::{Case, Texts};
use crate::rights::{ADMIN, answer, connected};
use crate::support::broker::Broker;
use crate::support::raw::Raw;

/// The value that a case puts into its field.
#[derive(Clone, Copy)]
enum Odd<'a> {
    Text(&'a str),
    /// A list with this many empty entries.
    List(usize),
}

fn descriptor_set(file: &Path) -> Vec<u8> {
    qwerq_codegen::compile::compile(file, &[]).expect("it compiles").descriptor_set
}

/// A registration that succeeds.
pub(super) fn contract(queue: &str) -> wire::SchemaRegister {
    static SET: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("order.proto");
        std::fs::write(&file, crate::rights::CONTRACT).expect("it is writable");
        descriptor_set(&file)
    });
    let queue = queue.to_owned();
    let message_type = "Order".to_owned();
    wire::SchemaRegister {
        queue,
        descriptor_set: SET.clone().into(),
        message_type,
        ..wire::SchemaRegister::default()
    }
}

pub(super) fn hello(secret: &str) -> wire::Hello {
    wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        token: secret.to_owned(),
        ..wire::Hello::default()
    }
}

/// Creates the state that most requests need, and that the previous one may have deleted: the queue
/// `orders` with a contract, a group and a message.
pub(super) fn set_scene(broker: &Broker) {
    let mut raw = connected(broker, ADMIN);
    let queue = "orders".to_owned();
    let group = "billing".to_owned();
    raw.send(Opcode::SchemaRegister, Some(1), &contract(&queue));
    raw.send(
        Opcode::GroupCreate,
        Some(2),
        &wire::GroupRequest { queue: queue.clone(), group, start_at: None },
    );
    raw.send(
        Opcode::Publish,
        Some(3),
        &wire::Publish {
            queue,
            items: vec![wire::PublishItem::default()],
            ..wire::Publish::default()
        },
    );
    answer(&mut raw, 3).expect("an admin may publish");
}

/// Returns the path of every text and list field in a message, and whether the field is a list.
fn places(message: &MessageDescriptor) -> Vec<(Vec<FieldDescriptor>, bool)> {
    let mut found = Vec::new();
    for field in message.fields() {
        let inner = match field.kind() {
            Kind::String | Kind::Bytes => vec![(Vec::new(), false)],
            Kind::Message(inner) => places(&inner),
            _ => Vec::new(),
        };
        let list = (field.is_list() || field.is_map()).then(|| (Vec::new(), true));
        found.extend(
            inner
                .into_iter()
                .chain(list)
                .map(|(path, is_list)| ([vec![field.clone()], path].concat(), is_list)),
        );
    }
    found
}

fn put(out: &mut Vec<u8>, field: &FieldDescriptor, bytes: &[u8]) {
    encode_key(field.number(), WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Encodes a message with `odd` in the field at `path`. The other fields are valid, so that the
/// request gets as far as possible.
fn encode(
    message: &MessageDescriptor,
    path: &[FieldDescriptor],
    odd: Odd<'_>,
    secret: &str,
) -> Vec<u8> {
    let mut out = Vec::new();
    for field in message.fields() {
        let further =
            path.split_first().filter(|(first, _)| **first == field).map(|(_, further)| further);
        match (further, odd, field.kind(), field.name()) {
            (Some([]), Odd::Text(text), ..) => put(&mut out, &field, text.as_bytes()),
            (Some([]), Odd::List(entries), ..) => {
                let mut entry = Vec::new();
                put(&mut entry, &field, b"");
                out.extend_from_slice(&entry.repeat(entries));
            }
            (Some(further), _, Kind::Message(inner), _) => {
                put(&mut out, &field, &encode(&inner, further, odd, secret))
            }
            (.., Kind::Message(inner), "items" | "letters" | "rights") => {
                put(&mut out, &field, &encode(&inner, &[], odd, secret))
            }
            (.., Kind::String, "queue" | "name" | "queues") => put(&mut out, &field, b"orders"),
            (.., "group") => put(&mut out, &field, b"billing"),
            (.., "right") => put(&mut out, &field, b"look"),
            (.., "token") => put(&mut out, &field, secret.as_bytes()),
            (.., "secret_hash") => put(&mut out, &field, &[7; 32]),
            (.., "descriptor_set") => put(&mut out, &field, &contract("").descriptor_set),
            (.., "message_type") => put(&mut out, &field, b"Order"),
            (.., "cron") => put(&mut out, &field, b"@yearly"),
            (.., "seq") if message.name() == "MessageName" => {
                prost::encoding::uint32::encode(field.number(), &1, &mut out)
            }
            (.., "confirm" | "min_protocol" | "max_protocol") => {
                prost::encoding::uint32::encode(field.number(), &1, &mut out)
            }
            _ => {}
        }
    }
    out
}

/// Sends a request on a new connection, and waits until the broker has handled it. Returns the
/// length of the longest refusal.
fn send(broker: &Broker, secret: &str, opcode: Opcode, payload: &[u8]) -> usize {
    let mut raw = if opcode == Opcode::Hello {
        Raw::connect(broker.address)
    } else {
        connected(broker, secret)
    };
    let mut frame = Vec::new();
    encode_payload_frame(&mut frame, opcode, Some(1), payload);

    // The broker may close the connection at any time.
    raw.write(&frame);
    raw.try_send(Opcode::ClusterStatus, Some(2), &wire::ClusterStatus::default());
    let mut longest = 0;
    while let Some(frame) = raw.next().filter(|frame| frame.request_id != Some(2)) {
        let bytes = match Opcode::from_u8(frame.opcode) {
            Some(Opcode::Error) => frame.payload.len(),
            Some(Opcode::PublishAck) => {
                let results =
                    wire::PublishAck::decode(frame.payload).expect("a PUBLISH_ACK").results;
                results.iter().map(Message::encoded_len).max().unwrap_or(0)
            }
            _ => 0,
        };
        longest = longest.max(bytes);
    }
    longest
}

pub(super) fn cases(texts: &Texts) -> Vec<Case<'_>> {
    let set = descriptor_set(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("proto/proto/qwerq/v1/wire.proto"),
    );
    let pool = DescriptorPool::decode(&*set).expect("descriptors hold together");
    let mut cases = Vec::new();
    for opcode in Opcode::ALL.iter().copied().filter(|opcode| opcode.sender() != "broker") {
        let message = pool
            .get_message_by_name(&format!("qwerq.v1.{}", opcode.message()))
            .expect("wire.proto has it");
        for (path, is_list) in places(&message) {
            let odds: Vec<_> = match is_list {
                true => vec![("a huge list", Odd::List(texts.huge_bytes / 2))],
                false => texts.all.iter().map(|(what, text)| (*what, Odd::Text(text))).collect(),
            };
            for (what, odd) in odds {
                let name = format!(
                    "{} {}: {what}",
                    opcode.name(),
                    path.iter().map(FieldDescriptor::name).collect::<Vec<_>>().join(".")
                );
                let message = message.clone();
                let path = path.clone();
                let send = move |broker: &Broker, secret: &str| {
                    send(broker, secret, opcode, &encode(&message, &path, odd, secret))
                };
                cases.push(Case { name, send: Box::new(send) });
            }
        }
    }
    cases
}
