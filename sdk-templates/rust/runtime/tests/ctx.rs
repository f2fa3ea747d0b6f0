//! What surrounds an attempt: the client in its `Ctx`, its span, and the connection while it blocks.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::future::pending;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use qwerq::proto::{Opcode, wire};
use qwerq::testing::{self, Parcel, StandIn};
use qwerq::{App, ConnectionState, ConsumeOptions, Ctx, Failure, Message, Raw, Settlement, State};

use crate::support::log::LINES;
use crate::support::{connected, message, payloads};

/// Returns the lines that this test has logged and that contain `text`.
fn logged(text: &str) -> Vec<String> {
    let lines = LINES.lock().unwrap();
    let own = lines.iter().filter(|(thread, _)| *thread == thread::current().id());
    own.map(|(_, line)| line.clone()).filter(|line| line.contains(text)).collect()
}

#[qwerq::consumer("uploads")]
async fn scan(Raw(upload): Raw, ctx: Ctx) -> Result<(), Failure> {
    tracing::info!("scanning");
    ctx.client().publish("scanned", Message::new(upload)).await?;
    Ok(())
}

#[tokio::test]
async fn a_handler_publishes_through_the_client_of_its_app() {
    let (client, mut peer, _broker) = connected().await;
    tokio::spawn(App::new(client).worker(scan).run_until(pending()));
    let subscription = peer.consume_ack().await.subscription;
    peer.deliver(subscription, [1]).await;

    let (id, publish) = peer.publish().await;
    assert_eq!(publish.queue, "scanned");
    peer.publish_ack(id, 1, 1).await;
    peer.expect::<wire::Settle>(Opcode::Ack).await;

    let lines = logged("scanning");
    assert!(lines[0].contains(r#"job{queue="uploads" id="#), "{lines:?}");
    assert!(lines[0].contains(" attempt=1}"), "{lines:?}");
}

#[tokio::test]
async fn a_test_worker_uses_the_client_that_it_is_given() {
    let (client, outbox) = StandIn::new().connect().await;
    let handled = testing::worker(scan).client(client).deliver(Parcel::raw("a.png")).await;
    assert_eq!(handled.settlement, Settlement::Ack);
    assert_eq!(outbox.published()[0].message.payload, "a.png");

    let handled = testing::worker(scan).deliver(Parcel::raw("a.png")).await;
    let Settlement::Nack { reason, .. } = handled.settlement else { panic!("{handled:?}") };
    assert!(reason.contains("`TestWorker::client`"), "{reason}");
}

#[tokio::test]
async fn a_worker_in_a_stand_in_uses_its_client_and_is_dropped_with_it() {
    let state = Arc::new(());
    let worker = testing::worker(scan).state(Arc::clone(&state));
    let (client, outbox) = StandIn::new().worker(worker).connect().await;
    client.publish("uploads", message("a.png")).await.unwrap();
    while outbox.published().len() < 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(outbox.published()[1].queue, "scanned");

    drop(client);
    while Arc::strong_count(&state) > 1 {
        tokio::task::yield_now().await;
    }
}

type Kept = Arc<Mutex<Option<Ctx>>>;

#[qwerq::consumer("uploads")]
async fn keep(_: Raw, ctx: Ctx, State(kept): State<Kept>) -> Result<(), Failure> {
    *kept.lock().unwrap() = Some(ctx);
    pending().await
}

#[tokio::test(start_paused = true)]
async fn a_job_cut_off_by_the_grace_is_logged_and_its_ctx_keeps_no_client_open() {
    let (client, mut peer, _broker) = connected().await;
    let kept = Kept::default();
    let app = App::new(client).state(Arc::clone(&kept)).worker(keep).grace(Duration::from_secs(1));
    let running = tokio::spawn(app.run_until(tokio::time::sleep(Duration::from_secs(1))));
    let subscription = peer.consume_ack().await.subscription;
    peer.deliver(subscription, [7]).await;
    let _ = running.await.unwrap();

    let lines = logged("of queue uploads is cancelled: the service stopped");
    assert!(lines.len() == 1 && lines[0].contains("seq=7"), "{lines:?}");
    let ctx = kept.lock().unwrap().take().unwrap();
    assert_eq!(ctx.client().state(), ConnectionState::Closed);
}

/// Blocks a thread until the sender is dropped.
type Blocker = Arc<Mutex<mpsc::Receiver<()>>>;

#[qwerq::consumer("uploads")]
async fn render(_: Raw, ctx: Ctx, State(blocker): State<Blocker>) -> Result<(), Failure> {
    // Wait for a reply, so that the connection's task is idle.
    ctx.client().publish("steps", message("first")).await?;
    if ctx.seq() == 1 {
        ctx.progress(10, "rendering")?;
    } else {
        drop(ctx.client().submit("steps", message("second")).await?);
    }
    let _ = blocker.lock().unwrap().recv();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_blocks_right_after_a_call_does_not_stall_the_connection() {
    for (seq, expected) in [(1, Opcode::Progress), (2, Opcode::Publish)] {
        let (client, mut peer, _broker) = connected().await;
        let (_blocks_until_dropped, blocker) = mpsc::channel::<()>();
        let app = App::new(client).state(Arc::new(Mutex::new(blocker))).worker(render);
        tokio::spawn(app.run_until(pending()));
        let subscription = peer.consume_ack().await.subscription;
        peer.deliver(subscription, [seq]).await;
        let (id, _) = peer.publish().await;
        peer.publish_ack(id, 1, 1).await;

        assert_eq!(Opcode::from_u8(peer.frame().await.unwrap().opcode), Some(expected));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loop_that_blocks_right_after_an_ack_does_not_stall_the_connection() {
    let (client, mut peer, _broker) = connected().await;
    let (_blocks_until_dropped, blocker) = mpsc::channel::<()>();
    tokio::spawn(async move {
        let mut uploads = client.consume("uploads", ConsumeOptions::new()).await.unwrap();
        let upload = uploads.next().await.unwrap().unwrap();
        client.publish("steps", message("first")).await.unwrap();
        upload.ack().unwrap();
        let _ = blocker.recv();
    });
    let subscription = peer.consume_ack().await.subscription;
    peer.deliver(subscription, [1]).await;
    let (id, publish) = peer.publish().await;
    assert_eq!(payloads(&publish), ["first"]);
    peer.publish_ack(id, 1, 1).await;

    peer.expect::<wire::Settle>(Opcode::Ack).await;
}
