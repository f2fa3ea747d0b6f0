//! Progress, results and `wait` against a scripted broker, and without one.
//! `tests/clients/rust_results.rs` of the workspace has a real one.

use std::time::Duration;

use qwerq::proto::{Opcode, RESULT_BYTES_MAX, wire};
use qwerq::testing::{self, Parcel, StandIn};
use qwerq::{
    App, ConsumeOptions, Ctx, Ending, ErrorCode, Failure, MessageId, Progress, Raw, Settlement,
    Stage,
};
use tokio::time::Instant;

use crate::shop::{Report, ReportRequest, month};
use crate::support::{connected, delivered, message, seqs};

const HOUR: Duration = Duration::from_secs(3600);

#[qwerq::consumer("reports", schema = "tests/reports")]
async fn build(request: ReportRequest, ctx: Ctx) -> Result<Report, Failure> {
    ctx.progress(50, "counting")?;
    match request.month.as_str() {
        "" => Err(Failure::reject("which month?")),
        "busy" if ctx.attempt() < 3 => Err(Failure::retry("later")),
        _ => Ok(Report { orders: 7 }),
    }
}

#[qwerq::consumer("reports", schema = "tests/reports")]
async fn archive(_request: ReportRequest) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::consumer("bytes")]
async fn echo(bytes: Raw) -> Result<Raw, Failure> {
    Ok(bytes)
}

#[tokio::test]
async fn a_test_sees_the_result_and_the_progress_of_a_handler() {
    let handled = testing::worker(build).send(&month("may")).await;
    assert_eq!(
        (handled.decode().unwrap(), handled.progress),
        (Some(Report { orders: 7 }), vec![Progress::new(50, "counting")])
    );
    assert_eq!(testing::worker(build).send(&month("")).await.result, None);
    // A handler of the first kind acknowledges without a result, and no bytes are a result.
    let archived = testing::worker(archive).send(&month("may")).await;
    assert_eq!((archived.settlement, archived.result), (Settlement::Ack, None));
    assert_eq!(
        testing::worker(echo).deliver(Parcel::raw("")).await.result,
        Some(qwerq::Bytes::new())
    );
}

#[tokio::test]
async fn a_result_above_the_limit_is_rejected_at_once() {
    let echo = testing::worker(echo);
    assert_eq!(
        echo.deliver(Parcel::raw(vec![0; RESULT_BYTES_MAX])).await.settlement,
        Settlement::Ack
    );
    let handled = echo.deliver(Parcel::raw(vec![0; RESULT_BYTES_MAX + 1])).await;
    assert!(
        matches!(&handled.settlement, Settlement::Reject { reason } if reason.contains("65537 bytes")),
        "{handled:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_runs_workers_for_whoever_waits() {
    let (client, _) = StandIn::new().worker(testing::worker(build)).connect().await;
    let reports = client.result_queue::<ReportRequest>();
    let id = reports.publish(&month("busy")).await.unwrap().id;
    assert_eq!(reports.wait(id, HOUR, None).await.unwrap(), Some(Report { orders: 7 }));
    let status = reports.status(id, None).await.unwrap();
    assert_eq!(
        (status.state, status.outcome, status.attempt),
        (Stage::Finished, Some(Ending::Acknowledged), 3)
    );

    let id = reports.publish(&month("")).await.unwrap().id;
    let failed = reports.wait(id, HOUR, None).await.unwrap_err();
    assert_eq!(
        (failed.code(), failed.refusal().unwrap().detail("error")),
        (Some(ErrorCode::MessageFailed), Some("which month?"))
    );
    assert_eq!(
        reports.wait(MessageId([9; 16]), HOUR, None).await.unwrap_err().code(),
        Some(ErrorCode::MessageNotFound)
    );
}

#[tokio::test(start_paused = true)]
async fn progress_is_throttled_and_the_last_report_is_not_lost() {
    let (client, mut peer, _broker) = connected().await;
    let (subscription, consume) =
        tokio::join!(client.consume("q", ConsumeOptions::new()), peer.consume_ack());
    peer.deliver(consume.subscription, [1]).await;
    let mut subscription = subscription.unwrap();
    let delivery = subscription.next().await.unwrap().unwrap();
    delivery.progress(0, "begun").unwrap();
    let (id, first) = peer.expect::<wire::Progress>(Opcode::Progress).await;
    assert_eq!(
        (id, first.percent, &*first.text, &first.lease_id[..]),
        (None, 0, "begun", &delivery.lease_id().unwrap()[..])
    );
    let began = Instant::now();
    (1..=200).for_each(|percent| delivery.progress(percent, &"ä".repeat(200)).unwrap());
    let (_, last) = peer.expect::<wire::Progress>(Opcode::Progress).await;
    assert_eq!((last.percent, last.text), (100, "ä".repeat(128)));
    assert!((250..300).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());

    // A report that still waits ends with its lease.
    delivery.progress(1, "late").unwrap();
    delivery.ack().unwrap();
    peer.expect::<wire::Settle>(Opcode::Ack).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let _receipt = client.submit("q", message("next")).await.unwrap();
    peer.publish().await;
}

#[tokio::test]
async fn equal_results_are_acknowledged_separately() {
    let (client, mut peer, _broker) = connected().await;
    let (subscription, consume) =
        tokio::join!(client.consume("q", ConsumeOptions::new()), peer.consume_ack());
    peer.deliver(consume.subscription, [1, 2]).await;
    let mut subscription = subscription.unwrap();
    for delivery in [subscription.next().await, subscription.next().await] {
        delivery.unwrap().unwrap().ack_with("same").unwrap();
    }
    for seq in [1, 2] {
        let (_, ack) = peer.expect::<wire::Settle>(Opcode::Ack).await;
        assert_eq!((seqs(&ack), ack.result.as_deref()), (vec![seq], Some(&b"same"[..])));
    }
}

#[tokio::test]
async fn an_oversized_result_is_omitted_and_the_ack_has_the_reason() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).worker(echo).run_until(std::future::pending()));
    let subscription = peer.consume_ack().await.subscription;
    let messages =
        vec![wire::Delivered { payload: vec![0; RESULT_BYTES_MAX + 1].into(), ..delivered(1) }];
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver { subscription, messages, ..wire::Deliver::default() },
    )
    .await;
    let (_, ack) = peer.expect::<wire::Settle>(Opcode::Ack).await;
    assert!(
        ack.result == Some(qwerq::Bytes::new()) && ack.reason.contains("65537 bytes"),
        "{ack:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_wait_backs_off_and_outlasts_its_connection() {
    let (client, mut peer, mut broker) = connected().await;
    let waiting =
        tokio::spawn(
            async move { client.wait("q", MessageId([1; 16]), HOUR, Some("billing")).await },
        );
    let status = |state: &str| wire::MessageStatusResponse {
        state: state.to_owned(),
        result: Some("done".into()),
        ..Default::default()
    };
    let began = Instant::now();
    for _ in 0..20 {
        let (id, question) = peer.expect::<wire::MessageStatus>(Opcode::MessageStatus).await;
        assert_eq!((&*question.group, question.waits), ("billing", true));
        peer.send(Opcode::MessageStatusResponse, id, &status("in-flight")).await;
    }
    assert!((5..20).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    peer.expect::<wire::MessageStatus>(Opcode::MessageStatus).await;
    drop(peer);
    let mut peer = broker.accept().await;
    let (id, _) = peer.expect::<wire::MessageStatus>(Opcode::MessageStatus).await;
    peer.send(Opcode::MessageStatusResponse, id, &status("finished")).await;
    assert_eq!(waiting.await.unwrap().unwrap().unwrap(), "done");
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_at_its_timeout_although_the_broker_is_silent() {
    let (client, _peer, _broker) = connected().await;
    let error =
        client.wait("q", MessageId([1; 16]), Duration::from_secs(2), None).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Timeout), "{error}");
}
