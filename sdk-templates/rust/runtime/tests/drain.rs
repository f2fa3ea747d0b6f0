//! The rules of a stand-in that the shared cases cannot express.

use std::time::Duration;

use qwerq::testing::{self, StandIn};
use qwerq::{Ctx, Failure, JobOptions, Message, MissedRuns, Raw, ScheduleOptions};

use crate::photos::photos::v1::{Photo, Thumbnail};
use crate::photos::routers::{PhotosHandlers, PhotosRouter};

#[qwerq::consumer("notes")]
async fn shorten(Raw(note): Raw, ctx: Ctx) -> Result<(), Failure> {
    if !note.is_empty() {
        let publisher = ctx.client().publisher("notes");
        drop(publisher.submit(Message::new(note.slice(1..))).await?);
    }
    Ok(())
}

#[tokio::test]
async fn a_drain_runs_the_jobs_that_were_only_submitted() {
    let stand_in = StandIn::new().on_demand().worker(testing::worker(shorten));
    let (client, outbox) = stand_in.connect().await;
    drop(client.publisher("notes").submit(Message::new("abc")).await.unwrap());

    outbox.drain().await.unwrap();
    assert_eq!(outbox.published().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_stays_connected_while_months_pass() {
    let (client, outbox) = StandIn::new().connect().await;
    tokio::time::sleep(Duration::from_secs(200 * 86_400)).await;
    client.publish("notes", Message::new("")).await.unwrap();
    assert_eq!(outbox.published().len(), 1);
}

/// Records each job as a message.
struct Recording;

impl PhotosHandlers for Recording {
    async fn erase(&self, _: Photo, ctx: Ctx) -> Result<(), Failure> {
        ctx.client().publish("erased", Message::new("")).await?;
        Ok(())
    }

    async fn resize(&self, _: Photo, ctx: Ctx) -> Result<Thumbnail, Failure> {
        ctx.client().publish("resized", Message::new("")).await?;
        Ok(Thumbnail::default())
    }
}

#[tokio::test]
async fn a_drain_follows_the_weights_of_a_router() {
    let urgent = JobOptions::new().weight(10);
    let jobs = PhotosRouter::implement(Recording).job(PhotosRouter::RESIZE, urgent);
    let (client, outbox) = StandIn::new().on_demand().jobs(jobs).connect().await;
    for queue in ["photos.erase", "photos.resize"].repeat(30) {
        client.publish(queue, Message::new("")).await.unwrap();
    }

    outbox.drain().await.unwrap();
    let first_jobs = outbox.published().into_iter().skip(60).take(22);
    assert_eq!(first_jobs.filter(|record| record.queue == "resized").count(), 20);
}

#[tokio::test]
async fn a_listed_schedule_has_its_options() {
    let (client, _outbox) = StandIn::new().connect().await;
    let queue = client.queue::<crate::photos::contracts::PhotosErase>();
    let jitter = Duration::from_secs(5);
    let options =
        ScheduleOptions::cron("0 3 * * *").missed(MissedRuns::All).jitter(jitter).priority(0);
    queue.upsert_schedule("nightly", &Photo::default(), options).await.unwrap();

    let listed = queue.schedules().await.unwrap().remove(0);
    assert_eq!((listed.missed, listed.jitter), (MissedRuns::All, Some(jitter)));
    assert_eq!((listed.priority, listed.ordering_key), (Some(0), None));
}
