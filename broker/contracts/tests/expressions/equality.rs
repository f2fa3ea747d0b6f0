//! The hash of a field's value rejects only payloads for which the evaluator returns false.

use qwerq_contracts::Filter;

use super::{NOW_MS, ORDER, order};
use crate::rng::Rng;

const SEED: u64 = 20_270_109;

/// Fields, each with constants for filters, and with values for payloads in JSON.
const FIELDS: [(&str, &[&str], &[&str]); 9] = [
    ("note", &["''", "'a'", "'größer'"], &[r#""note": "a""#, r#""note": "größer""#]),
    (
        "total_cents",
        &["0", "1", "-1", "1u", "1.0", "1.5"],
        &[r#""totalCents": 1"#, r#""totalCents": -1"#],
    ),
    ("status", &["0", "1", "2", "7"], &[r#""status": "PAID""#, r#""status": 7"#]),
    (
        "price",
        &["0.0", "-0.0", "1", "9.5", "1e300"],
        &[r#""price": 1"#, r#""price": 9.5"#, r#""price": "NaN""#, r#""price": 2e300"#],
    ),
    ("gift", &["true", "false"], &[r#""gift": true"#, r#""gift": false"#]),
    ("coupon", &["''", "'a'", "null"], &[r#""coupon": "a""#, r#""coupon": """#]),
    ("card", &["''", "'4242'"], &[r#""card": "4242""#, r#""payer": {"id": 7}"#]),
    ("customer.country", &["''", "'DE'", "'FR'"], &[r#""customer": {"country": "DE"}"#]),
    ("parent.customer.id", &["0u", "7u", "7"], &[r#""parent": {"customer": {"id": 7}}"#]),
];

fn filter(expression: &str) -> Filter {
    ORDER.filter(expression).unwrap_or_else(|error| panic!("{expression}: {error}"))
}

#[test]
fn a_filter_has_an_equality_if_it_begins_by_comparing_one_field_with_constants() {
    for (expression, path) in [
        ("customer.country == 'DE'", Some("customer.country")),
        ("7 == total_cents", Some("total_cents")),
        ("status in [1, 2] || status == 0", Some("status")),
        ("note == 'a' && total_cents > 5 && gift", Some("note")),
        ("total_cents > 5 && note == 'a'", None),
        ("note == 'a' || card == 'a'", None),
        ("note == 'a' || gift", None),
        ("note != 'a'", None),
        ("note == card", None),
        ("note in ['a', card]", None),
        ("price == 9.5", None),
    ] {
        assert_eq!(filter(expression).equality().map(|it| &**it.path()), path, "{expression}");
    }
}

#[test]
fn a_hash_excludes_only_payloads_for_which_the_evaluator_returns_false() {
    let mut rng = Rng::new(SEED);
    let payloads: Vec<Vec<u8>> = random_payloads(&mut rng);
    let mut excluded = 0;
    let mut matched = 0;
    for _ in 0..300 {
        let (field, constants, _) = rng.pick(&FIELDS);
        let expression = random_expression(&mut rng, field, constants);
        let Ok(filter) = ORDER.filter(&expression) else { continue };
        let Some(equality) = filter.equality() else { continue };
        // In the broker, the filter of another group has computed the hash.
        let other = self::filter(&format!("{field} == {}", constants[0]));
        let other = other.equality().expect("it compares a field with a constant");
        assert_eq!(other.path(), equality.path());

        for payload in &payloads {
            let verdict = filter.matches(payload, NOW_MS);
            matched += usize::from(verdict == Ok(true));
            if other.hash_in(payload).is_some_and(|hash| equality.excludes(hash)) {
                assert_eq!(verdict, Ok(false), "{expression} on {payload:?}");
                excluded += 1;
            }
        }
    }
    assert!(excluded > 3_000 && matched > 3_000, "{excluded} excluded, {matched} matched");
}

#[test]
fn a_payload_on_which_the_filter_runs_out_of_steps_is_not_excluded() {
    let filter =
        filter(&Vec::from_iter((1..=64).map(|n| format!("total_cents == {n}"))).join(" || "));
    let payload = order(r#"{"gift": true}"#).repeat(20_000);
    assert!(filter.matches(&payload, NOW_MS).is_err());
    assert_eq!(filter.equality().expect("it compares one field").hash_in(&payload), None);
}

fn random_expression(rng: &mut Rng, field: &str, constants: &[&str]) -> String {
    let mut terms = Vec::new();
    for _ in 0..=rng.below(2) {
        let [a, b] = [rng.pick(constants), rng.pick(constants)];
        terms.push(match rng.below(3) {
            0 => format!("{field} == {a}"),
            1 => format!("{a} == {field}"),
            _ => format!("{field} in [{a}, {b}]"),
        });
    }
    let rest = rng.pick(&["", "", " && gift", " && 1 / total_cents > 0", " && counters['x'] > 0"]);
    format!("({}){rest}", terms.join(" || "))
}

/// Returns payloads with fields in any order, repeated, damaged or cut off.
fn random_payloads(rng: &mut Rng) -> Vec<Vec<u8>> {
    let values = FIELDS.iter().flat_map(|(_, _, values)| *values);
    let parts: Vec<Vec<u8>> = values.map(|value| order(&format!("{{{value}}}"))).collect();
    let mut payloads = Vec::new();
    for _ in 0..200 {
        let mut payload = Vec::new();
        for _ in 0..rng.below(12) {
            payload.extend(&parts[rng.below(parts.len())]);
        }
        if !payload.is_empty() && rng.percent(20) {
            let at = rng.below(payload.len());
            if rng.percent(50) {
                payload.truncate(at);
            } else {
                payload[at] ^= 1 << rng.below(8);
            }
        }
        payloads.push(payload);
    }
    payloads
}
