//! Dead letter requests and their pagination, against a scripted broker.

use std::time::{Duration, UNIX_EPOCH};

use crate::shop::{Order, order};
use crate::support::{Peer, bytes_of, connected, delivered};
use qwerq::proto::{ErrorCode, Opcode, wire};
use qwerq::{ConsumeOptions, Contract, DeadLetterFilter, Failure, MessageId, RedriveTo};

fn leaseless(seq: u64) -> wire::Delivered {
    wire::Delivered { lease_id: qwerq::Bytes::new(), lease_ms: 0, ..delivered(seq) }
}

/// Answers a REDRIVE; what it asked.
async fn redriven(
    peer: &mut Peer,
    redriven: u64,
    refused: u64,
    next_seq: Option<u64>,
) -> wire::Redrive {
    let (id, redrive) = peer.expect::<wire::Redrive>(Opcode::Redrive).await;
    let refusal =
        (refused > 0).then(|| ErrorCode::SchemaViolation.with(format!("{refused} broken")));
    peer.send(
        Opcode::Redriven,
        id,
        &wire::Redriven { redriven, refused, refusal, next_seq, ..Default::default() },
    )
    .await;
    redrive
}

async fn purged(peer: &mut Peer, messages: u64, next_seq: Option<u64>) -> wire::DeadLetters {
    let (id, letters) = peer.expect::<wire::DeadLetters>(Opcode::DeadLettersPurge).await;
    peer.send(Opcode::QueuePurged, id, &wire::Purged { messages, next_seq, searched: None }).await;
    letters
}

#[tokio::test]
async fn every_part_of_a_filter_reaches_the_wire() {
    let (client, mut peer, _broker) = connected().await;
    let filter = DeadLetterFilter {
        group: Some("billing".into()),
        id: Some(MessageId([7; 16])),
        reason: Some("rejected".into()),
        since: Some(UNIX_EPOCH + Duration::from_millis(1000)),
        until: Some(UNIX_EPOCH + Duration::from_millis(2000)),
        max: Some(9),
    };
    let (letters, asked) = tokio::join!(client.dead_letters("q", &filter, 4), async {
        let (id, asked) = peer.expect::<wire::DeadLetters>(Opcode::DeadLetters).await;
        peer.send(
            Opcode::Fetched,
            id,
            &wire::Fetched {
                messages: vec![leaseless(5)],
                next_seq: Some(6),
                searched: None,
                skipped: 0,
            },
        )
        .await;
        asked
    });
    let expected = wire::DeadLetters {
        queue: "q".into(),
        group: "billing".into(),
        id: vec![7; 16].into(),
        reason: "rejected".into(),
        since_ms: Some(1000),
        until_ms: Some(2000),
        max: 9,
        from_seq: 4,
        error: None,
        filter: String::new(),
        ..wire::DeadLetters::default()
    };
    assert_eq!(asked, expected);
    let page = letters.unwrap();
    assert_eq!(
        (page.letters.len(), page.letters[0].seq, &page.letters[0].payload[..]),
        (1, 5, &b"message 5"[..])
    );
    assert_eq!(page.next_seq, Some(6));
}

#[tokio::test]
async fn a_redrive_continues_across_pages_and_sums_their_counts() {
    let (client, mut peer, _broker) = connected().await;
    let filter = DeadLetterFilter::default();
    let (total, asked) = tokio::join!(client.redrive("q", &filter, &RedriveTo::Group), async {
        [
            redriven(&mut peer, 1000, 0, Some(1000)).await,
            redriven(&mut peer, 0, 2, Some(3000)).await,
            redriven(&mut peer, 5, 1, None).await,
        ]
    });
    let total = total.unwrap();
    assert_eq!((total.redriven, total.refused), (1005, 3));
    assert_eq!(total.refusal.unwrap().message, "2 broken", "the first refusal counts");
    let from: Vec<u64> =
        asked.into_iter().map(|redrive| redrive.letters.unwrap().from_seq).collect();
    assert_eq!(from, [0, 1000, 3000]);
}

#[tokio::test]
async fn a_redrive_sends_its_target() {
    let (client, mut peer, _broker) = connected().await;
    for (to, queue, all_groups) in [
        (RedriveTo::Group, "", false),
        (RedriveTo::AllGroups, "", true),
        (RedriveTo::Queue("fixed".into()), "fixed", false),
    ] {
        let filter = DeadLetterFilter::default();
        let (total, asked) =
            tokio::join!(client.redrive("q", &filter, &to), redriven(&mut peer, 1, 0, None));
        assert_eq!(total.unwrap().redriven, 1);
        assert_eq!((asked.to.as_str(), asked.all_groups), (queue, all_groups));
    }
}

#[tokio::test]
async fn a_limit_applies_across_all_pages() {
    let (client, mut peer, _broker) = connected().await;
    let filter = DeadLetterFilter { max: Some(1500), ..DeadLetterFilter::default() };
    let (removed, asked) = tokio::join!(client.purge_dead_letters("q", &filter), async {
        [purged(&mut peer, 1000, Some(1000)).await, purged(&mut peer, 500, Some(1500)).await]
    });
    assert_eq!(removed.unwrap(), 1500);
    assert_eq!(asked.map(|letters| (letters.from_seq, letters.max)), [(0, 1500), (1000, 500)]);
    let none = DeadLetterFilter { max: Some(0), ..DeadLetterFilter::default() };
    assert_eq!(client.purge_dead_letters("q", &none).await.unwrap(), 0, "nobody is asked");
}

#[tokio::test]
async fn paging_stops_if_the_broker_makes_no_progress() {
    let (client, mut peer, _broker) = connected().await;
    let filter = DeadLetterFilter::default();
    let (removed, _) =
        tokio::join!(client.purge_dead_letters("q", &filter), purged(&mut peer, 0, Some(0)));
    assert!(matches!(removed, Err(qwerq::Error::Protocol(_))), "{removed:?}");
}

struct Orders;

impl Contract for Orders {
    const QUEUE: &'static str = "q";
    const MESSAGE_TYPE: &'static str = "qwerq.v1.Header";
    const FINGERPRINT: [u8; 32] = [7; 32];
    const VERSION: u32 = 3;
    type Message = wire::Header;
}

#[tokio::test]
async fn dead_letters_are_typed_and_carry_their_failure_details() {
    let (client, mut peer, _broker) = connected().await;
    let orders = client.queue::<Orders>();
    let order = wire::Header { name: "n".into(), value: "v".into() };
    let told = [
        ("qwerq-reason", "rejected"),
        ("qwerq-error", "no such customer"),
        ("qwerq-source-queue", "q"),
        ("qwerq-source-seq", "41"),
        ("qwerq-group", "billing"),
        ("qwerq-attempts", "2"),
        ("qwerq-first-failed-at", "1970-01-01T00:00:01Z"),
        ("qwerq-failed-at", "1970-01-01T00:00:02.500Z"),
    ];
    let headers: Vec<_> = told
        .iter()
        .map(|(name, value)| wire::Header { name: (*name).into(), value: (*value).into() })
        .collect();
    let letter = wire::Delivered { payload: bytes_of(&order), headers, ..leaseless(5) };
    let broken = wire::Delivered { payload: "\u{1}".into(), ..leaseless(6) };
    let all = DeadLetterFilter::default();
    let (page, ()) = tokio::join!(orders.dead_letters(&all, 0), async {
        let (id, _) = peer.expect::<wire::DeadLetters>(Opcode::DeadLetters).await;
        peer.send(
            Opcode::Fetched,
            id,
            &wire::Fetched {
                messages: vec![letter, broken],
                next_seq: None,
                searched: None,
                skipped: 0,
            },
        )
        .await;
    });
    let page = page.unwrap();
    let (first, info) = (&page.letters[0], &page.letters[0].info);
    assert_eq!((first.body.as_ref().unwrap(), first.stored.seq), (&order, 5));
    assert_eq!(
        (info.reason.as_str(), info.error.as_str(), info.group.as_deref()),
        ("rejected", "no such customer", Some("billing"))
    );
    assert_eq!((info.queue.as_str(), info.seq, info.attempts), ("q", Some(41), 2));
    assert_eq!(info.first_failed_at, Some(UNIX_EPOCH + Duration::from_secs(1)));
    assert_eq!(info.failed_at, Some(UNIX_EPOCH + Duration::from_millis(2500)));
    assert!(page.letters[1].body.as_ref().unwrap_err().to_string().contains("seq 6"));

    let (letters, consume) = tokio::join!(
        orders.consume_dead_letters(ConsumeOptions::new().group("repair")),
        peer.consume_ack()
    );
    assert_eq!(
        (consume.queue.as_str(), consume.group.as_str(), consume.contract.len()),
        ("q.dlq", "repair", 32)
    );
    drop(letters.unwrap());
}

#[qwerq::consumer("orders.created", group = "billing", dead_letters, schema = "tests/contracts")]
async fn typed(_order: Order) -> Result<(), Failure> {
    Ok(())
}

#[qwerq::consumer("orders.created", group = "billing", dead_letters, schema = "tests/contracts")]
async fn raw(payload: qwerq::Raw) -> Result<(), Failure> {
    assert_eq!(payload.0, bytes_of(&order("o-1")));
    Ok(())
}

#[tokio::test]
async fn an_unreadable_dead_letter_fails_a_typed_handler_and_reaches_a_raw_one() {
    for (is_typed, outcome) in [(true, Opcode::Reject), (false, Opcode::Ack)] {
        let (client, mut peer, _broker) = connected().await;
        let app = qwerq::App::new(client);
        let app = if is_typed { app.worker(typed) } else { app.worker(raw) };
        let app = tokio::spawn(app.run_until(std::future::pending()));
        let subscription = peer.consume_ack().await.subscription;

        let payload = bytes_of(&order("o-1"));
        let messages = vec![wire::Delivered { payload, unreadable: true, ..delivered(1) }];
        let deliver = wire::Deliver { subscription, messages, ..wire::Deliver::default() };
        peer.send(Opcode::Message, None, &deliver).await;

        let (_, settle) = peer.expect::<wire::Settle>(outcome).await;
        assert_eq!(settle.reason.contains("would misread"), is_typed, "{}", settle.reason);
        app.abort();
    }
}
