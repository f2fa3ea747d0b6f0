//! Which publishes are resent to a single broker, and for how long. The shared suite has the rules
//! that all clients follow.

use std::time::Duration;

use qwerq::{Error, ErrorCode};
use tokio::time::Instant;

use crate::support::{connected, message, payloads};

#[tokio::test(start_paused = true)]
async fn every_submit_is_resent_except_submit_many() {
    let (client, mut peer, mut broker) = connected().await;
    let publisher = client.publisher("q");
    let lost = publisher.submit_many([message("lost")]).await;
    let single = publisher.try_submit(message("single")).unwrap().unwrap();
    let atomic = publisher.submit_atomic([message("atomic")]).await.unwrap();
    let (_, first) = peer.publish().await;
    let (_, second) = peer.publish().await;
    assert_eq!(payloads(&first), ["lost", "single"]);
    drop(peer);
    assert!(matches!(lost.await[..], [Err(Error::Disconnected { maybe_stored: true })]));

    let mut peer = broker.accept().await;
    for sent in [&first.items[1..], &second.items[..]] {
        let (id, again) = peer.publish().await;
        assert_eq!(again.items, sent);
        peer.publish_ack(id, 0, sent.len()).await;
    }
    assert!(single.await.is_ok() && atomic.await[0].is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_submit_fails_after_two_minutes_even_if_the_broker_stays_down() {
    let (client, mut peer, broker) = connected().await;
    let receipt = client.publisher("q").submit(message("m")).await.unwrap();
    peer.publish().await;
    drop((peer, broker));

    let began = Instant::now();
    assert!(matches!(receipt.await, Err(Error::Disconnected { maybe_stored: true })));
    assert!((Duration::from_secs(120)..Duration::from_secs(150)).contains(&began.elapsed()));
    assert!(client.close().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn close_fails_after_a_batch_has_failed_whose_receipt_was_dropped() {
    let (client, mut peer, broker) = connected().await;
    let publisher = client.publisher("q");
    drop(publisher.submit_many([message("a"), message("b")]).await);
    peer.publish().await;
    drop((peer, broker));

    tokio::time::sleep(Duration::from_secs(150)).await;
    assert!(matches!(client.close().await, Err(Error::Disconnected { maybe_stored: true })));
}

#[tokio::test(start_paused = true)]
async fn close_fails_after_submit_many_has_skipped_an_invalid_message() {
    let (client, _peer, _broker) = connected().await;
    let invalid = message("a").lane("l".repeat(200));
    let _unread = client.publisher("q").submit_many([invalid]).await;
    assert_eq!(client.close().await.unwrap_err().code(), Some(ErrorCode::InvalidArgument));
}
