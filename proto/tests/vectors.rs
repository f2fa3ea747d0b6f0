//! The frames in vectors.md, which authors of clients compare theirs with, are what this crate
//! speaks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use prost::Message;
use prost_reflect::DynamicMessage;
use qwerq_proto::opcode::Opcode;
use qwerq_proto::{FrameDecoder, encode_payload_frame, wire};

use crate::support;

const LIMIT: u32 = 16 << 20;
const VECTORS: &str = include_str!("vectors.md");

macro_rules! through_type {
    ($($section:ident {
        $($name:ident = $value:literal, $text:literal, $sender:ident, $message:ident $(-> $reply:ident)? $({ $($facts:tt)* })?;)*
    })*) => {
        /// `payload`, decoded as the type that `opcode` carries and encoded again.
        fn through_type(opcode: Opcode, payload: &[u8]) -> Vec<u8> {
            let encoded = match opcode {
                $($(Opcode::$name => wire::$message::decode(payload).map(|message| message.encode_to_vec()),)*)*
            };
            encoded.unwrap_or_else(|error| panic!("{}: {error}", opcode.name()))
        }
    };
}

qwerq_proto::opcode_table!(through_type);

/// A fenced block whose first line is `kind key=value...`.
struct Block<'a> {
    attributes: BTreeMap<&'a str, &'a str>,
    body: &'a str,
}

impl Block<'_> {
    fn name(&self) -> &str {
        self.attributes["name"]
    }
}

fn blocks<'a>(text: &'a str, kind: &str) -> Vec<Block<'a>> {
    let fence = format!("```{kind} ");
    let mut found = Vec::new();
    for block in text.split(fence.as_str()).skip(1) {
        let (first, rest) = block.split_once('\n').expect("a fence ends its line");
        let (body, _) = rest.split_once("```").expect("a block is closed");
        let attributes =
            first.split(' ').map(|pair| pair.split_once('=').expect("attributes are key=value"));
        found.push(Block { attributes: attributes.collect(), body });
    }
    found
}

fn bytes_of_hex(text: &str) -> Vec<u8> {
    hex::decode(text.split_whitespace().collect::<String>()).expect(text)
}

#[test]
fn every_opcode_names_the_message_that_it_carries() {
    let pool = support::pool();
    for opcode in Opcode::ALL {
        assert!(
            pool.get_message_by_name(&format!("qwerq.v1.{}", opcode.message())).is_some(),
            "{}",
            opcode.name()
        );
    }
}

#[test]
fn every_opcode_has_a_vector_and_every_vector_matches_the_codec() {
    let pool = support::pool();
    let mut seen = BTreeSet::new();
    let mut names = BTreeSet::new();
    for block in blocks(VECTORS, "vector") {
        let name = block.name();
        assert!(names.insert(name.to_owned()), "{name} twice");
        let (json, hex) = block
            .body
            .split_once("\n\n")
            .unwrap_or_else(|| panic!("{name}: JSON, an empty line, hex"));
        let bytes = bytes_of_hex(hex);

        let mut buffer = BytesMut::from(&bytes[..]);
        let frame = FrameDecoder::new(LIMIT)
            .decode(&mut buffer)
            .expect(name)
            .unwrap_or_else(|| panic!("{name} is cut short"));
        assert!(buffer.is_empty(), "{name}: bytes after the frame");

        let opcode = Opcode::from_u8(frame.opcode).expect(name);
        assert_eq!(opcode.name(), block.attributes["opcode"], "{name}");
        let correlated =
            block.attributes.get("correlated").map(|id| id.parse().expect("a request id"));
        assert_eq!(frame.request_id, correlated, "{name}");

        let message = opcode.message();
        let encoded = through_type(opcode, &frame.payload);
        let mut again = Vec::new();
        encode_payload_frame(&mut again, opcode, frame.request_id, &encoded);
        assert_eq!(again, bytes, "{name}: encoded again");

        let descriptor = pool
            .get_message_by_name(&format!("qwerq.v1.{message}"))
            .expect("wire.rs is made of wire.proto");
        let decoded =
            DynamicMessage::decode(descriptor.clone(), frame.payload.clone()).expect(name);
        assert_eq!(decoded.unknown_fields().count(), 0, "{name}: unknown fields");

        let mut deserializer = serde_json::Deserializer::from_str(json);
        let stated = DynamicMessage::deserialize(descriptor, &mut deserializer)
            .unwrap_or_else(|e| panic!("{name}: {e}"));
        deserializer.end().unwrap_or_else(|e| panic!("{name}: {e}"));
        assert_eq!(decoded, stated, "{name}: the JSON and the bytes differ");
        seen.insert(opcode.name());
    }

    let missing: Vec<_> = Opcode::ALL
        .iter()
        .map(|opcode| opcode.name())
        .filter(|name| !seen.contains(name))
        .collect();
    assert!(missing.is_empty(), "no vector for {missing:?}");
}

#[test]
fn refused_vectors_are_refused_from_the_header_alone() {
    let blocks = blocks(VECTORS, "refused");
    assert!(!blocks.is_empty());
    for block in blocks {
        let name = block.name();
        let bytes = bytes_of_hex(block.body);
        let decoder = FrameDecoder::new(block.attributes["limit"].parse().expect("a limit"));
        let mut buffer = BytesMut::from(&bytes[..6]);
        let error = decoder.decode(&mut buffer).expect_err(name);
        assert_eq!(error.code().name(), block.attributes["error"], "{name}");
    }
}
