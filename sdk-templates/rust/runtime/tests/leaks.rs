//! A finished job, call or publish leaves no memory and no task behind, whatever its outcome.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::HashMap;
use std::future::pending;
use std::time::Duration;

use prost::Message as _;
use qwerq::proto::{ErrorCode, Opcode, wire};
use qwerq::worker::Batch;
use qwerq::{App, Client, ConsumeOptions, ContractInfo, Failure, Raw, Service, Status};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::support::{
    Peer, broker, connected, delivered, hello_ack, log, message, publish_ack, refused,
};

thread_local!(static ALLOCATED: Cell<isize> = const { Cell::new(0) });

/// Counts the bytes that each thread has allocated and not freed.
struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

#[expect(
    unsafe_code,
    reason = "the trait is unsafe to implement; every call goes to the system's allocator \
        unchanged"
)]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get().wrapping_add_unsigned(layout.size()));
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.set(ALLOCATED.get().wrapping_sub_unsigned(layout.size()));
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[qwerq::consumer("orders", timeout = "1h")]
async fn archive(_order: Raw) -> Result<(), Failure> {
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn memory_stays_flat_over_a_backlog_and_over_waits_that_time_out() {
    // The first quarter fills the client's buffer of recent settlements.
    const ROUNDS: u64 = 20_000;
    let (client, mut peer, _broker) = connected().await;
    let (idle, _) = tokio::join!(client.consume("idle", ConsumeOptions::new()), peer.consume_ack());
    let mut idle = idle.unwrap();
    tokio::spawn(App::new(client).worker(archive).run_until(pending()));
    let number = peer.consume_ack().await.subscription;
    let mut least = [isize::MAX; 4];
    for seq in 0..ROUNDS {
        peer.deliver(number, [seq]).await;
        assert!(tokio::time::timeout(Duration::from_millis(1), idle.next()).await.is_err());
        peer.expect::<wire::Settle>(Opcode::Ack).await;
        let quarter = &mut least[usize::try_from(seq * 4 / ROUNDS).unwrap()];
        *quarter = ALLOCATED.get().min(*quarter);
    }
    assert!(least[3] - least[1] < 16 * 1024, "{least:?}");
}

/// How a job or a call ends. The payload of each is its outcome.
const OUTCOMES: [&str; 7] = ["succeed", "fail", "panic", "hang", "cancel", "refuse", "disconnect"];

/// Longer than the timeouts of the handlers and the calls.
const LONG: Duration = Duration::from_secs(3);

thread_local!(static HANDLED: Cell<usize> = const { Cell::new(0) });

/// Acts out an outcome. Returns whether it is a success.
async fn act(outcome: &[u8]) -> bool {
    HANDLED.set(HANDLED.get() + 1);
    match outcome {
        b"succeed" => return true,
        b"fail" => {}
        // Unlike `panic!`, this adds nothing to the output that the test harness keeps.
        b"panic" => std::panic::resume_unwind(Box::new("as scripted")),
        _ => sleep(LONG).await,
    }
    false
}

#[qwerq::consumer("jobs", timeout = "1s")]
async fn job(outcome: Raw) -> Result<(), Failure> {
    if act(&outcome.0).await { Ok(()) } else { Err(Failure::retry("as scripted")) }
}

#[qwerq::consumer("batches", batch = 2, batch_wait = "1ms", timeout = "1s")]
async fn batch(outcomes: Batch<Raw>) -> Result<(), Failure> {
    for outcome in &outcomes {
        if !act(&outcome.body.0).await {
            return Err(Failure::retry("as scripted"));
        }
    }
    Ok(())
}

/// Plays the broker for one connection. It passes publishes and calls on to the client's own
/// subscriptions, and remembers nothing about them.
async fn relay(mut peer: Peer, seq: &mut u64) {
    let mut subscriptions: HashMap<String, u32> = HashMap::new();
    while let Some(frame) = peer.frame().await {
        let id = frame.request_id;
        match Opcode::from_u8(frame.opcode).unwrap() {
            Opcode::Consume => {
                let wire::Consume { subscription, queue, .. } =
                    wire::Consume::decode(frame.payload).unwrap();
                subscriptions.insert(queue, subscription);
                let group = "default".to_owned();
                let ack = wire::ConsumeAck { subscription, group, ..wire::ConsumeAck::default() };
                peer.send(Opcode::ConsumeAck, id, &ack).await;
            }
            Opcode::Publish => {
                let publish = wire::Publish::decode(frame.payload).unwrap();
                let payload = publish.items[0].payload.clone();
                *seq += 1;
                if let Some(&subscription) = subscriptions.get(&publish.queue) {
                    let job = wire::Delivered { payload: payload.clone(), ..delivered(*seq) };
                    let deliver =
                        wire::Deliver { subscription, messages: vec![job], ..Default::default() };
                    peer.send(Opcode::Message, None, &deliver).await;
                }

                // The handler starts meanwhile.
                sleep(Duration::from_millis(100)).await;
                if payload == "disconnect" {
                    return;
                }
                if payload == "cancel" {
                    let lease_ids = vec![delivered(*seq).lease_id];
                    let recall = wire::Recall { lease_ids, ended: "dropped".into(), cancel: true };
                    peer.send(Opcode::Recall, None, &recall).await;
                }
                if payload == "refuse" {
                    let ack = publish_ack(vec![refused(ErrorCode::QueueFull.with("as scripted"))]);
                    peer.send(Opcode::PublishAck, id, &ack).await;
                } else {
                    peer.publish_ack(id, *seq, 1).await;
                }
            }
            Opcode::Call => {
                let call = wire::Call::decode(frame.payload).unwrap();
                let is_disconnect = call.payload.ends_with(b"disconnect");
                let call_id = id.unwrap().to_be_bytes().to_vec().into();
                let subscription = subscriptions[&call.queue];
                peer.send(Opcode::Call, None, &wire::Call { subscription, call_id, ..call }).await;
                if is_disconnect {
                    return sleep(Duration::from_millis(100)).await;
                }
            }
            Opcode::CallResponse => {
                let response = wire::CallResponse::decode(frame.payload).unwrap();
                let id = u32::from_be_bytes(response.call_id[..].try_into().unwrap());
                peer.send(Opcode::CallResponse, Some(id), &response).await;
            }
            _ => {}
        }
    }
}

/// Has each outcome once in each kind of work.
async fn each_outcome(client: &Client, service: &Service<String, String>, round: usize) {
    for outcome in OUTCOMES {
        // A caller cancels by dropping its future.
        let patience = if outcome == "cancel" { Duration::from_millis(50) } else { LONG };
        for queue in ["jobs", "batches", &format!("{outcome}-{round}")] {
            let published = timeout(patience, client.publish(queue, message(outcome))).await;
            let is_stored = !matches!(outcome, "cancel" | "refuse" | "disconnect");
            assert_eq!(matches!(published, Ok(Ok(_))), is_stored, "{outcome}");
            sleep(10 * LONG).await;
        }

        let request = outcome.to_owned();
        let reply = timeout(patience, service.call_within(Duration::from_secs(1), &request)).await;
        assert_eq!(matches!(reply, Ok(Ok(_))), outcome == "succeed", "{outcome}");
        sleep(10 * LONG).await;
    }
}

/// Returns the bytes and the tasks that are alive, apart from the test's own copy of the log.
fn alive() -> (isize, usize) {
    let this_test = std::thread::current().id();
    log::LINES.lock().unwrap().retain(|(thread, _)| *thread != this_test);
    (ALLOCATED.get(), Handle::current().metrics().num_alive_tasks())
}

#[tokio::test(start_paused = true)]
async fn no_outcome_of_a_job_a_call_or_a_publish_leaves_memory_or_tasks_behind() {
    const ROUNDS: usize = 40;
    let (dial, mut broker) = broker();
    tokio::spawn(async move {
        let mut seq = 0;
        loop {
            // This interval turns heartbeats off.
            let ack = wire::HelloAck { heartbeat_ms: u32::MAX, ..hello_ack() };
            relay(broker.accept_with(ack).await, &mut seq).await;
        }
    });
    let client = Client::builder("test").dial(dial).connect().await.unwrap();
    tokio::spawn(App::new(client.clone()).worker(job).worker(batch).run_until(pending()));
    let contract = ContractInfo::new("calls", "Outcome", [0; 32], 0);
    let service = Service::<String, String>::of(&client, contract, "Outcome");
    let responder = service.clone();
    tokio::spawn(async move {
        let answer = |outcome: String, _| async move {
            let failure = Status::new(ErrorCode::Internal, "as scripted");
            if act(outcome.as_bytes()).await { Ok(outcome) } else { Err(failure) }
        };
        responder.serve(answer).await
    });
    sleep(LONG).await;

    let mut after_round = Vec::with_capacity(ROUNDS);
    for round in 0..ROUNDS {
        each_outcome(&client, &service, round).await;
        after_round.push(alive());
    }

    assert_eq!(HANDLED.get(), ROUNDS * OUTCOMES.len() * 3);
    // The log of all tests is one list. Its growth counts for the thread that reallocates it, so
    // the rounds are judged one by one.
    let growing = after_round.windows(2).filter(|pair| pair[1].0 > pair[0].0).count();
    assert!(growing < ROUNDS * 3 / 4, "bytes and tasks: {after_round:?}");
    // A short-lived task may be running when a round ends, but a leaked one is there in every round.
    let fewest_tasks = |rounds: &[(isize, usize)]| rounds.iter().map(|(_, tasks)| *tasks).min();
    let (first, last) = (&after_round[..5], &after_round[ROUNDS - 5..]);
    assert_eq!(fewest_tasks(first), fewest_tasks(last), "{after_round:?}");
}
