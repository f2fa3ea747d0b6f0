//! Filters against a scripted broker: one that is too old gets no request that it would misread.

use qwerq::proto::{Opcode, VALUES, wire};
use qwerq::{Client, ConsumeOptions, DeadLetterFilter, ErrorCode, RedriveTo, StartAt};

use crate::support::{broker, connected, delivered, hello_ack, message, payloads};

#[tokio::test]
async fn a_broker_that_would_ignore_a_filter_gets_no_request() {
    let (client, mut peer, _broker) = connected().await;
    let selection = client.select_dead_letters("q", &DeadLetterFilter::default()).matching("a > 1");
    let errors = [
        selection.purge().await.err(),
        selection.redrive(&RedriveTo::Group).await.err(),
        selection.page(0).await.err(),
        client.search("q", "a > 1", 0, 1).await.err(),
        client.tail_where("q", "a > 1", ConsumeOptions::new()).await.err(),
        client
            .create_group_where("q", "g", "a > 1", StartAt::End, wire::QueueOptions::default())
            .await
            .err(),
        client.set_group_filter("q", "g", Some("a > 1")).await.err(),
    ];
    assert_eq!(errors.map(|error| error?.code()), [Some(ErrorCode::Unsupported); 7]);
    let empty =
        client.select_dead_letters("q", &DeadLetterFilter::default()).matching("").purge().await;
    assert_eq!(empty.unwrap_err().code(), Some(ErrorCode::InvalidExpression));
    let _receipt = client.submit("q", message("next")).await.unwrap();
    assert_eq!(payloads(&peer.publish().await.1), ["next"]);
}

#[tokio::test(start_paused = true)]
async fn a_tail_keeps_its_filter_over_a_reconnect_and_ends_at_a_broker_that_is_too_old() {
    let (dial, mut broker) = broker();
    let new = || wire::HelloAck { features: vec![VALUES.to_owned()], ..hello_ack() };
    let (client, mut peer) =
        tokio::join!(Client::builder("test").dial(dial).connect(), broker.accept_with(new()));
    let client = client.unwrap();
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
    let mut peer = broker.accept_with(new()).await;
    let again = peer.consume_ack().await;
    assert_eq!(
        (again.role(), &*again.filter, again.start_at),
        (wire::Role::Tail, "a > 1", None),
        "a broker refuses a tail with a start"
    );
    drop(peer);
    let _old = broker.accept().await;
    assert_eq!(tail.next().await.unwrap().unwrap_err().code(), Some(ErrorCode::Unsupported));
}
