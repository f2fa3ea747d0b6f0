//! The bounds on sizes, streams and memory.

use bytes::Bytes;
use connectrpc::CompressionRegistry;
use prost::Message;
use qwerq_grpc::rpc::{self, PublishOptions, QueueBatch, QueueMessage, TakeRequest};
use serde_json::json;

use crate::client::{Grpc, INVALID_ARGUMENT, UNAVAILABLE, framed, lease_of, order};
use crate::support::memory::own_bytes;
use crate::support::patience::until;
use crate::{count, port, rest, start};

fn gzip(message: &[u8]) -> Vec<u8> {
    CompressionRegistry::default().compress("gzip", message).expect("gzip is on").to_vec()
}

#[test]
fn a_request_above_a_limit_is_refused_before_it_is_read_or_expanded() {
    let (broker, mut client) = start(&[]);
    rest(&broker, "PATCH", "queues/orders", &json!({"max_message_bytes": 8 << 20})).ok();
    client.metadata.push(("grpc-encoding", "gzip".to_owned()));
    let publish = |body| client.finish::<rpc::Published>(client.start_raw("Publish", body));
    let message = |bytes| order(&"x".repeat(bytes), PublishOptions::default()).encode_to_vec();

    // The library's own limit is 4 MiB.
    publish(framed(true, &gzip(&message(5 << 20)))).unwrap();
    let bomb = gzip(&message(17 << 20));
    assert_eq!(publish(framed(true, &bomb)).unwrap_err().error, "message-too-large");
    let disguised = [&bomb[..bomb.len() - 4], &100_u32.to_le_bytes()].concat();
    assert!(publish(framed(true, &disguised)).is_err());
    let announced = Bytes::from_static(&[0, 0xff, 0xff, 0xff, 0xff]);
    assert_eq!(publish(announced).unwrap_err().error, "message-too-large");

    let batch = QueueBatch { messages: vec![QueueMessage::default(); 100_000], atomic: false };
    let refused = client.call::<rpc::PublishedBatch>("PublishBatch", &batch).unwrap_err();
    assert_eq!((refused.code, count(&broker, "depth")), (INVALID_ARGUMENT, 1));
}

#[test]
fn waiting_takes_never_block_a_renew() {
    let (broker, client) = start(&[]);
    client.publish("a").unwrap();
    let lease = lease_of(&client.take_one());

    // A connection has 1,024 streams, of which 896 may wait.
    let long = TakeRequest { wait_ms: Some(60_000), ..TakeRequest::default() };
    let _waiting: Vec<_> = (0..896).map(|_| client.start("Take", &long)).collect();
    until("the Takes wait", || count(&broker, "consumers") == 896);
    let refused = client.call::<rpc::QueueTaken>("Take", &long).unwrap_err();
    assert_eq!(refused.kind(), (UNAVAILABLE, "overloaded"));
    assert!(client.settle("Renew", &lease).is_empty());
}

#[test]
fn a_thousand_stalled_streams_stop_no_other_client() {
    let (broker, client) = start(&["--memory-limit", "256MiB"]);
    let before = own_bytes(&broker);
    let announced = framed(false, &vec![0; 1 << 20]);
    let stallers: Vec<_> = (0..50).map(|_| Grpc::connect(port(&broker), &client.service)).collect();
    let mut stalled = Vec::new();
    for (number, staller) in stallers.iter().cycle().take(1_000).enumerate() {
        // They stall before the prefix, after it, and once they hold memory.
        let mut call = staller.open("Publish");
        call.body.send_data(announced.slice(..[0, 5, 20_000][number % 3]), false).unwrap();
        stalled.push(call);
    }

    client.publish("small").unwrap();
    assert!(client.settle("Ack", &lease_of(&client.take_one())).is_empty());
    let large = "x".repeat(500_000);
    until("a large message gets its memory", || match client.publish(&large) {
        Ok(_) => true,
        Err(status) => {
            assert_eq!(status.code, UNAVAILABLE, "{status:?}");
            false
        }
    });
    assert!(own_bytes(&broker) - before < 128 << 20);
}
