//! Filters against a scripted broker.

use qwerq::proto::{Opcode, wire};
use qwerq::{ConsumeOptions, DeadLetterFilter, ErrorCode};

use crate::support::{connected, delivered, message, payloads};

#[tokio::test]
async fn an_empty_filter_is_not_sent() {
    let (client, mut peer, _broker) = connected().await;
    let empty =
        client.select_dead_letters("q", &DeadLetterFilter::default()).matching("").purge().await;
    assert_eq!(empty.unwrap_err().code(), Some(ErrorCode::InvalidExpression));
    let _receipt = client.submit("q", message("next")).await.unwrap();
    assert_eq!(payloads(&peer.publish().await.1), ["next"]);
}

#[tokio::test(start_paused = true)]
async fn a_tail_keeps_its_filter_over_a_reconnect() {
    let (client, mut peer, mut broker) = connected().await;
    let (tail, consume) =
        tokio::join!(client.tail_where("q", "a > 1", ConsumeOptions::new()), peer.consume_ack());
    let mut tail = tail.unwrap();
    let searched = Some(wire::Searched {
        unevaluated: 2,
        reason: "no".to_owned(),
        ..wire::Searched::default()
    });
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver {
            subscription: consume.subscription,
            messages: Vec::new(),
            searched,
            report_begun: false,
        },
    )
    .await;
    let messages =
        vec![wire::Delivered { lease_id: qwerq::Bytes::new(), lease_ms: 0, ..delivered(7) }];
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver {
            subscription: consume.subscription,
            messages,
            searched: None,
            report_begun: false,
        },
    )
    .await;
    assert_eq!((tail.next().await.unwrap().unwrap().seq, tail.unevaluated().unevaluated), (7, 2));

    drop(peer);
    let mut peer = broker.accept().await;
    let again = peer.consume_ack().await;
    assert_eq!(
        (again.role(), &*again.filter, again.start_at),
        (wire::Role::Tail, "a > 1", None),
        "a broker refuses a tail with a start"
    );
}
