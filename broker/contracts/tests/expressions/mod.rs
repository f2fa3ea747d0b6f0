//! Tests CEL through filters: results, error messages, reading of wire bytes, and bounds on the
//! work.

mod bounds;
mod equality;
mod errors;
mod fuzz;
mod guards;
mod meaning;
mod patterns;
mod target;
mod versions;
mod wire;

use std::sync::LazyLock;

use qwerq_contracts::{Contract, EvaluationError, json};

use crate::compile::compile_sources;
use crate::support::delimited;

/// 2026-01-01T00:00:00Z
const NOW_MS: u64 = 1_767_225_600_000;

static ORDER: LazyLock<Contract> = LazyLock::new(|| {
    let set = compile_sources(&[("order.proto", include_str!("order.proto"))]);
    Contract::compile(&set, "shop.v1.Order", None).expect("it compiles")
});

static SAMPLE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    order(
        r#"{"customer": {"country": "DE", "id": "7", "tags": ["new", "größer"]}, "totalCents": "12000", "status": "PAID",
        "lines": [{"sku": "a-1", "quantity": 2, "currency": "EUR"}, {"sku": "b-2", "quantity": 5, "currency": "EUR"}],
        "counters": {"views": 3, "clicks": 0}, "createdAt": "2025-12-31T23:30:00.250Z", "ttl": "90s",
        "extra": {"depth": 2, "names": ["x", null], "inner": {"ok": true}}, "weight": 0.1, "price": 9.5, "signature": "AP8=",
        "gift": false, "sizes": [-1, 2, 300], "card": "4242", "Curr": "EUR", "in": "box"}"#,
    )
});

fn order(text: &str) -> Vec<u8> {
    let descriptor = ORDER
        .pool()
        .expect("it has a pool")
        .get_message_by_name("shop.v1.Order")
        .expect("it is there");
    json::decode(&descriptor, text.as_bytes()).expect("the JSON fits").to_vec()
}

fn evaluate(expression: &str, payload: &[u8]) -> Result<bool, EvaluationError> {
    ORDER
        .filter(expression)
        .unwrap_or_else(|error| panic!("{expression}: {error}"))
        .matches(payload, NOW_MS)
}

/// Each line is an expression that holds for the payload, and whose negation does not.
fn all_hold(lines: &str, payload: &[u8]) {
    let holds = |line: &str, expected| {
        ORDER.filter(line).map(|filter| filter.matches(payload, NOW_MS)) == Ok(Ok(expected))
    };
    let lines = lines.lines().map(str::trim).filter(|line| !line.is_empty());
    let wrong = lines.filter(|line| !holds(line, true) || !holds(&format!("!({line})"), false));
    let wrong: Vec<_> = wrong
        .map(|line| {
            format!(
                "{line}: {:?}",
                ORDER.filter(line).map(|filter| filter.matches(payload, NOW_MS))
            )
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
