//! The client against a cluster: leader discovery, failover and deduplicated retries.

use std::time::Duration;

use crate::support::{Broker, Peer, broker, hello_ack, message, payloads, settle_down};
use qwerq::proto::{ErrorCode, Opcode, wire};
use qwerq::{Client, ConsumeOptions, Dial, Error, Reconnect};
use tokio::time::Instant;

/// What a node of a cluster agrees to.
fn node_ack() -> wire::HelloAck {
    wire::HelloAck { features: vec!["cluster".to_owned()], ..hello_ack() }
}

fn not_leader(leader: Option<&str>) -> wire::Error {
    let error = ErrorCode::NotLeader.with("this node does not lead");
    match leader {
        Some(leader) => error.detail("leader", leader),
        None => error.retry_after_ms(250),
    }
}

/// A connection arrives at that address, and hears that this node does not lead.
async fn redirect(broker: &mut Broker, leader: Option<&str>) -> String {
    let (address, mut peer) = broker.arrival().await;
    peer.expect::<wire::Hello>(Opcode::Hello).await;
    peer.error(None, not_leader(leader)).await;
    address
}

/// A connection arrives and is accepted.
async fn lead(broker: &mut Broker) -> (String, Peer) {
    let (address, mut peer) = broker.arrival().await;
    peer.hello(node_ack()).await;
    (address, peer)
}

/// A client of a cluster, and its connection to the node `a:1`.
async fn connected() -> (Client, Peer, Broker) {
    let (dial, mut broker) = broker();
    let (client, (_, peer)) =
        tokio::join!(Client::builder("a:1").dial(dial).connect(), lead(&mut broker));
    (client.expect("the node accepts it"), peer, broker)
}

fn key(publish: &wire::Publish, at: usize) -> &str {
    &publish.items[at].idempotency_key
}

#[tokio::test]
async fn hello_offers_the_cluster_feature_and_sets_any_node_only_on_request() {
    for (any_node, features) in [(false, vec!["cluster"]), (true, vec!["cluster", "any-node"])] {
        let (dial, mut broker) = broker();
        let builder = Client::builder("a:1").dial(dial);
        let builder = if any_node { builder.any_node() } else { builder };
        let (client, hello) = tokio::join!(builder.connect(), async {
            let (_, mut peer) = broker.arrival().await;
            peer.hello(node_ack()).await
        });
        client.unwrap();
        assert_eq!(hello.features, features);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_redirects_the_client_to_the_leader() {
    let (dial, mut broker) = broker();
    let began = Instant::now();
    let builder = Client::builder("a:1, b:1").address("c:1").dial(dial);
    let (client, (first, leader)) = tokio::join!(builder.connect(), async {
        let first = redirect(&mut broker, Some("leader:1")).await;
        (first, lead(&mut broker).await.0)
    });
    client.unwrap();
    assert!(["a:1", "b:1", "c:1"].contains(&&*first), "{first}");
    assert_eq!((leader.as_str(), began.elapsed()), ("leader:1", Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_gone_does_not_keep_the_client_from_the_other_nodes() {
    let (dial, mut broker) = broker();
    let dial = Dial::new(move |address: String| {
        let dial = dial.clone();
        async move {
            if address == "gone:1" {
                return Err(std::io::Error::from(std::io::ErrorKind::ConnectionRefused));
            }
            dial.open(&address).await
        }
    });
    // Both still believe in it, and then one of them leads.
    let (client, (first, second)) =
        tokio::join!(Client::builder("a:1,b:1").dial(dial).connect(), async {
            let first = redirect(&mut broker, Some("gone:1")).await;
            let second = redirect(&mut broker, Some("gone:1")).await;
            lead(&mut broker).await;
            (first, second)
        });
    client.unwrap();
    assert_ne!(first, second);
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_the_first_connect_retries_and_then_lists_its_attempts() {
    let (dial, mut broker) = broker();
    let began = Instant::now();
    let nobody = async {
        loop {
            redirect(&mut broker, None).await;
        }
    };
    let error = tokio::select! {
        client = Client::builder("a:1,b:1").dial(dial).connect() => client.unwrap_err(),
        () = nobody => unreachable!("it never ends"),
    };
    let text = error.to_string();
    assert!(
        matches!(error, Error::Connect(_))
            && text.contains("a:1: not-leader")
            && text.contains("b:1: not-leader"),
        "{text}"
    );
    assert!((9..=10).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_connection_the_last_leader_is_asked_first() {
    let (dial, mut broker) = broker();
    let (client, (_, peer)) =
        tokio::join!(Client::builder("a:1,b:1,c:1").dial(dial).connect(), async {
            redirect(&mut broker, Some("d:1")).await;
            lead(&mut broker).await
        });
    let _client = client.unwrap();
    drop(peer);
    assert_eq!(redirect(&mut broker, Some("b:1")).await, "d:1");
    assert_eq!(lead(&mut broker).await.0, "b:1");
}

#[tokio::test(start_paused = true)]
async fn a_publish_whose_leader_is_lost_is_sent_again_under_the_same_key() {
    let (client, mut peer, mut broker) = connected().await;
    let plain = client.submit("q", message("plain")).await.unwrap();
    let keyed = client.submit("q", message("keyed").idempotency_key("k")).await.unwrap();
    let (_, first) = peer.publish().await;
    assert!(key(&first, 0).starts_with('\u{1}'));
    assert_eq!(key(&first, 1), "k");
    drop(peer);
    let (_, mut peer) = lead(&mut broker).await;
    let (id, again) = peer.publish().await;
    assert_eq!(again, first);
    let stored = |seq, duplicate| wire::PublishResult {
        duplicate,
        resent: seq == 4,
        ..crate::support::stored(seq)
    };
    peer.send(
        Opcode::PublishAck,
        id,
        &crate::support::publish_ack(vec![stored(4, true), stored(5, true)]),
    )
    .await;
    // The caller published it once; what its own key says is its own affair.
    let plain = plain.await.unwrap();
    assert_eq!((plain.seq, plain.duplicate), (Some(4), false));
    assert!(keyed.await.unwrap().duplicate);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_gives_up_reports_sent_publishes_as_possibly_stored() {
    let (dial, mut broker) = broker();
    let builder = Client::builder("a:1").reconnect(Reconnect::never()).dial(dial);
    let (client, (_, mut peer)) = tokio::join!(builder.connect(), lead(&mut broker));
    let client = client.expect("the node accepts it");
    let receipt = client.submit("q", message("m")).await.unwrap();
    peer.publish().await;
    drop(peer);
    assert!(matches!(receipt.await, Err(Error::Disconnected { maybe_stored: true })));
}

#[tokio::test(start_paused = true)]
async fn a_publish_refused_as_not_leader_is_resent_to_the_new_leader() {
    for by_item in [false, true] {
        let (client, mut peer, mut broker) = connected().await;
        let receipt = client.submit("q", message("m")).await.unwrap();
        let (id, first) = peer.publish().await;
        let error = not_leader(Some("b:1"));
        if by_item {
            peer.send(
                Opcode::PublishAck,
                id,
                &crate::support::publish_ack(vec![crate::support::refused(error)]),
            )
            .await;
        } else {
            peer.error(id, error).await;
        }
        peer.expect_end().await;
        let (address, mut peer) = lead(&mut broker).await;
        assert_eq!(address, "b:1");
        let (id, again) = peer.publish().await;
        assert_eq!(again, first);
        peer.publish_ack(id, 7, 1).await;
        assert_eq!(receipt.await.unwrap().seq, Some(7));
    }
}

#[tokio::test(start_paused = true)]
async fn an_atomic_batch_is_sent_again_as_a_whole() {
    let (client, mut peer, mut broker) = connected().await;
    let publishing =
        tokio::spawn(async move { client.publish_atomic("q", [message("1"), message("2")]).await });
    let (_, first) = peer.publish().await;
    drop(peer);
    let (_, mut peer) = lead(&mut broker).await;
    let (id, again) = peer.publish().await;
    assert!(
        again == first
            && again.atomic
            && !key(&again, 0).is_empty()
            && key(&again, 0) != key(&again, 1)
    );
    peer.publish_ack(id, 0, 2).await;
    assert_eq!(publishing.await.unwrap().unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_publish_outside_the_brokers_retry_window_is_not_resent() {
    let (client, mut peer, mut broker) = connected().await;
    let receipt = client.submit("q", message("m")).await.unwrap();
    peer.publish().await;
    drop(peer);
    settle_down().await;
    tokio::time::advance(Duration::from_secs(121)).await;
    let (_, mut peer) = lead(&mut broker).await;
    let later = client.submit("q", message("later")).await.unwrap();
    let (id, publish) = peer.publish().await;
    assert_eq!(payloads(&publish), ["later"]);
    peer.publish_ack(id, 1, 1).await;
    assert!(matches!(receipt.await, Err(Error::Disconnected { maybe_stored: true })));
    assert!(later.await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_leader_is_lost_reports_an_unknown_outcome() {
    let (client, mut peer, mut broker) = connected().await;
    let caller = client.clone();
    let calling =
        tokio::spawn(async move { caller.call("q", message("m"), Duration::from_secs(30)).await });
    peer.expect::<wire::Call>(Opcode::Call).await;
    peer.error(None, not_leader(Some("b:1"))).await;
    peer.expect_end().await;
    lead(&mut broker).await;
    let error = calling.await.unwrap().unwrap_err();
    assert!(error.code() == Some(ErrorCode::ResponderLost) && error.is_retryable(), "{error}");
    assert!(error.to_string().contains("whether it ran is not known"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn subscriptions_and_their_leases_move_to_the_new_leader() {
    let (client, mut peer, mut broker) = connected().await;
    let (subscription, consume) =
        tokio::join!(client.consume("q", ConsumeOptions::new().group("g")), peer.consume_ack());
    let mut subscription = subscription.unwrap();
    peer.deliver(consume.subscription, [1]).await;
    let held = subscription.next().await.unwrap().unwrap();
    peer.error(None, not_leader(Some("b:1"))).await;
    peer.expect_end().await;
    let (_, mut peer) = lead(&mut broker).await;
    assert_eq!(peer.claim(Opcode::ExtendVisibility).await, [1]);
    assert_eq!(peer.consume_ack().await, wire::Consume { resumes: true, ..consume.clone() });
    assert!(!held.is_stale());
    held.ack().unwrap();
    peer.expect::<wire::Settle>(Opcode::Ack).await;
    peer.deliver(consume.subscription, [2]).await;
    assert_eq!(subscription.next().await.unwrap().unwrap().seq, 2);
}

#[tokio::test(start_paused = true)]
async fn a_long_outage_fails_a_confirmed_ack_but_not_the_close() {
    let (dial, mut broker) = broker();
    let ack = wire::HelloAck { claims: true, ..node_ack() };
    let (client, mut peer) =
        tokio::join!(Client::builder("a:1").dial(dial).connect(), broker.accept_with(ack));
    let client = client.unwrap();
    let (subscription, consume) =
        tokio::join!(client.consume("q", ConsumeOptions::new()), peer.consume_ack());
    let mut subscription = subscription.unwrap();
    peer.deliver(consume.subscription, [1]).await;
    let held = subscription.next().await.unwrap().unwrap();
    drop((peer, broker));
    settle_down().await;

    let acked = tokio::time::timeout(Duration::from_secs(30), held.ack_confirmed()).await;
    assert_eq!(acked.unwrap().unwrap_err().code(), Some(ErrorCode::StaleLease));
    client.close().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn any_node_answers_about_the_cluster_and_refuses_the_rest() {
    let (dial, mut broker) = broker();
    let (client, (_, mut peer)) =
        tokio::join!(Client::builder("a:1").any_node().dial(dial).connect(), lead(&mut broker));
    let client = client.unwrap();
    let (status, ()) = tokio::join!(client.cluster_status(), async {
        let (id, _) = peer.expect::<wire::ClusterStatus>(Opcode::ClusterStatus).await;
        peer.send(
            Opcode::ClusterStatusResponse,
            id,
            &wire::ClusterStatusResponse { term: 3, ..Default::default() },
        )
        .await;
    });
    assert_eq!(status.unwrap().term, 3);
    let (refused, ()) = tokio::join!(client.queue_info("q"), async {
        let (id, _) = peer.expect::<wire::QueueName>(Opcode::QueueInfo).await;
        peer.error(id, not_leader(Some("b:1"))).await;
    });
    assert_eq!(refused.unwrap_err().code(), Some(ErrorCode::NotLeader));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_change_that_deposes_its_leader_is_retried_on_the_next_one() {
    let (client, mut peer, mut broker) = connected().await;
    let transferring = tokio::spawn(async move { client.transfer_leadership(2).await });
    let (_, change) = peer.expect::<wire::ClusterChange>(Opcode::ClusterChange).await;
    assert_eq!(change.change, Some(wire::cluster_change::Change::Transfer(2)));
    peer.error(None, not_leader(Some("b:1"))).await;
    let (_, mut peer) = lead(&mut broker).await;
    let (id, again) = peer.expect::<wire::ClusterChange>(Opcode::ClusterChange).await;
    assert_eq!(again, change);
    peer.send(Opcode::Done, id, &wire::Done::default()).await;
    transferring.await.unwrap().unwrap();
}

/// Answers the question that a client asks when it connects: `a:1` is this node, `b:1` the other
/// one.
async fn tell_who_is_there(peer: &mut Peer) {
    let question = peer.any_frame().await.expect("it asks who is in the cluster");
    assert_eq!(Opcode::from_u8(question.opcode), Some(Opcode::ClusterStatus));
    let member = |id, client_address: &str| wire::ClusterMember {
        id,
        client_address: client_address.to_owned(),
        ..Default::default()
    };
    let status = wire::ClusterStatusResponse {
        node_id: 1,
        members: vec![member(1, "a:1"), member(2, "b:1")],
        ..Default::default()
    };
    peer.send(Opcode::ClusterStatusResponse, question.request_id, &status).await;
}

#[tokio::test(start_paused = true)]
async fn the_client_leaves_an_unresponsive_leader_for_its_successor() {
    let (client, mut peer, mut broker) = connected().await;
    tell_who_is_there(&mut peer).await;
    let receipt = client.submit("q", message("m")).await.unwrap();
    let (_, first) = peer.publish().await;
    let began = Instant::now();
    // An election takes a while, and nobody closes the first connection.
    assert_eq!(redirect(&mut broker, Some("a:1")).await, "b:1");
    let (address, mut next) = lead(&mut broker).await;
    assert_eq!(address, "b:1");
    let (id, again) = next.publish().await;
    assert_eq!(again, first);
    next.publish_ack(id, 7, 1).await;
    assert_eq!(receipt.await.unwrap().seq, Some(7));
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    peer.expect_end().await;
}

#[tokio::test(start_paused = true)]
async fn the_client_falls_back_to_its_seeds_if_advertised_addresses_are_unreachable() {
    let (dial, mut broker) = broker();
    let dial = Dial::new(move |address: String| {
        let dial = dial.clone();
        async move {
            if address == "b:1" {
                return Err(std::io::Error::from(std::io::ErrorKind::ConnectionRefused));
            }
            dial.open(&address).await
        }
    });
    let (client, (first, mut peer)) = tokio::join!(
        Client::builder("localhost:1,localhost:2").dial(dial).connect(),
        lead(&mut broker)
    );
    tell_who_is_there(&mut peer).await;
    let receipt = client.unwrap().submit("q", message("m")).await.unwrap();
    peer.publish().await;
    let (second, mut next) = lead(&mut broker).await;
    assert_ne!(first, second);
    let (id, _) = next.publish().await;
    next.publish_ack(id, 7, 1).await;
    assert_eq!(receipt.await.unwrap().seq, Some(7));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_answers_late_is_kept_while_nobody_else_leads() {
    let (client, mut peer, mut broker) = connected().await;
    tell_who_is_there(&mut peer).await;
    for seq in 1..3 {
        let receipt = client.submit("q", message("m")).await.unwrap();
        let (id, _) = peer.publish().await;
        redirect(&mut broker, Some("a:1")).await;
        redirect(&mut broker, Some("a:1")).await;
        peer.publish_ack(id, seq, 1).await;
        assert_eq!(receipt.await.unwrap().seq, Some(seq));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_only_sends_heartbeats() {
    let (_client, mut peer, _broker) = connected().await;
    tell_who_is_there(&mut peer).await;
    let began = Instant::now();
    let frame = peer.any_frame().await.unwrap();
    assert_eq!(
        (Opcode::from_u8(frame.opcode), began.elapsed().as_secs()),
        (Some(Opcode::Heartbeat), 10)
    );
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_does_not_keep_the_client_from_the_leader() {
    let (dial, mut broker) = broker();
    let began = Instant::now();
    let builder = Client::builder("a:1,b:1").connect_timeout(Duration::from_secs(3600)).dial(dial);
    let (client, _silent) = tokio::join!(builder.connect(), async {
        let silent = broker.arrival().await;
        (silent, lead(&mut broker).await)
    });
    client.unwrap();
    assert_eq!(began.elapsed().as_secs(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_slow_to_answer_gets_more_time_when_the_others_name_it() {
    let (dial, mut broker) = broker();
    let connecting = tokio::spawn(Client::builder("a:1,b:1").dial(dial).connect());
    let mut waited = Vec::new();
    while waited.last() != Some(&3) {
        let (address, mut peer) = broker.arrival().await;
        peer.expect::<wire::Hello>(Opcode::Hello).await;
        if address == "a:1" {
            peer.error(None, not_leader(Some("b:1"))).await;
            continue;
        }
        // It needs three seconds, and the client goes when it has waited for long enough.
        let began = Instant::now();
        if tokio::time::timeout(Duration::from_secs(3), peer.expect_end()).await.is_err() {
            peer.send(Opcode::HelloAck, None, &node_ack()).await;
            settle_down().await;
        }
        waited.push(began.elapsed().as_secs());
    }
    connecting.await.unwrap().unwrap();
    assert_eq!(waited, [1, 2, 3]);
}
