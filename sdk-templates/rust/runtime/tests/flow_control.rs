//! Lanes, priorities and delay keys: what only the Rust client has. The rules of all languages are
//! cases of the suite.

use std::time::Duration;

use qwerq::proto::{Opcode, wire};
use qwerq::testing::{Parcel, StandIn};
use qwerq::{ErrorCode, Headers, Message, PublishOptions};

use crate::support::{connected, message, payloads, settle_down};

#[tokio::test]
async fn publish_options_and_headers_do_not_mix() {
    let (client, mut peer, _broker) = connected().await;
    let mut options = PublishOptions::new()
        .lane("first")
        .priority(0)
        .delay_key("k")
        .header("a", "1")
        .lane("acme");
    options.headers.push("b", "2");
    assert_eq!(options.headers.iter().collect::<Vec<_>>(), [("a", "1"), ("b", "2")]);
    let received = Parcel::raw("x").lane("acme").priority(9).header("qwerq-lane", "acme").ctx();
    assert_eq!(
        (received.lane(), received.priority(), received.delay_key()),
        (Some("acme"), 9, None)
    );
    let forwarded = PublishOptions { headers: received.headers().clone(), ..PublishOptions::new() };

    let _receipt = client
        .publisher("q")
        .submit_many([message("own").with(options), message("forwarded").with(forwarded)])
        .await;
    let (_, publish) = peer.publish().await;
    let items: Vec<_> = publish
        .items
        .iter()
        .map(|item| (&*item.lane, item.priority, &*item.delay_key, item.headers.len()))
        .collect();
    assert_eq!(items, [("acme", Some(0), "k", 2), ("", None, "", 1)]);
    assert_eq!(PublishOptions::new().headers, Headers::new());
}

#[test]
fn headers_are_independent_of_the_other_options() {
    let mut options = PublishOptions::new().unique_key("u").lane("acme").priority(9);
    let copied = PublishOptions { headers: options.headers.clone(), ..PublishOptions::new() };
    options.headers = [("a", "1")].into_iter().collect();

    assert_eq!(
        (options.get_unique_key(), options.get_lane(), options.get_priority()),
        (Some("u"), Some("acme"), Some(9))
    );
    assert_eq!(copied.get_unique_key(), None);
}

#[tokio::test]
async fn an_atomic_batch_fails_as_a_whole_for_one_wrong_option() {
    let (client, mut peer, _broker) = connected().await;
    let batch = [message("a"), message("b").priority(10)];
    let error = client.publish_atomic("q", batch).await.unwrap_err();
    assert_eq!((error.code(), error.maybe_stored()), (Some(ErrorCode::InvalidArgument), false));
    let _receipt = client.submit("q", message("next")).await.unwrap();
    assert_eq!(payloads(&peer.publish().await.1), ["next"]);
}

#[tokio::test(start_paused = true)]
async fn each_cancel_waits_for_the_publishes_before_it_under_any_contract() {
    let (client, mut peer, _broker) = connected().await;
    let cancel = |key: &'static str| {
        let client = client.clone();
        tokio::spawn(async move { client.cancel("q", key).await })
    };
    drop(client.publisher_under("q", Some([7; 32])).submit(message("a")).await.unwrap());
    let (first, _) = peer.publish().await;
    let cancels = [cancel("a"), cancel("b")];
    settle_down().await;
    // Neither cancel has left, and neither waits for this one.
    drop(client.submit("q", message("later")).await.unwrap());
    peer.publish().await;
    peer.publish_ack(first, 0, 1).await;
    for _ in &cancels {
        let (id, request) = peer.expect::<wire::CancelDelayed>(Opcode::CancelDelayed).await;
        peer.send(
            Opcode::DelayedCancelled,
            id,
            &wire::DelayedCancelled { removed: request.delay_key == "a" },
        )
        .await;
    }
    for (cancel, removed) in cancels.into_iter().zip([true, false]) {
        assert_eq!(cancel.await.unwrap().unwrap(), removed);
    }
}

#[tokio::test]
async fn the_stand_in_replaces_and_cancels_delayed_messages() {
    let (client, outbox) = StandIn::new().connect().await;
    let reminder = |text: &'static str, key: &str| {
        Message::new(text).delay(Duration::from_secs(60)).delay_key(key).lane("acme").priority(0)
    };
    let mut receipts = Vec::new();
    for (text, key) in [("old", "a"), ("new", "a"), ("by key", "b"), ("by id", "c")] {
        receipts.push(client.publish("q", reminder(text, key)).await.unwrap());
    }
    assert_eq!(
        receipts.iter().map(|published| published.replaced).collect::<Vec<_>>(),
        [false, true, false, false]
    );
    assert!(!client.cancel("other", "b").await.unwrap());
    assert!(client.cancel("q", "b").await.unwrap());
    assert!(!client.cancel("q", "b").await.unwrap());
    assert!(client.cancel_by_id("q", receipts[3].id).await.unwrap());

    let [left] = &outbox.delayed()[..] else { panic!("one is left") };
    let (payload, options) = (&left.message.payload[..], &left.message.options);
    assert_eq!(
        (payload, options.get_lane(), options.get_priority(), options.get_delay_key()),
        (&b"new"[..], Some("acme"), Some(0), Some("a"))
    );
    assert_eq!(outbox.published().len(), 4);
}
