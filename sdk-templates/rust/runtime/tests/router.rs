//! Job routers from `qwer-q gen` and from `#[qwerq::jobs]`: their options, limits and test support.

use std::future::pending;
use std::time::Duration;

use qwerq::proto::{Opcode, wire};
use qwerq::{App, Ctx, Failure, JobOptions, Jobs, Settlement, SharedLimit, testing};

use crate::photos::photos::v1::{Photo, Thumbnail};
use crate::photos::routers::{PhotosHandlers, PhotosRouter};
use crate::support::connected;

/// Handlers that never return.
struct Busy;

impl PhotosHandlers for Busy {
    async fn erase(&self, _: Photo, _: Ctx) -> Result<(), Failure> {
        pending().await
    }

    async fn resize(&self, _: Photo, _: Ctx) -> Result<Thumbnail, Failure> {
        pending().await
    }
}

fn busy() -> Jobs<PhotosRouter> {
    PhotosRouter::implement(Busy)
}

/// Returns the CONSUME requests of `erase` and `resize`.
async fn subscriptions(add: impl FnOnce(App) -> App) -> [wire::Consume; 2] {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(add(App::new(client)).run_until(pending()));
    [peer.consume_ack().await, peer.consume_ack().await]
}

#[tokio::test]
async fn the_subscriptions_of_an_app_have_its_own_id() {
    let [erase, resize] = subscriptions(|app| app.jobs(busy())).await;
    let [other, _] = subscriptions(|app| app.jobs(busy())).await;
    assert_eq!(erase.worker, resize.worker);
    assert!(erase.worker != 0 && erase.worker != other.worker);
}

#[tokio::test]
async fn all_jobs_share_the_most_specific_limit() {
    let one = || JobOptions::new().concurrency(1);
    let gpu = || JobOptions::new().limit(&SharedLimit::new(8));
    // The limit and concurrency of `erase` and `resize`.
    for (app_limit, jobs, expected) in [
        (None, busy(), [(1, 1), (1, 1)]),
        (Some(3), busy(), [(3, 3), (3, 3)]),
        (Some(3), busy().concurrency(4), [(4, 4), (4, 4)]),
        (None, busy().job(PhotosRouter::ERASE, one()).concurrency(4), [(4, 1), (4, 4)]),
        (None, busy().concurrency(4).job(PhotosRouter::RESIZE, gpu()), [(4, 4), (8, 8)]),
        (None, busy().concurrency(4).with(gpu()), [(8, 4), (8, 4)]),
    ] {
        let [erase, resize] = subscriptions(|app| match app_limit {
            Some(limit) => app.jobs(jobs).concurrency(limit),
            None => app.jobs(jobs),
        })
        .await;
        assert_eq!(erase.shared_limit_id == resize.shared_limit_id, expected[0].0 == expected[1].0);
        assert_eq!([erase, resize].map(|job| (job.shared_limit, job.concurrency)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_overrides_the_routers_options_one_by_one() {
    let jobs = busy()
        .with(JobOptions::new().group("studio").timeout(Duration::from_secs(2)))
        .job(PhotosRouter::RESIZE, JobOptions::new().timeout(Duration::from_secs(1)));
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).jobs(jobs).run_until(pending()));

    for (job, timeout) in [(peer.consume_ack().await, "2s"), (peer.consume_ack().await, "1s")] {
        assert_eq!(job.group, "studio");
        let message = wire::Delivered {
            payload: qwerq::Bytes::new(),
            ..crate::support::delivered(job.subscription.into())
        };
        let deliver = wire::Deliver {
            subscription: job.subscription,
            messages: vec![message],
            ..Default::default()
        };
        peer.send(Opcode::Message, None, &deliver).await;
        let (_, nack) = peer.expect::<wire::Settle>(Opcode::Nack).await;
        assert!(nack.reason.ends_with(timeout), "{}", nack.reason);
    }
}

#[tokio::test]
async fn a_capped_concurrency_is_logged_with_the_limit_to_raise() {
    let jobs = || busy().job(PhotosRouter::RESIZE, JobOptions::new().concurrency(6));
    subscriptions(|app| app.jobs(jobs())).await;
    subscriptions(|app| app.jobs(jobs()).concurrency(2)).await;
    subscriptions(|app| app.jobs(jobs().concurrency(6))).await;

    let lines = crate::log::lines("queue photos.resize: concurrency 6 is capped");
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[0].contains("at 1 by a shared limit; raise the router's concurrency"));
    assert!(lines[1].contains("at 2 by a shared limit; raise the app's concurrency"));
}

#[tokio::test]
async fn a_job_tells_the_broker_its_weight() {
    let jobs = busy().job(PhotosRouter::RESIZE, JobOptions::new().weight(10));
    assert_eq!(subscriptions(|app| app.jobs(jobs)).await.map(|job| job.weight), [0, 10]);
}

/// Waits for a thumbnail while it erases a photo.
struct Nested;

impl PhotosHandlers for Nested {
    async fn erase(&self, _: Photo, ctx: Ctx) -> Result<(), Failure> {
        ctx.client().wait("photos.resize", ctx.id(), Duration::from_secs(1), None).await?;
        Ok(())
    }

    async fn resize(&self, _: Photo, _: Ctx) -> Result<Thumbnail, Failure> {
        pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_a_job_of_the_same_limit_names_the_deadlock() {
    let apart = JobOptions::new().limit(&SharedLimit::new(1));
    for (resize, is_named) in [(JobOptions::new(), true), (apart, false)] {
        let jobs = PhotosRouter::implement(Nested).job(PhotosRouter::RESIZE, resize);
        let (client, mut peer, _broker) = connected().await;
        tokio::spawn(App::new(client).jobs(jobs).run_until(pending()));
        let subscription = peer.consume_ack().await.subscription;
        peer.consume_ack().await;

        let job = wire::Delivered { payload: qwerq::Bytes::new(), ..crate::support::delivered(1) };
        let deliver = wire::Deliver { subscription, messages: vec![job], ..Default::default() };
        peer.send(Opcode::Message, None, &deliver).await;
        peer.expect::<wire::MessageStatus>(Opcode::MessageStatus).await;
        let (_, nack) = peer.expect::<wire::Settle>(Opcode::Nack).await;
        assert_eq!(nack.reason.contains("concurrency limit (1)"), is_named, "{}", nack.reason);
    }
}

#[qwerq::jobs("keywords", schema = "tests/photos")]
trait Keywords {
    async fn clone(&self, nothing: ()) -> Result<(), std::io::Error>;
    async fn pause_job(&self, photo: Photo) -> Result<(), String>;
    async fn self_job(&self, photo: Photo) -> Result<(), Failure>;
    async fn r#type(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure>;
}

struct Typist;

impl Keywords for Typist {
    async fn clone(&self, (): ()) -> Result<(), std::io::Error> {
        Err(std::io::Error::other("no space"))
    }

    async fn pause_job(&self, photo: Photo) -> Result<(), String> {
        Err(photo.id)
    }

    async fn self_job(&self, _: Photo) -> Result<(), Failure> {
        Ok(())
    }

    async fn r#type(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure> {
        Ok(Thumbnail { url: format!("{}/{}", ctx.queue(), photo.id) })
    }
}

#[tokio::test]
async fn each_method_of_the_macro_settles_its_own_job() {
    let nack = |reason: &str| Settlement::Nack { delay: None, reason: reason.to_owned() };
    for (job, expected) in [
        (KeywordsRouter::CLONE, nack("no space")),
        (KeywordsRouter::PAUSE_JOB, nack("cat")),
        (KeywordsRouter::SELF_JOB, Settlement::Ack),
    ] {
        let worker = testing::job(KeywordsRouter::implement(Typist), job);
        let handled = worker.send(&Photo { id: "cat".to_owned() }).await;
        assert_eq!((handled.settlement, handled.result), (expected, None));
        assert!(worker.deliver(testing::Parcel::raw(&b"\xff"[..])).await.undecodable);
    }
}

#[tokio::test]
async fn the_stand_in_runs_a_router_and_keeps_its_results() {
    let (client, _) =
        testing::StandIn::new().jobs(KeywordsRouter::implement(Typist)).connect().await;
    let queue = KeywordsRouter::new(&client).r#type();
    let id = queue.publish(&Photo { id: "cat".to_owned() }).await.unwrap().id;
    let thumbnail = queue.wait(id, Duration::from_secs(60), None).await.unwrap();
    assert_eq!(thumbnail.unwrap().url, "keywords.type/cat");
}

type GivenUp = tokio::sync::mpsc::UnboundedSender<String>;

#[qwerq::consumer("keywords.pause", dead_letters, schema = "tests/photos")]
async fn give_up(
    photo: Photo,
    info: qwerq::DeadLetterInfo,
    qwerq::State(given_up): qwerq::State<GivenUp>,
) -> Result<(), Failure> {
    given_up.send(format!("{} {} {} {}", photo.id, info.reason, info.attempts, info.error))?;
    Ok(())
}

#[tokio::test]
async fn the_stand_in_calls_the_dead_letter_handler_of_a_job_in_its_group() {
    let (given_up, mut calls) = tokio::sync::mpsc::unbounded_channel::<String>();
    let (client, outbox) = testing::StandIn::new()
        .worker(testing::worker(give_up).state(given_up))
        .jobs(KeywordsRouter::implement(Typist).with(JobOptions::new().group("studio")))
        .on_demand()
        .connect()
        .await;
    let queue = KeywordsRouter::new(&client).pause_job();
    queue.publish(&Photo { id: "cat".to_owned() }).await.unwrap();
    client.publish("keywords.pause", qwerq::Message::new(&b"\xff"[..])).await.unwrap();

    // The undecodable job fails too, and its dead letter is skipped.
    assert_eq!(outbox.drain().await.unwrap_err().failures.len(), 2);
    assert_eq!(calls.try_recv().unwrap(), "cat max-deliveries 30 cat");
    assert!(calls.is_empty());
}

/// Reads none of a photo's fields.
#[qwerq::message("photos.v1.Photo", subset, schema = "tests/photos")]
struct AnyPhoto {}

#[qwerq::jobs("photos", schema = "tests/photos")]
trait Counting {
    async fn erase(&self, photo: AnyPhoto) -> Result<(), Failure>;
    async fn resize(&self, photo: Photo) -> Result<Thumbnail, Failure>;
}

impl Counting for Busy {
    async fn erase(&self, _: AnyPhoto) -> Result<(), Failure> {
        pending().await
    }

    async fn resize(&self, _: Photo) -> Result<Thumbnail, Failure> {
        pending().await
    }
}

#[tokio::test]
async fn a_job_with_a_subset_tells_the_broker_which_fields_it_reads() {
    let [erase, resize] = subscriptions(|app| app.jobs(CountingRouter::implement(Busy))).await;
    assert_eq!(erase.reads, Some(wire::Reads { fields: Vec::new() }));
    assert_eq!(resize.reads, None);
}
