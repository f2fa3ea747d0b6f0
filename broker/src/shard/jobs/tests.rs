use qwerq_core::SessionId;
use qwerq_proto::{Opcode, wire};

use crate::session::{Operation, Requester};
use crate::shard::Command;
use crate::shard::tests::{CLIENT, Stepped};

/// A shard whose queue `orders` has one message that spends the budget of a turn when it is read.
async fn with_a_large_message(data: &std::path::Path) -> Stepped {
    let mut stepped = Stepped::start(data);
    let options =
        wire::QueueOptions { max_message_bytes: Some(9 << 20), ..wire::QueueOptions::default() };
    stepped.send(Command::operation(
        CLIENT,
        Operation::QueueCreate(wire::QueueCreate {
            name: "orders".to_owned(),
            options: Some(options),
            sets_up: false,
        }),
    ));
    stepped.publish(
        0,
        "orders",
        wire::PublishItem { payload: vec![7; 8 << 20].into(), ..wire::PublishItem::default() },
    );
    (0..4).for_each(|_| while stepped.turn() {});
    stepped.frames().await;
    assert_eq!(
        stepped.shard.state.queue_named("orders").map(|queue| queue.messages().count()),
        Some(1)
    );
    stepped
}

/// Handles an EXPLAIN that spends the budget, a REDRIVE, and a QUEUE_INFO, within one turn.
fn explain_then_redrive(stepped: &mut Stepped) {
    let explain = wire::Explain {
        queue: "orders".to_owned(),
        id: vec![7; 16].into(),
        ..wire::Explain::default()
    };
    let letters = wire::DeadLetters { queue: "orders".to_owned(), ..wire::DeadLetters::default() };
    for command in [
        Command::operation(
            Requester::in_tests(CLIENT.session, Some(1)),
            Operation::Explain(explain),
        ),
        Command::operation(
            CLIENT,
            Operation::Redrive(wire::Redrive {
                letters: Some(letters),
                ..wire::Redrive::default()
            }),
        ),
        Command::operation(
            CLIENT,
            Operation::QueueInfo(wire::QueueName { name: "orders".to_owned() }),
        ),
    ] {
        stepped.shard.handle(command).expect("no fault");
    }

    assert!(
        stepped.shard.leader.replies.is_empty(),
        "the page waits for the next turn, and the next request behind it"
    );
}

/// Runs turns until no job is left. Returns the opcodes of the replies without a request id.
async fn ordered_replies(stepped: &mut Stepped) -> Vec<u8> {
    while stepped.turn() {}
    assert!(stepped.shard.leader.jobs.is_empty());
    stepped
        .frames()
        .await
        .iter()
        .filter(|frame| frame.request_id.is_none())
        .map(|frame| frame.opcode)
        .collect()
}

#[tokio::test]
async fn a_page_that_waits_for_budget_keeps_its_place_among_the_replies() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = with_a_large_message(data.path()).await;
    explain_then_redrive(&mut stepped);
    assert_eq!(
        ordered_replies(&mut stepped).await,
        [Opcode::Redriven as u8, Opcode::QueueInfoResponse as u8]
    );
}

#[tokio::test]
async fn a_page_that_waits_is_refused_when_its_session_closes() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = with_a_large_message(data.path()).await;
    explain_then_redrive(&mut stepped);
    stepped
        .shard
        .handle(Command::Closed { session: CLIENT.session, graceful: false })
        .expect("no fault");
    assert_eq!(
        ordered_replies(&mut stepped).await,
        [Opcode::Error as u8, Opcode::QueueInfoResponse as u8]
    );
}

#[tokio::test]
async fn waiting_page_runs_before_the_other_jobs_of_its_session() {
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = with_a_large_message(data.path()).await;
    explain_then_redrive(&mut stepped);
    stepped.turn();
    assert!(!stepped.is_silent(), "one turn answers the page");
    let opcodes: Vec<u8> = stepped.frames().await.iter().map(|frame| frame.opcode).collect();
    assert_eq!(opcodes, [Opcode::Redriven as u8, Opcode::QueueInfoResponse as u8]);
}

#[tokio::test]
async fn a_list_of_lanes_does_not_wait_for_the_searches_of_another_session() {
    const SEARCHES: u32 = 100;
    let data = tempfile::tempdir().expect("a folder");
    let mut stepped = with_a_large_message(data.path()).await;
    let explain = wire::Explain {
        queue: "orders".to_owned(),
        id: vec![7; 16].into(),
        ..wire::Explain::default()
    };
    for number in 0..SEARCHES {
        let command = Command::operation(
            Requester::in_tests(SessionId(2), Some(number)),
            Operation::Explain(explain.clone()),
        );
        stepped.shard.handle(command).expect("no fault");
    }

    for session in [SessionId(2), CLIENT.session] {
        let list = wire::LaneList { queue: "orders".to_owned(), ..wire::LaneList::default() };
        let command = Command::operation(
            Requester::in_tests(session, Some(SEARCHES)),
            Operation::LaneList(list),
        );
        stepped.shard.handle(command).expect("no fault");
    }

    let mut turns = 0;
    while stepped.is_silent() {
        turns += 1;
        assert!(turns < SEARCHES / 2, "the list waits for the searches");
        stepped.turn();
    }
    assert_eq!(stepped.frames().await[0].opcode, Opcode::Lanes as u8);
}
