//! Unique keys, `max_delay` and parts against a scripted broker, and without one.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::time::Duration;

use qwerq::proto::{Opcode, wire};
use qwerq::testing::{self, Parcel, StandIn};
use qwerq::{Client, Ctx, Error, ErrorCode, Failure, PartsError, PublishOptions, Stage};

use crate::shop::{Page, Report, ReportRequest, month};
use crate::support::{Peer, broker, hello_ack, message, payloads, publish_ack, refused, stored};

const HOUR: Duration = Duration::from_secs(3600);

async fn connected_with(features: &[&str]) -> (Client, Peer) {
    let (dial, mut broker) = broker();
    let ack = wire::HelloAck {
        features: features.iter().map(|feature| (*feature).to_owned()).collect(),
        ..hello_ack()
    };
    let (client, peer) =
        tokio::join!(Client::builder("test").dial(dial).connect(), broker.accept_with(ack));
    (client.unwrap(), peer)
}

#[qwerq::consumer("pages", schema = "tests/reports")]
async fn render(page: Page) -> Result<(), Failure> {
    if page.number == 2 { Err(Failure::reject("no such page")) } else { Ok(()) }
}

#[qwerq::consumer("reports", schema = "tests/reports")]
async fn assemble(_request: ReportRequest, ctx: Ctx) -> Result<Report, Failure> {
    let parts = ctx.parts().ok_or_else(|| Failure::reject("no parts"))?;
    Ok(Report {
        orders: parts.count * 1000 + parts.acknowledged * 100 + parts.failed * 10 + parts.missing,
    })
}

#[tokio::test(start_paused = true)]
async fn in_a_stand_in_the_message_follows_its_parts() {
    let (client, _) = StandIn::new()
        .worker(testing::worker(render))
        .worker(testing::worker(assemble))
        .connect()
        .await;
    let reports = client.result_queue::<ReportRequest>();
    for (count, orders) in [(4, 4310), (0, 0)] {
        let pages: Vec<Page> = (0..count).map(|number| Page { number }).collect();
        let set = client
            .queue::<Page>()
            .publish_parts(
                &pages,
                reports.after_parts(&month("may"), "may", HOUR).accept_failures(),
            )
            .await
            .unwrap();
        assert_eq!(reports.wait(set.after.id, HOUR, None).await.unwrap(), Some(Report { orders }));
    }
    let handled = testing::worker(assemble).deliver(Parcel::of(&month("may")).parts(1, 2, 3)).await;
    assert_eq!(handled.decode().unwrap(), Some(Report { orders: 6123 }));
}

#[tokio::test]
async fn a_stand_in_knows_unique_keys_and_repeated_sets() {
    let (client, outbox) = StandIn::new().connect().await;
    let first = client.publish("q", message("a").unique_key("7")).await.unwrap();
    let second = client.publish("q", message("b").unique_key("7")).await.unwrap();
    assert_eq!(
        (first.duplicate, second.duplicate, second.id, outbox.published().len()),
        (false, true, first.id, 1)
    );
    let queue = client.publisher("q");
    for is_repeat in [false, true] {
        let set = queue
            .publish_parts([message("part")], queue.after_parts(message("after"), "set", HOUR))
            .await
            .unwrap();
        assert_eq!((set.after.duplicate, set.parts[0].late), (is_repeat, false));
        assert_eq!(
            client.message_status("q", set.after.id, None).await.unwrap().state,
            Stage::Delayed
        );
    }
    assert!(client.cancel("q", "set").await.unwrap());
    let late = message("late").with(PublishOptions::new().part_of("q", "set", 0, Some(first.id)));
    assert!(client.publish("q", late).await.unwrap().late);
}

#[tokio::test]
async fn parts_name_the_message_that_the_broker_has_confirmed() {
    let (client, mut peer) = connected_with(&[]).await;
    let after =
        client.publisher("reports").after_parts(message("after"), "may", HOUR).group("render");
    let (pages, after) =
        (client.publisher("pages"), after.with(PublishOptions::new().idempotency_key("K")));
    let (result, ()) = tokio::join!(
        pages.publish_parts([message("a"), message("b").idempotency_key("own")], after),
        async {
            let (id, publish) = peer.publish().await;
            let [item] = &publish.items[..] else { panic!("{publish:?}") };
            assert_eq!(
                (&*publish.queue, &*item.delay_key, item.delay_ms, &*item.idempotency_key),
                ("reports", "may", Some(3_600_000), "K")
            );
            assert_eq!(
                item.parts.as_ref().map(|parts| (parts.count, &*parts.group)),
                Some((2, "render"))
            );
            peer.publish_ack(id, 7, 1).await;
            let (id, publish) = peer.publish().await;
            for ((item, key), index) in publish.items.iter().zip(["K/0", "own"]).zip(0..) {
                let part = wire::Part {
                    queue: "reports".to_owned(),
                    delay_key: "may".to_owned(),
                    index,
                    id: stored(7).id,
                };
                assert_eq!((item.part.as_deref(), &*item.idempotency_key), (Some(&part), key));
            }
            peer.send(
                Opcode::PublishAck,
                id,
                &publish_ack(vec![stored(0), refused(ErrorCode::QueueFull.with("full"))]),
            )
            .await;
        }
    );
    assert!(
        matches!(&result, Err(PartsError::Parts { error, .. }) if error.first().0 == 1),
        "{result:?}"
    );
}

#[tokio::test]
async fn nothing_is_sent_of_a_set_with_a_wrong_part() {
    let (client, mut peer) = connected_with(&[]).await;
    let queue = client.publisher("q");
    for (parts, code) in [
        (vec![message("a"), message("b").priority(10)], ErrorCode::InvalidArgument),
        (vec![message("a").unique_key("k")], ErrorCode::InvalidArgument),
    ] {
        let error = queue
            .publish_parts(parts, queue.after_parts(message("after"), "set", HOUR))
            .await
            .unwrap_err();
        assert_eq!(Error::from(error).code(), Some(code));
    }
    let _receipt = queue.submit(message("next")).await.unwrap();
    assert_eq!(payloads(&peer.publish().await.1), ["next"]);
}

#[tokio::test]
async fn a_cluster_reports_the_duplicate_of_a_unique_key() {
    let (client, mut peer) = connected_with(&["cluster"]).await;
    let (published, ()) = tokio::join!(client.publish("q", message("a").unique_key("k")), async {
        let (id, publish) = peer.publish().await;
        assert!(!publish.items[0].idempotency_key.is_empty(), "the client adds a key of its own");
        peer.send(
            Opcode::PublishAck,
            id,
            &publish_ack(vec![wire::PublishResult { duplicate: true, ..stored(0) }]),
        )
        .await;
    });
    assert!(published.unwrap().duplicate);
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_dead_letters_a_message_whose_part_fails() {
    let (client, _) = StandIn::new()
        .worker(testing::worker(render))
        .worker(testing::worker(assemble))
        .connect()
        .await;
    let reports = client.result_queue::<ReportRequest>();
    for (number, expected) in
        [(1, Ok(Some(Report { orders: 1100 }))), (2, Err(Some(ErrorCode::MessageFailed)))]
    {
        let after = reports.after_parts(&month("may"), "may", HOUR);
        let set = client.queue::<Page>().publish_parts(&[Page { number }], after).await.unwrap();
        assert_eq!(
            reports.wait(set.after.id, HOUR, None).await.map_err(|error| error.code()),
            expected
        );
    }
}
