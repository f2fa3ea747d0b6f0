//! Tests the timing and limits of refusal tracking. `tests/http/rest/refusals.rs` covers the
//! interfaces.

use qwerq_proto::ErrorCode;
use qwerq_proto::report_text::readable_payload;

use super::field::field_of;
use super::queue::{PAYLOAD_BYTES_MAX, QUIET_MS, ROWS_MAX};
use super::*;

fn note(refusals: &Refusals, (queue, exists): (&str, bool), client: &str, path: &str, at_ms: u64) {
    let error = ErrorCode::SchemaViolation.with("wrong").detail("path", path);
    refusals.note(
        at_ms,
        Sent { queue, exists, sender: Sender { client, from: "" } },
        [Refusal::of(Outcome::Refused, &error, b"x")],
    );
}

const ORDERS: (&str, bool) = ("orders", true);

#[test]
fn indexes_and_map_keys_are_stripped_from_field_paths() {
    for (path, field) in [
        ("", ""),
        ("id", "id"),
        ("lines[3].price.units", "lines.price.units"),
        ("prices[a.b]", "prices"),
        ("prices[a]b[c].units", "prices.units"),
        ("rows[1][2].x", "rows.x"),
        ("prices[ä", "prices"),
    ] {
        assert_eq!(field_of(path), field);
    }
}

#[test]
fn a_row_ends_after_an_hour_of_quiet() {
    let refusals = Refusals::default();
    for at_ms in [5, 5 + QUIET_MS, 6 + 2 * QUIET_MS, 2 * QUIET_MS] {
        note(&refusals, ORDERS, "shop", "id", at_ms);
    }
    let rows: Vec<_> =
        refusals.of("orders").iter().map(|row| (row.count, row.first_ms, row.last_ms)).collect();
    assert_eq!(
        rows,
        [(2, 2 * QUIET_MS, 2 * QUIET_MS), (2, 5, 5 + QUIET_MS)],
        "the clock was set back before the last one"
    );
    assert_eq!(refusals.since(6 + QUIET_MS)["orders"].len(), 1);
}

#[test]
fn refused_messages_are_counted_for_ten_minutes() {
    let refusals = Refusals::default();
    for minute in [0, 0, 9] {
        note(&refusals, ORDERS, "shop", "id", minute * 60_000);
    }
    for (minute, count) in [(9, Some(3)), (10, Some(1)), (18, Some(1)), (19, None)] {
        assert_eq!(
            refusals.refused_lately(minute * 60_000).get("orders").copied(),
            count,
            "minute {minute}"
        );
    }
}

#[test]
fn many_names_or_many_fields_do_not_push_out_another_client() {
    for flood in [
        |n: u64| (format!("pod-{n}"), "total".to_owned()),
        |n: u64| ("fuzzer".to_owned(), format!("field{n}")),
    ] {
        let refusals = Refusals::default();
        note(&refusals, ORDERS, "shop", "id", 0);
        for n in 1..100 {
            let (client, path) = flood(n);
            note(&refusals, ORDERS, &client, &path, n);
        }
        let rows = refusals.of("orders");
        assert_eq!(
            (rows.len(), rows[0].last_ms, rows[ROWS_MAX - 1].client.as_str()),
            (ROWS_MAX, 99, "shop")
        );
    }
}

#[test]
fn tables_are_bounded_and_unknown_names_do_not_evict_existing_queues() {
    let refusals = Refusals::default();
    note(&refusals, ("early", false), "shop", "id", 0);
    note(&refusals, ("early", true), "shop", "id", 1);
    for n in 0..2_000 {
        note(&refusals, (&format!("typo{}", n / 10), false), "shop", &format!("field{n}"), 2 + n);
    }

    assert_eq!(refusals.of("early")[0].count, 2);
    for n in 0..5_005 {
        note(&refusals, (&format!("q{}", n / 5), true), "shop", &format!("field{n}"), 3_000 + n);
    }
    assert!(refusals.of("early").is_empty() && !refusals.of("q1000").is_empty());

    let tables = refusals.lock();
    for (table, limits) in [(&tables.existing, EXISTING), (&tables.other_names, OTHER_NAMES)] {
        assert_eq!(
            (table.queues.len(), table.queues.values().map(OfQueue::len).sum()),
            (limits.queues, table.rows)
        );
        assert!(table.rows <= limits.rows);
    }
}

#[test]
fn a_queue_that_another_leader_has_deleted_is_forgotten() {
    let refusals = Refusals::default();
    for queue in ["kept", "deleted", "created-again"] {
        note(&refusals, (queue, true), "shop", "id", 10);
    }
    refusals.forget_deleted(|queue| {
        [("kept", 5), ("created-again", 20)]
            .into_iter()
            .find(|known| known.0 == queue)
            .map(|known| known.1)
    });
    assert_eq!(refusals.since(0).into_keys().collect::<Vec<_>>(), ["kept"]);
}

#[test]
fn a_payload_is_shown_as_text_or_with_escapes() {
    let shown = |payload: &[u8]| {
        let refusals = Refusals::default();
        let error = ErrorCode::QueueFull.with("full");
        refusals.note(
            0,
            Sent { queue: "orders", exists: true, sender: Sender::default() },
            [Refusal::of(Outcome::Refused, &error, payload)],
        );
        readable_payload(&refusals.of("orders")[0])
    };
    assert_eq!(shown("{\"name\": \"Käse\"}".as_bytes()), "{\"name\": \"Käse\"}");
    assert_eq!(shown(b"\x0a\x03A-1\x10\xe8\x07"), r"\n\x03A-1\x10\xe8\x07");
    assert_eq!(shown(b"a\xc3"), r"a\xc3");
    assert_eq!(
        shown(format!("a{}", "ä".repeat(200)).as_bytes()),
        format!("a{}...", "ä".repeat(PAYLOAD_BYTES_MAX / 2 - 1))
    );
}
