//! Orders with a region and a total, for the filter tests.

use std::net::SocketAddr;
use std::ops::Range;

use prost::Message as _;
use qwerq_proto::{Opcode, wire};

use super::raw::Raw;

pub const CONTRACT: &str = r#"syntax = "proto3";
package shop;
message Customer { string region = 1; }
message Order {
  uint32 number = 1;
  Customer customer = 2;
  int64 total_cents = 3;
}
"#;

/// Matches the orders with an even number.
pub const EU: &str = r#"customer.region == "EU""#;

/// Cannot be evaluated for order 3, and matches the orders 4 and 5.
pub const DIVIDING: &str = "200 / (total_cents - 300) > 0";

#[derive(prost::Message)]
struct Order {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(message, optional, tag = "2")]
    customer: Option<Customer>,
    #[prost(int64, tag = "3")]
    total_cents: i64,
}

#[derive(prost::Message)]
struct Customer {
    #[prost(string, tag = "1")]
    region: String,
}

/// Compiles `text`, and builds a request that registers its message `shop.Order`.
pub fn registration(queue: &str, text: &str) -> wire::SchemaRegister {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("order.proto");
    std::fs::write(&file, text).expect("it is writable");
    let descriptor_set =
        protox::compile([&file], [folder.path()]).expect("it compiles").encode_to_vec().into();
    wire::SchemaRegister {
        queue: queue.to_owned(),
        descriptor_set,
        message_type: "shop.Order".to_owned(),
        ..wire::SchemaRegister::default()
    }
}

/// Registers the contract on a queue, and returns the connection.
pub fn register(address: SocketAddr, queue: &str) -> Raw {
    let mut raw = Raw::hello(address);
    let _: wire::SchemaResponse =
        raw.ask(Opcode::SchemaRegister, &registration(queue, CONTRACT), Opcode::SchemaResponse);
    raw
}

/// Builds an order whose total is 100 times its number. Even numbers are from the EU, and odd ones
/// from the US.
pub fn order(number: u32) -> wire::PublishItem {
    let customer =
        Some(Customer { region: if number.is_multiple_of(2) { "EU" } else { "US" }.to_owned() });
    let payload =
        Order { number, customer, total_cents: 100 * i64::from(number) }.encode_to_vec().into();
    wire::PublishItem { payload, ..wire::PublishItem::default() }
}

/// Publishes items that the queue must accept.
#[track_caller]
pub fn publish_items(raw: &mut Raw, queue: &str, items: Vec<wire::PublishItem>) {
    let results =
        raw.publish(&wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() });
    assert_eq!(results.iter().find_map(|result| result.error.as_ref()), None);
}

#[track_caller]
pub fn publish(raw: &mut Raw, queue: &str, numbers: Range<u32>) {
    for some in Vec::from_iter(numbers).chunks(5_000) {
        publish_items(raw, queue, some.iter().copied().map(order).collect());
    }
}

pub fn numbers(messages: &[wire::Delivered]) -> Vec<u32> {
    messages
        .iter()
        .map(|message| Order::decode(&*message.payload).expect("an order").number)
        .collect()
}

/// Fetches up to 100 ready messages for a group, without waiting.
#[track_caller]
pub fn fetch(raw: &mut Raw, queue: &str, group: &str) -> Vec<wire::Delivered> {
    raw.send(
        Opcode::Fetch,
        Some(1),
        &wire::Fetch {
            queue: queue.to_owned(),
            group: group.to_owned(),
            max: 100,
            ..wire::Fetch::default()
        },
    );
    raw.expect::<wire::Fetched>(Opcode::Fetched).messages
}

/// Fetches and acknowledges all ready messages of a group. Returns their order numbers.
#[track_caller]
pub fn drain(raw: &mut Raw, queue: &str, group: &str) -> Vec<u32> {
    end_all(raw, queue, group, Opcode::Ack)
}

/// Like [`drain`], but rejects the messages.
#[track_caller]
pub fn reject_all(raw: &mut Raw, queue: &str, group: &str) -> Vec<u32> {
    end_all(raw, queue, group, Opcode::Reject)
}

#[track_caller]
fn end_all(raw: &mut Raw, queue: &str, group: &str, opcode: Opcode) -> Vec<u32> {
    let mut all = Vec::new();
    loop {
        let fetched = fetch(raw, queue, group);
        if fetched.is_empty() {
            return all;
        }
        all.extend(numbers(&fetched));
        let lease_ids = fetched.into_iter().map(|message| message.lease_id).collect();
        let settle = wire::Settle {
            lease_ids,
            confirm: true,
            reason: "no stock".to_owned(),
            ..wire::Settle::default()
        };
        assert_eq!(raw.ask::<wire::Settled>(opcode, &settle, Opcode::Settled).refused, []);
    }
}
