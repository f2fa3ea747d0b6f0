//! Calls while responders are replaced, and while the leader stops or is killed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message as _;
use qwerq::{Client, ErrorCode, Message, ServeOptions};
use qwerq_proto::{ANSWERS_CALLS_DETAIL, Opcode, wire};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use crate::support::child::Finish;
use crate::support::nodes::Nodes;
use crate::support::patience::{awaited, until};
use crate::support::raw::Raw;

const CALLERS: usize = 8;

/// The outcomes of a caller that always has one call open.
#[derive(Default)]
struct Outcomes {
    replies: AtomicU64,
    errors: Mutex<Vec<qwerq::Error>>,
}

impl Outcomes {
    /// Waits for some further replies, and then takes the errors so far.
    fn errors_after_more_replies(&self) -> Vec<qwerq::Error> {
        let wanted = self.replies.load(Ordering::Relaxed) + 5;
        until("calls are answered", || self.replies.load(Ordering::Relaxed) >= wanted);
        std::mem::take(&mut *self.errors.lock().expect("no panic"))
    }
}

async fn keep_calling(client: Client, outcomes: Arc<Outcomes>) {
    loop {
        match client.call("echo", Message::new("ping"), Duration::from_secs(60)).await {
            Ok(_) => {
                outcomes.replies.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => outcomes.errors.lock().expect("no panic").push(error),
        }
    }
}

/// A responder with its own connection.
struct Instance {
    stop: oneshot::Sender<()>,
    task: tokio::task::JoinHandle<()>,
}

impl Instance {
    async fn start(client: Client) -> Instance {
        let mut responder = client.serve("echo", ServeOptions::default()).await.expect("served");
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            loop {
                let call = tokio::select! {
                    call = responder.next() => call.expect("it is open").expect("a call"),
                    _ = &mut stopped => break,
                };
                call.reply(Message::new("pong")).expect("the client is open");
            }
            responder.close().await.expect("it is connected");
            client.close().await.expect("it is connected");
        });
        Instance { stop, task }
    }

    async fn stop(self) {
        drop(self.stop);
        awaited("the responder stops", self.task).await.expect("no panic");
    }
}

#[test]
fn a_rolling_deploy_fails_no_call_and_a_failover_only_open_ones() {
    let mut nodes = Nodes::formed(3);
    nodes.succeed(nodes.leader(), &["queue", "create", "echo"]);
    let runtime = Runtime::new().expect("a runtime");
    let seeds = nodes.seeds();
    let connect = || runtime.block_on(Client::connect(&seeds)).expect("a leader");
    let mut instance = runtime.block_on(Instance::start(connect()));
    let callers: [Arc<Outcomes>; CALLERS] = Default::default();
    for outcomes in &callers {
        runtime.spawn(keep_calling(connect(), Arc::clone(outcomes)));
    }

    for _ in 0..5 {
        let next = runtime.block_on(Instance::start(connect()));
        runtime.block_on(std::mem::replace(&mut instance, next).stop());
        for outcomes in &callers {
            let errors = outcomes.errors_after_more_replies();
            assert!(errors.is_empty(), "{errors:?}");
        }
    }

    nodes.kill(nodes.leader());
    let is_unserved = |error: &qwerq::Error| {
        error.refusal().is_some_and(|it| it.known() == Some(ErrorCode::NoResponders))
    };
    for outcomes in &callers {
        let errors = outcomes.errors_after_more_replies();
        assert!(errors.len() <= 1 && !errors.iter().any(is_unserved), "{errors:?}");
    }
    drop(runtime);
}

#[test]
fn a_stopping_leader_serves_all_traffic_while_it_waits_for_open_calls() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    nodes.succeed(leader, &["queue", "create", "jobs"]);
    let [mut caller, mut responder, mut worker] = [nodes.client(leader); 3].map(Raw::hello);
    worker.consume("jobs", "", 1);
    responder.consume_as(&wire::Consume {
        queue: "echo".to_owned(),
        role: wire::Role::Serve as i32,
        ..wire::Consume::default()
    });
    let request = wire::Call { queue: "echo".to_owned(), ..wire::Call::default() };
    caller.send(Opcode::Call, Some(1), &request);
    let wire::Call { call_id, .. } = responder.expect(Opcode::Call);

    nodes.send_sigterm(leader);
    nodes.until("the leader waits", |nodes| nodes.log(leader).contains("waiting for open calls"));
    caller.publish_payloads("jobs", &[b"job"]);
    assert_eq!(worker.take_one().payload, "job");
    // This call never gets a reply, and must not keep the node from stopping.
    caller.send(Opcode::Call, Some(2), &request);
    let _: wire::Call = responder.expect(Opcode::Call);

    let reply = wire::CallResponse { call_id, payload: "pong".into(), ..Default::default() };
    responder.send(Opcode::CallResponse, None, &reply);
    assert_eq!(caller.expect::<wire::CallResponse>(Opcode::CallResponse).payload, "pong");
    nodes.until_stopped(leader);
}

fn resendable(queue: &str) -> wire::Call {
    wire::Call { queue: queue.to_owned(), can_resend: true, ..wire::Call::default() }
}

#[test]
fn a_transfer_cuts_a_hung_call_and_marks_only_the_call_that_crosses_it() {
    let nodes = Nodes::formed(3);
    // A busy machine may miss the moment for which the former leader still answers.
    until("a call crosses the handover", || {
        let leader = nodes.leader();
        let [mut caller, mut responder] = [nodes.client(leader); 2].map(Raw::hello);
        responder.consume_as(&wire::Consume {
            queue: "echo".to_owned(),
            role: wire::Role::Serve as i32,
            ..wire::Consume::default()
        });
        caller.send(Opcode::Call, Some(1), &resendable("echo"));
        let _: wire::Call = responder.expect(Opcode::Call);

        let successor = nodes.followers(leader)[0].to_string();
        let mut transfer = nodes.client_command(leader, &["cluster", "transfer", &successor]);
        let transfer = std::thread::spawn(move || transfer.finish());
        let mut errors = [(); 2].map(|()| caller.expect::<wire::Error>(Opcode::Error));
        errors.sort_by_key(|error| error.name.clone());
        let [not_leader, cut] = errors;
        assert!(not_leader.details.contains_key(ANSWERS_CALLS_DETAIL), "{not_leader:?}");
        assert_eq!((cut.name.as_str(), cut.call_not_started), ("responder-lost", false));

        caller.try_send(Opcode::Call, Some(2), &resendable("echo"));
        let answer = caller.next();
        assert!(transfer.join().expect("no panic").status.success());
        let Some(answer) = answer else { return false };
        let error = wire::Error::decode(answer.payload).expect("an ERROR");
        assert_eq!((answer.request_id, error.call_not_started), (Some(2), true));
        assert!(caller.next().is_none(), "the node closes the connection");
        true
    });
}

#[test]
fn calls_resume_after_a_refused_transfer() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    assert!(!nodes.run(leader, &["cluster", "transfer", "9"]).status.success());

    let mut caller = Raw::hello(nodes.client(leader));
    caller.send(Opcode::Call, Some(1), &resendable("echo"));
    caller.expect_error("no-responders");
}
