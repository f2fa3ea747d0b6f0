//! Compares a nested 1 KiB struct under the macros with the same struct under prost's derive:
//! `cargo bench --bench structs`.
//!
//! The macros encode a struct with nested messages through impls of their own. These should reach
//! at least 0.95 of the derive's rate.

use std::collections::HashMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use qwerq::payload::{Encode, Payload};
use qwerq::prost::Message;
use qwerq::prost_types::Timestamp;

const ROUNDS: usize = 200;
const MESSAGES_PER_ROUND: u32 = 500;

/// Declares the structs with further derives. Naming prost's derive makes the macros use it.
macro_rules! structs {
    ($module:ident $(, $derive:path)?) => {
        mod $module {
            use super::*;

            #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
            #[derive($($derive)?)]
            pub(super) struct Order {
                pub(super) id: String,
                pub(super) total: i64,
                pub(super) lines: Vec<Line>,
                pub(super) discounts: HashMap<String, i32>,
                pub(super) placed_at: Option<Timestamp>,
                pub(super) coupons: Vec<u32>,
            }

            #[qwerq::message("shop.v1.Line", schema = "tests/contracts")]
            #[derive($($derive)?)]
            pub(super) struct Line {
                pub(super) article: Article,
                pub(super) quantity: u32,
            }
        }
    };
}

type Article = String;

structs!(by_macro);
structs!(by_derive, Message);

fn main() {
    let line = |quantity| by_derive::Line { article: "a".repeat(32), quantity };
    let derived = by_derive::Order {
        id: "o".repeat(36),
        total: 123_456,
        lines: (1..=24).map(line).collect(),
        discounts: HashMap::from([("spring".to_owned(), 10)]),
        placed_at: Some(Timestamp { seconds: 1_700_000_000, nanos: 5 }),
        coupons: (1000..1020).collect(),
    };
    let payload = qwerq::Bytes::from(derived.encode_to_vec());
    let own = by_macro::Order::decode_payload(payload.clone()).expect("it is an order");
    println!("{} bytes", payload.len());

    compare("encode", || black_box(&own).encode_payload(), || black_box(&derived).encode_to_vec());
    compare(
        "decode",
        || by_macro::Order::decode_payload(payload.clone()),
        || by_derive::Order::decode(payload.clone()),
    );
}

/// Prints the best round of each. The rounds alternate, so that both see the same machine.
fn compare<A, B>(name: &str, by_macro: impl Fn() -> A, by_derive: impl Fn() -> B) {
    let mut own = Duration::MAX;
    let mut derived = Duration::MAX;
    for _ in 0..ROUNDS {
        own = own.min(round(&by_macro));
        derived = derived.min(round(&by_derive));
    }

    println!(
        "{name}: macro {:?}, derive {:?}, relative rate {:.2}",
        own / MESSAGES_PER_ROUND,
        derived / MESSAGES_PER_ROUND,
        derived.div_duration_f64(own)
    );
}

fn round<T>(operation: impl Fn() -> T) -> Duration {
    let start = Instant::now();
    for _ in 0..MESSAGES_PER_ROUND {
        black_box(operation());
    }
    start.elapsed()
}
