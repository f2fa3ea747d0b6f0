//! How often a client dials during an outage. The clock is paused, so the times are exact.

use std::time::Duration;

use qwerq::proto::{ErrorCode, Opcode, wire};
use qwerq::{Client, Reconnect};
use tokio::time::Instant;

use crate::support::{broker, connect};

/// Fails 60 attempts, with `code` or by closing the connection, and returns the longest delay.
async fn longest_delay(policy: Option<Reconnect>, code: Option<ErrorCode>) -> Duration {
    let (dial, broker) = broker();
    let mut builder = Client::builder("test").dial(dial).log_to_stderr(false);
    if let Some(policy) = policy {
        builder = builder.reconnect(policy);
    }
    let (_client, peer, mut broker) = connect(builder, broker).await;
    drop(peer);

    let mut longest = Duration::ZERO;
    for _ in 0..60 {
        let began = Instant::now();
        let (_, mut peer) = broker.arrival().await;
        longest = longest.max(began.elapsed());
        peer.expect::<wire::Hello>(Opcode::Hello).await;
        if let Some(code) = code {
            peer.error(None, code.with("not now")).await;
        }
    }
    longest
}

#[tokio::test(start_paused = true)]
async fn by_default_a_broker_that_is_not_ready_is_dialled_every_second() {
    for code in [None, Some(ErrorCode::Starting), Some(ErrorCode::Draining)] {
        assert!(longest_delay(None, code).await < Duration::from_millis(1010), "{code:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_refuses_the_client_is_dialled_ever_less_often() {
    for code in [ErrorCode::Overloaded, ErrorCode::HelloTimeout] {
        assert!(longest_delay(None, Some(code)).await > Duration::from_secs(5), "{code:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_with_one_explicit_value_keeps_its_long_delays() {
    let attempts = Reconnect { attempts: Some(100), ..Reconnect::default() };
    let first = Reconnect { first: Duration::from_secs(3), ..Reconnect::default() };
    let max = Reconnect { max: Duration::from_secs(10), ..Reconnect::default() };
    for policy in [attempts, first, max] {
        assert!(longest_delay(Some(policy), None).await > Duration::from_secs(5), "{policy:?}");
    }
}
