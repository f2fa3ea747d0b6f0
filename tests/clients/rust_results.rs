//! Status, progress, results, unique keys and parts of the Rust client with a real broker.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use qwerq::{
    App, Client, ConsumeOptions, Ctx, Ending, ErrorCode, Failure, MessageId, Progress,
    PublishOptions, Stage, State,
};
use tokio::sync::Semaphore;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stderr};
use crate::support::patience::{awaited, until_awaited};

const HOUR: Duration = Duration::from_secs(3600);

#[qwerq::queue("reports", result = Report, schema = "sdk-templates/rust/runtime/tests/reports")]
#[derive(Clone, PartialEq)]
struct ReportRequest {
    month: String,
}

#[qwerq::message("shop.v1.Report", schema = "sdk-templates/rust/runtime/tests/reports")]
#[derive(Clone, PartialEq)]
struct Report {
    orders: u32,
}

#[qwerq::queue("pages", schema = "sdk-templates/rust/runtime/tests/reports")]
#[derive(Clone, PartialEq)]
struct Page {
    number: u32,
}

/// Finishes when the test adds a permit. For a fan-in, the result encodes the outcomes of the
/// parts.
#[qwerq::consumer("reports", schema = "sdk-templates/rust/runtime/tests/reports")]
async fn build(
    request: ReportRequest,
    ctx: Ctx,
    State(go_on): State<Arc<Semaphore>>,
) -> Result<Report, Failure> {
    if let Some(parts) = ctx.parts() {
        return Ok(Report { orders: parts.acknowledged * 100 + parts.failed * 10 + parts.missing });
    }
    if request.month.is_empty() {
        return Err(Failure::reject("which month?"));
    }
    for percent in 0..=63 {
        ctx.progress(percent, "counting")?;
    }
    go_on.acquire().await?.forget();
    Ok(Report { orders: 7 })
}

#[qwerq::consumer("pages", schema = "sdk-templates/rust/runtime/tests/reports")]
async fn render(page: Page) -> Result<(), Failure> {
    if page.number == 2 { Err(Failure::reject("no such page")) } else { Ok(()) }
}

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("sdk-templates/rust/runtime/tests/reports")
}

/// A broker with the fixture's contracts, on which `reports` keeps records.
fn broker() -> Broker {
    let broker = Broker::start(&[]);
    let applied = broker.command(&["apply"]).current_dir(fixture()).finish();
    assert!(applied.status.success(), "{}", stderr(&applied));
    run_ok(&broker, &["queue", "update", "reports", "--keep-finished", "1h"]);
    broker
}

async fn connect(broker: &Broker) -> Client {
    Client::connect(broker.broker()).await.expect("the broker is there")
}

/// Runs both workers on a connection of their own.
async fn work(broker: &Broker) -> Arc<Semaphore> {
    let go_on = Arc::new(Semaphore::new(0));
    let app =
        App::new(connect(broker).await).state(Arc::clone(&go_on)).worker(build).worker(render);
    tokio::spawn(app.run_until(std::future::pending()));
    go_on
}

fn month(month: &str) -> ReportRequest {
    ReportRequest { month: month.to_owned() }
}

#[test]
fn the_fixtures_generated_files_are_up_to_date() {
    let checked = Command::new(binary()).args(["gen", "--check"]).current_dir(fixture()).finish();
    assert!(checked.status.success(), "{}", stderr(&checked));
}

#[tokio::test]
async fn a_worker_does_not_start_on_a_strict_queue_without_its_result_type() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "reports", "--schema-mode", "strict"]);
    let app = App::new(connect(&broker).await).state(Arc::new(Semaphore::new(0))).worker(build);
    let error = awaited("the app ends", app.run_until(std::future::pending()))
        .await
        .expect_err("the broker refuses it");
    assert!(format!("{error:?}").contains("has no result type"), "{error:?}");
}

#[tokio::test]
async fn another_client_sees_the_progress_and_gets_the_result_or_the_error() {
    awaited("the next answer comes", async {
        let broker = broker();
        let publisher = connect(&broker).await.queue::<ReportRequest>();
        let id = publisher.publish(&month("may")).await.expect("the broker takes it").id;
        let reports = connect(&broker).await.result_queue::<ReportRequest>();
        assert_eq!(reports.status(id, None).await.expect("it answers").state, Stage::Waiting);

        let go_on = work(&broker).await;
        let last = Some(Progress::new(63, "counting"));
        until_awaited("the last report arrives", async || {
            reports.status(id, None).await.expect("it answers").progress == last
        })
        .await;
        let early = reports
            .wait(id, Duration::from_millis(30), None)
            .await
            .expect_err("the handler still runs");
        assert_eq!(early.code(), Some(ErrorCode::Timeout));

        go_on.add_permits(1);
        assert_eq!(
            reports.wait(id, HOUR, None).await.expect("it is done"),
            Some(Report { orders: 7 })
        );

        let status = reports.status(id, None).await.expect("it answers");
        assert_eq!(
            (status.state, status.outcome, status.attempt),
            (Stage::Finished, Some(Ending::Acknowledged), 1)
        );
        assert_eq!((status.result, status.progress), (Some(Report { orders: 7 }), None));

        let id = publisher.publish(&month("")).await.expect("the broker takes it").id;
        let failed = reports.wait(id, HOUR, None).await.expect_err("it is rejected");
        assert!(
            failed.code() == Some(ErrorCode::MessageFailed)
                && failed.to_string().contains("which month?"),
            "{failed}"
        );

        let unknown = reports
            .wait(MessageId([9; 16]), HOUR, None)
            .await
            .expect_err("nobody has published it");
        assert_eq!(unknown.code(), Some(ErrorCode::MessageNotFound));
    })
    .await;
}

#[tokio::test]
async fn wait_returns_for_every_outcome_of_a_message() {
    awaited("the next answer comes", async {
        let broker = broker();
        let client = connect(&broker).await;
        let reports = client.result_queue::<ReportRequest>();
        let mut requests = reports.consume(ConsumeOptions::new()).await.expect("it opens");
        let mut next = async || {
            reports.publish(&month("may")).await.expect("the broker takes it");
            let request = requests.next().await.expect("it goes on").expect("it decodes");
            (request.delivery.id, request)
        };
        let (id, request) = next().await;
        request.ack().expect("an ack never fails");
        assert_eq!(
            reports.wait(id, HOUR, None).await.expect("an ack without a result is valid"),
            None
        );

        let (id, request) = next().await;
        reports.ack(request, &Report::default()).expect("it is small");
        assert_eq!(
            reports.wait(id, HOUR, None).await.expect("a result may have no bytes"),
            Some(Report::default())
        );
        for (wrong, code) in [
            (vec![0xff], ErrorCode::SchemaViolation),
            (vec![0; 70_000], ErrorCode::MessageTooLarge),
        ] {
            let (id, request) = next().await;
            assert_eq!(
                request
                    .delivery
                    .ack_with_confirmed(wrong)
                    .await
                    .expect_err("it is no report")
                    .code(),
                Some(code)
            );
            assert_eq!(
                reports.wait(id, HOUR, None).await.expect_err("it is a dead letter").code(),
                Some(ErrorCode::MessageFailed)
            );
        }

        // An oversized result causes a dead letter even under `retry-forever`.
        run_ok(&broker, &["queue", "update", "reports", "--on-failure", "retry-forever"]);
        let (id, request) = next().await;
        request.delivery.ack_with(vec![0; 70_000]).expect_err("it is too large");
        let failed = reports.wait(id, HOUR, None).await.expect_err("it is a dead letter");
        assert!(failed.to_string().contains("70000 bytes"), "{failed}");

        let later = PublishOptions::new().delay(HOUR).delay_key("june");
        let id = reports.publish_with(&month("june"), later).await.expect("the broker takes it").id;
        let (removed, _) = tokio::join!(reports.wait(id, HOUR, None), reports.cancel("june"));
        assert_eq!(removed.expect_err("it was cancelled").code(), Some(ErrorCode::MessageNotFound));
        let pages = client.queue::<Page>();
        let id = pages.publish(&Page { number: 1 }).await.expect("the broker takes it").id;
        assert_eq!(
            pages.wait(id, HOUR, None).await.expect_err("`pages` keeps no records").code(),
            Some(ErrorCode::RecordsOff)
        );
    })
    .await;
}

#[tokio::test]
async fn unique_keys_longest_delays_and_parts_reach_the_broker() {
    awaited("the next answer comes", async {
        let broker = broker();
        let client = connect(&broker).await;
        let reports = client.result_queue::<ReportRequest>();
        let pages = client.queue::<Page>();
        for is_duplicate in [false, true] {
            let published = pages
                .publish_with(&Page { number: 9 }, PublishOptions::new().unique_key("9"))
                .await;
            assert_eq!(published.expect("the broker takes it").duplicate, is_duplicate);
        }

        let all: Vec<Page> = (0..4).map(|number| Page { number }).collect();
        let after = reports
            .after_parts(&month("may"), "may", HOUR)
            .accept_failures()
            .with(PublishOptions::new().idempotency_key("may"));
        let set = pages.publish_parts(&all, after.clone()).await.expect("the broker takes them");
        let again = pages.publish_parts(&all, after).await.expect("a repeat is no error");
        assert!(
            again.after.id == set.after.id && again.parts.iter().all(|part| part.duplicate),
            "{again:?}"
        );

        work(&broker).await.add_permits(1);
        assert_eq!(
            reports.wait(set.after.id, HOUR, None).await.expect("it follows"),
            Some(Report { orders: 310 })
        );

        let strict =
            pages.publish_parts(&all, reports.after_parts(&month("may"), "strict", HOUR)).await;
        let failed = reports
            .wait(strict.expect("the broker takes them").after.id, HOUR, None)
            .await
            .expect_err("a page is rejected");
        assert!(failed.to_string().contains("only 3 of 4 parts succeeded"), "{failed}");

        let soon = PublishOptions::new()
            .delay(HOUR)
            .delay_key("june")
            .max_delay(Duration::from_millis(10));
        let id = reports.publish_with(&month("june"), soon).await.expect("the broker takes it").id;
        assert_eq!(
            reports.wait(id, HOUR, None).await.expect("it does not wait an hour"),
            Some(Report { orders: 7 })
        );
    })
    .await;
}
