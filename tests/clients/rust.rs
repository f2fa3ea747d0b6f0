//! The Rust client against the real broker: fetching, leases, stream readers, groups and dead
//! letters.
//!
//! The crate's own tests check the frames against a scripted broker. These check that the client
//! and a real broker work together.

use std::time::Duration;

use crate::support::broker::Broker;
use crate::support::patience::awaited;
use qwerq::{
    Client, ConsumeOptions, DeadLetterFilter, Delivery, Error, ErrorCode, FetchOptions, Message,
    PublishOptions, QueueOptions, RedriveTo, Settlement, StartAt, Subscription,
};

async fn connect(broker: &Broker) -> Client {
    Client::connect(broker.broker()).await.expect("the broker is there")
}

async fn publish(client: &Client, queue: &str, count: usize) {
    let messages = (0..count).map(|number| Message::new(format!("m{number}")));
    client.publish_all(queue, messages).await.expect("the queue takes them");
}

async fn next(subscription: &mut Subscription) -> Delivery {
    awaited("the next message comes", subscription.next())
        .await
        .expect("it goes on")
        .expect("it is open")
}

async fn fetch(client: &Client, queue: &str, options: FetchOptions) -> Vec<Delivery> {
    client.fetch(queue, options).await.expect("a fetch is answered")
}

fn text(delivery: &Delivery) -> &str {
    std::str::from_utf8(&delivery.payload).expect("text")
}

fn stream() -> QueueOptions {
    QueueOptions { mode: Some("stream".to_owned()), ..QueueOptions::default() }
}

#[tokio::test]
async fn prefetched_messages_behind_a_slow_one_move_to_an_idle_consumer() {
    let broker = Broker::start(&[]);
    let busy = connect(&broker).await;
    let idle = connect(&broker).await;
    publish(&busy, "q", 4).await;
    // The client renews the leases every 3 s. Each time, the broker recalls half of the waiting
    // messages, or the last one.
    let mut held = busy
        .consume("q", ConsumeOptions::new().visibility_timeout(Duration::from_secs(18)))
        .await
        .expect("a queue to consume");
    let long = next(&mut held).await;
    let mut moved = idle.consume("q", ConsumeOptions::new()).await.expect("a queue to consume");
    let mut texts = Vec::new();
    for _ in 0..3 {
        let delivery = next(&mut moved).await;
        assert_eq!(delivery.attempt, 1);
        texts.push(text(&delivery).to_owned());
        delivery.ack_confirmed().await.expect("the lease is good");
    }

    texts.sort();
    assert_eq!(texts, ["m1", "m2", "m3"]);
    long.ack_confirmed().await.expect("a message that has begun is not recalled");
    drop(moved);
    publish(&idle, "q", 1).await;
    assert_eq!(
        text(&next(&mut held).await),
        "m0",
        "the busy consumer gets the new message, and none that it gave back"
    );
}

#[tokio::test]
async fn ack_nack_reject_and_release_each_have_their_effect() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        publish(&client, "q", 4).await;
        let mut subscription =
            client.consume("q", ConsumeOptions::new()).await.expect("a queue to consume");
        let mut taken = Vec::new();
        while taken.len() < 4 {
            subscription.next_batch(&mut taken).await.expect("it goes on").expect("it is open");
        }

        for (delivery, settlement) in taken.into_iter().zip([
            Settlement::Ack,
            Settlement::Nack { delay: Some(Duration::ZERO), reason: "busy".to_owned() },
            Settlement::Reject { reason: "hopeless".to_owned() },
            Settlement::Release,
        ]) {
            delivery.settle_confirmed(settlement).await.expect("the lease is good");
        }

        let mut again = [next(&mut subscription).await, next(&mut subscription).await];
        again.sort_by_key(|delivery| delivery.seq);
        let seen: Vec<_> =
            again.iter().map(|delivery| (text(delivery), delivery.attempt)).collect();
        assert_eq!(seen, [("m1", 2), ("m3", 1)], "a nack counts, a release does not");

        let letters = client
            .dead_letters("q", &DeadLetterFilter::default(), 0)
            .await
            .expect("it has letters")
            .letters;
        assert_eq!((letters.len(), letters[0].headers.get("qwerq-error")), (1, Some("hopeless")));

        // When the subscription ends, each received but unsettled message uses up an attempt and
        // loses its lease.
        subscription.close().await.expect("connected");
        let [first, second] = again;
        first.ack().expect("an ended lease is no error");
        assert_eq!(
            second.ack_confirmed().await.expect_err("the lease has ended").code(),
            Some(ErrorCode::StaleLease)
        );

        let mut subscription =
            client.consume("q", ConsumeOptions::new()).await.expect("a queue to consume");
        let mut again = [next(&mut subscription).await, next(&mut subscription).await];
        again.sort_by_key(|delivery| delivery.seq);
        assert_eq!(again.map(|delivery| delivery.attempt), [3, 2]);
    })
    .await;
}

#[tokio::test]
async fn a_detached_lease_outlives_its_connection_and_is_settled_by_id() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        publish(&client, "q", 2).await;
        let first = connect(&broker).await;
        let detached =
            fetch(&first, "q", FetchOptions { max: 1, detached: true, ..FetchOptions::default() })
                .await;
        let attached = fetch(&first, "q", FetchOptions { max: 1, ..FetchOptions::default() }).await;
        let lease = *detached[0].lease_id().expect("it is leased");
        assert_eq!((text(&detached[0]), text(&attached[0])), ("m0", "m1"));
        drop(attached);
        first.close().await.expect("connected");

        let options =
            FetchOptions { max: 9, wait: Duration::from_secs(3600), ..FetchOptions::default() };
        let back = fetch(&client, "q", options).await;
        let seen: Vec<_> = back.iter().map(|delivery| (text(delivery), delivery.attempt)).collect();
        assert_eq!(seen, [("m1", 2)], "the attached one was dropped unsettled, the other is held");

        let results =
            client.settle_leases(Settlement::Ack, &[lease, [0; 24]]).await.expect("connected");
        assert!(results[0].is_ok());
        assert_eq!(
            results[1].as_ref().expect_err("no such lease").code(),
            Some(ErrorCode::StaleLease)
        );
        assert_eq!(client.queue_info("q").await.expect("it exists").depth, 1);
    })
    .await;
}

#[tokio::test]
async fn a_lease_is_extended_and_renewed_for_as_long_as_the_delivery_lives() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        let options =
            QueueOptions { visibility_timeout_ms: Some(1_500), ..QueueOptions::default() };
        client.create_queue("q", options).await.expect("a new queue");
        publish(&client, "q", 2).await;
        let mut held =
            fetch(&client, "q", FetchOptions { max: 2, ..FetchOptions::default() }).await;
        let dropped = held.remove(1);
        held[0].extend(Duration::from_secs(3600)).await.expect("the lease is good");
        drop(dropped);

        // The dropped lease expires and its message is redelivered. By then the other lease would
        // have expired too, had it not been extended.
        let options = FetchOptions { wait: Duration::from_secs(3600), ..FetchOptions::default() };
        let again = fetch(&client, "q", options).await;
        assert_eq!((text(&again[0]), again[0].attempt), ("m1", 2));
        held.remove(0).ack_confirmed().await.expect("it is still leased");
    })
    .await;
}

#[tokio::test]
async fn a_reader_without_a_group_is_never_starved_of_credit() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        client.create_queue("events", stream()).await.expect("a new stream");
        const MESSAGES: usize = 100;
        let bodies = (0..MESSAGES)
            .map(|number| Message::new(vec![b'x'; if number % 3 == 0 { 900 } else { 10 }]));
        client.publish_all("events", bodies).await.expect("the stream takes them");

        for (prefetch, bytes) in [(1, 0), (2, 0), (7, 0), (0, 0), (50, 1_000), (50, 1)] {
            let options = ConsumeOptions::new()
                .prefetch(prefetch)
                .prefetch_bytes(bytes)
                .start_at(StartAt::Beginning);
            let mut reader = client.consume("events", options).await.expect("a stream to read");
            for seq in 0..MESSAGES as u64 {
                let delivery = next(&mut reader).await;
                assert_eq!(
                    (delivery.seq, delivery.lease_id()),
                    (seq, None),
                    "prefetch {prefetch}, {bytes} bytes"
                );
                delivery.ack_confirmed().await.expect("there is nothing to confirm");
            }
            reader.close().await.expect("connected");
        }
        assert_eq!(client.queue_info("events").await.expect("it exists").groups, []);
    })
    .await;
}

#[tokio::test]
async fn groups_are_created_moved_committed_and_deleted() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        client.create_queue("events", stream()).await.expect("a new stream");
        publish(&client, "events", 5).await;
        client.create_group("events", "g", StartAt::Offset(1)).await.expect("a new group");
        let floor =
            async || client.queue_info("events").await.expect("it exists").groups[0].ack_floor;
        assert_eq!(floor().await, 1);

        client.ack_through("events", "g", 3).await.expect("a stream");
        assert_eq!(floor().await, 4);
        client.seek_group("events", "g", StartAt::Beginning).await.expect("it exists");
        assert_eq!(floor().await, 0);
        let peeked = client.peek("events", 3, 9).await.expect("it exists");
        assert_eq!(peeked.iter().map(|message| message.seq).collect::<Vec<_>>(), [3, 4]);

        client.delete_group("events", "g").await.expect("it exists");
        publish(&client, "jobs", 1).await;
        client.create_group("jobs", "g", StartAt::End).await.expect("a new group");
        let code = |result: Result<(), Error>| result.expect_err("it is refused").code();
        assert_eq!(
            code(client.create_group("jobs", "g", StartAt::End).await),
            Some(ErrorCode::GroupExists)
        );
        assert_eq!(code(client.ack_through("jobs", "g", 0).await), Some(ErrorCode::WrongMode));
        assert_eq!(
            code(client.seek_group("events", "g", StartAt::End).await),
            Some(ErrorCode::GroupNotFound)
        );
        assert_eq!(code(client.delete_queue("nothing").await), Some(ErrorCode::QueueNotFound));
        assert_eq!(client.purge_queue("jobs").await.expect("it exists"), 1);
    })
    .await;
}

#[tokio::test]
async fn publish_options_take_effect_on_the_broker() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        let publisher = client.publisher("q");
        let options = || {
            PublishOptions::new().header("tenant", "eu").ordering_key("k").idempotency_key("once")
        };
        let first =
            publisher.publish(Message::new("a").with(options())).await.expect("a first one");
        let second =
            publisher.publish(Message::new("b").with(options())).await.expect("a second one");
        assert_eq!((first.duplicate, second.duplicate, second.id), (false, true, first.id));

        let delivery = fetch(&client, "q", FetchOptions::default()).await.remove(0);
        assert_eq!(
            (text(&delivery), delivery.headers.get("tenant"), delivery.ordering_key.as_deref()),
            ("a", Some("eu"), Some("k"))
        );
        delivery.ack().expect("the lease is good");

        let later = std::time::SystemTime::now() + Duration::from_secs(3600);
        let delayed =
            publisher.publish(Message::new("later").deliver_at(later)).await.expect("it may wait");
        assert_eq!(delayed.seq, None);
        let too_large = Message::new(vec![0; 2 * 1024 * 1024]);
        let refused = publisher
            .publish_atomic([Message::new("good"), too_large])
            .await
            .expect_err("all or none");
        assert_eq!(refused.code(), Some(ErrorCode::MessageTooLarge));
        assert_eq!(client.queue_info("q").await.expect("it exists").depth, 1, "the delayed one");
    })
    .await;
}

#[tokio::test]
async fn dead_letters_are_redriven_and_purged_by_filter() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        publish(&client, "q", 3).await;
        for (delivery, reason) in
            fetch(&client, "q", FetchOptions { max: 3, ..FetchOptions::default() })
                .await
                .into_iter()
                .zip(["a", "b", "c"])
        {
            delivery
                .settle_confirmed(Settlement::Reject { reason: reason.to_owned() })
                .await
                .expect("the lease is good");
        }

        let all = DeadLetterFilter::default();
        let page = client.dead_letters("q", &all, 0).await.expect("it has letters");
        assert_eq!((page.letters.len(), page.next_seq), (3, None));
        let one = DeadLetterFilter { id: Some(page.letters[1].id), ..all.clone() };
        let done = client.redrive("q", &one, &RedriveTo::Group).await.expect("it goes back");
        assert_eq!((done.redriven, done.refused), (1, 0));
        assert_eq!(text(&fetch(&client, "q", FetchOptions::default()).await[0]), "m1");

        let oldest = DeadLetterFilter { max: Some(1), ..all.clone() };
        assert_eq!(client.purge_dead_letters("q", &oldest).await.expect("it has letters"), 1);
        let left = client.dead_letters("q", &all, 0).await.expect("it has one left").letters;
        assert_eq!((left.len(), &left[0].payload[..]), (1, &b"m2"[..]));
    })
    .await;
}
