//! How much memory keys, open sets of parts and whole queues take. Each allocation counts with 16
//! bytes for the allocator.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use qwerq_core::entry::{Item, ItemKey, Publish};
use qwerq_core::{
    Body, Entry, MessageId, NewRelation, Properties, QueueId, QueueOptions, RetryKey, RowChange,
    Set, State, UniqueKey, Uniqueness,
};

const QUEUE: QueueId = QueueId(0);
const COUNT: u64 = 20_000;
const ID: MessageId = MessageId([7; 16]);

/// Counts the bytes that each thread holds.
struct Counting;

thread_local! {
    static HELD: Cell<u64> = const { Cell::new(0) };
}

#[expect(
    unsafe_code,
    reason = "the trait is unsafe to implement; every call goes to the system's allocator \
        unchanged"
)]
// SAFETY: the layout's contract is the caller's, and is passed on as it is.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD.set(HELD.get().wrapping_add(layout.size() as u64 + 16));
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD.set(HELD.get().wrapping_sub(layout.size() as u64 + 16));
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn with_queue() -> State {
    let mut state = State::default();
    state.apply(Entry { now: 1, body: state.create_queue("jobs", QueueOptions::for_new_queues()) });
    state
}

fn plain() -> Item {
    Item {
        size: 100,
        properties: Properties::PLAIN,
        due: 0,
        stored: 0..1,
        dedup: None,
        delay_key: None,
        relation: None,
        uniqueness: None,
    }
}

fn publish(state: &mut State, item: Item) {
    state.apply(Entry { now: 1, body: Body::Publish(Publish { queue: QUEUE, items: vec![item] }) });
}

fn unique(number: u64) -> Item {
    let key = UniqueKey::of(&format!("{number:036}")).expect("the key is not empty");
    Item { uniqueness: Some(Box::new(Uniqueness { key, id: ID })), ..plain() }
}

#[test]
fn a_unique_key_takes_at_most_100_bytes_and_none_once_its_message_is_gone() {
    // Every message has a key, or one in ten.
    for step in [1, 10] {
        let mut state = with_queue();
        let before = HELD.get();
        let mut most = 0;

        // The backlog grows, and then keeps its length while its messages come and go.
        let backlog = COUNT * step;
        for seq in 0..2 * backlog {
            publish(&mut state, if seq % step == 0 { unique(seq) } else { plain() });
            if seq % 500 == 0 {
                let to = seq.saturating_sub(backlog);
                state.apply(Entry { now: 1, body: Body::Floor { queue: QUEUE, to } });
                drop(state.take_changes());
                most = most.max(HELD.get().wrapping_sub(before));
            }
        }
        println!("a unique key takes {} bytes", most / COUNT);
        assert!(most <= 100 * COUNT, "{} bytes", most / COUNT);

        state.apply(Entry { now: 1, body: Body::Floor { queue: QUEUE, to: 2 * backlog } });
        drop(state.take_changes());
        assert!(
            HELD.get().wrapping_sub(before) / COUNT <= 2 + step,
            "only the empty list of chunks is left"
        );
    }
}

#[test]
fn a_unique_key_takes_at_most_100_bytes_if_it_is_delayed_or_repeated() {
    let kinds: [fn(u64) -> Item; 2] =
        [|number| Item { due: 3_600_000 + number, ..unique(number) }, |number| unique(number % 7)];
    for (kind, item) in kinds.into_iter().enumerate() {
        let mut state = with_queue();
        let before = HELD.get();
        (0..COUNT).for_each(|number| publish(&mut state, item(number)));
        drop(state.take_changes());

        let each = HELD.get().wrapping_sub(before) / COUNT;
        assert!(each <= 100, "{kind}: {each} bytes with its message");
    }
}

#[test]
fn an_open_set_takes_at_most_200_bytes_beside_its_key_and_bits() {
    const KEY_BYTES: u64 = 16;
    let mut state = with_queue();
    let bits = [0b01_00_10_01; 25];
    let before = HELD.get();
    for number in 0..COUNT {
        let relation =
            NewRelation { latest: 0, set: Set::new(ID, 100, "renderers", &bits), part: None };
        let delay_key = Some(format!("report-{number:09}").into());
        publish(
            &mut state,
            Item {
                due: 3_600_000 + number,
                delay_key,
                relation: Some(Box::new(relation)),
                ..plain()
            },
        );
    }

    drop(state.take_changes());
    let each = HELD.get().wrapping_sub(before) / COUNT - KEY_BYTES - bits.len() as u64;
    println!("an open set takes {each} bytes with its waiting message");
    assert!(each <= 200, "{each} bytes");
}

#[test]
fn an_idempotency_key_takes_at_most_60_bytes_and_none_once_it_has_expired() {
    let mut state = with_queue();
    let before = HELD.get();
    for number in 0..COUNT {
        let key = ItemKey::Own(format!("{number:036}").as_str().into(), ID);
        publish(&mut state, Item { dedup: Some(key), ..plain() });
    }

    drop(state.take_changes());
    let each = HELD.get().wrapping_sub(before) / COUNT;
    assert!(each <= 60, "{each} bytes");
    let queue = state.queue(QUEUE).unwrap();
    assert!((0..COUNT).all(|number| queue.remembered(&format!("{number:036}")) == Some(number)));

    while state.evict_keys(1 + QueueOptions::for_new_queues().dedup_window.max_ms()) {}
    drop(state.take_changes());
    assert!(HELD.get().wrapping_sub(before) / COUNT <= 2, "only the messages are left");
}

#[test]
fn a_queue_without_further_publishes_frees_its_retry_keys() {
    let mut state = with_queue();
    let before = HELD.get();
    for number in 1..=COUNT {
        let key = RetryKey::parse(&format!("\u{1}client-1{number}.{}", number - 1)).unwrap();
        publish(&mut state, Item { dedup: Some(ItemKey::Retry(key, ID)), ..plain() });
    }
    let mut held_at = |minutes: u64| {
        state.apply(Entry { now: minutes * 60_000, body: Body::Epoch { epoch: 1 } });
        drop(state.take_changes());
        HELD.get().wrapping_sub(before) / COUNT
    };

    assert!(held_at(5) >= 32, "the client may still resend them");
    assert!(held_at(10) <= 2, "only the messages are left");
}

#[test]
fn the_estimate_of_a_queue_is_near_its_allocations_and_falls_with_a_purge() {
    fn with(properties: Properties) -> Item {
        Item { properties, ..plain() }
    }
    fn delayed(number: u64) -> Item {
        Item { due: 3_600_000 + number * 7_919 % 100_000, ..plain() }
    }
    let kinds: [fn(u64) -> Item; 7] = [
        |number| with(Properties { key: number + 1, expires_at: 9, ..Properties::PLAIN }),
        |number| with(Properties { lane: number + 1, ..Properties::PLAIN }),
        unique,
        delayed,
        |number| Item { due: 3_600_000, ..unique(number) },
        |number| Item { delay_key: Some(format!("{number:0100}").into()), ..delayed(number) },
        |number| Item {
            dedup: Some(ItemKey::Own(number.to_string().as_str().into(), ID)),
            ..plain()
        },
    ];

    for (kind, item) in kinds.into_iter().enumerate() {
        let mut state = with_queue();
        let before = HELD.get();
        (0..COUNT).for_each(|number| publish(&mut state, item(number)));
        drop(state.take_changes());

        let held = HELD.get().wrapping_sub(before);
        let estimate = state.queue(QUEUE).unwrap().memory_bytes();
        assert!((held * 2 / 3..held * 3 / 2).contains(&estimate), "{kind}: {estimate} for {held}");

        if kind < 3 {
            state.apply(Entry { now: 1, body: Body::Floor { queue: QUEUE, to: COUNT } });
            assert_eq!(state.queue(QUEUE).unwrap().memory_bytes(), 0, "{kind}");
        }
    }
}

#[test]
fn the_estimate_for_removals_follows_the_rows_that_a_checkpoint_rewrites() {
    let estimate_and_rows = |seqs: Vec<u64>| {
        let mut state = with_queue();
        for key in 1..=64 * 1_024 {
            let properties = Properties { key, ..Properties::PLAIN };
            publish(&mut state, Item { properties, ..plain() });
        }
        state.take_changes();
        assert_eq!(state.removal_memory_bytes(), 0);

        state.apply(Entry { now: 1, body: Body::Removed { queue: QUEUE, seqs } });
        let estimate = state.removal_memory_bytes();
        let mut rows = 0;
        for row in state.take_changes().rows {
            if let RowChange::Put { value, .. } = row {
                rows += value.len() as u64;
            }
        }
        (estimate, rows)
    };

    let (scattered, rows) = estimate_and_rows((0..64).map(|chunk| chunk * 1_024).collect());
    assert!((2 * rows..3 * rows).contains(&scattered), "{scattered} for {rows} bytes of rows");

    let (in_order, _) = estimate_and_rows((0..32 * 1_024).collect());
    assert!(in_order < scattered / 100, "{in_order} bytes");
}
