//! Signal handling in a manual consumer loop. One test, because signals are process-wide.

#![cfg(unix)]

mod support;

use qwerq::{ConsumeOptions, Error};
use support::{connected, message, signal};

#[tokio::test]
async fn close_reports_unconfirmed_work_after_a_signal_closed_the_client() {
    let (client, mut peer, _broker) = connected().await;
    client.close_on_signals().unwrap();
    let (subscription, _) =
        tokio::join!(client.consume("q", ConsumeOptions::new()), peer.consume_ack());
    let mut subscription = subscription.unwrap();
    let receipt = client.submit("invoices", message("invoice")).await.unwrap();
    peer.publish().await;

    signal("TERM");
    peer.unsubscribe().await;
    assert!(subscription.next().await.is_none());
    drop(peer);
    assert!(matches!(receipt.await, Err(Error::Disconnected { maybe_stored: true })));
    let closed = client.close().await;
    assert!(matches!(closed, Err(Error::Disconnected { maybe_stored: true })), "{closed:?}");
}
