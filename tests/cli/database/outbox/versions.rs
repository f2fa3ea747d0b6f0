//! Rows that wait while a contract is created, changed or rolled out.

use super::Fixture;

impl Fixture {
    pub(super) fn insert_json(&self, queue: &str, body: &str) {
        self.postgres
            .sql(&format!("insert into qwerq_outbox (queue, body) values ('{queue}', '{body}')"));
    }

    fn versions(&self, queue: &str) -> Vec<u32> {
        self.messages(queue).iter().map(|message| message.schema_version).collect()
    }
}

#[test]
fn a_json_row_waits_visibly_for_its_queue() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.insert("a", &[r"\x0a0131"]);
    fixture.insert_json("a", r#"{"id": "2"}"#);
    fixture.insert_json("untyped", "{}");
    fixture.insert("other", &["1"]);
    let relay = fixture.relay();
    fixture.until_outbox_has(&relay, 3);
    relay.until("the status has the reason", || {
        fixture.status()["queues"][0]["held_by"].to_string().contains("queue-not-found")
    });

    fixture.register("a", "string id = 1;");
    fixture.run_on_broker("queue create untyped");
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("a"), ["\n\x011", "\n\x012"]);
    assert_eq!(fixture.texts("untyped"), ["{}"]);
}

#[test]
fn a_json_row_is_read_with_the_version_of_its_insert() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.register("a", "string id = 1; int32 cents = 2;");
    fixture.insert_json("a", r#"{"cents": 1}"#);
    fixture.insert_json("a", r#"{"note": "early"}"#);
    let second = r#"string id = 1; reserved 2; reserved "cents"; string note = 3;"#;
    fixture.register("a", second);
    // The second version reserves the first key, and has never had the second.
    fixture.insert_json("a", r#"{"cents": 2}"#);
    fixture.insert_json("a", r#"{"cnts": 2}"#);
    fixture.register("a", &format!("{second} bool paid = 4;"));
    fixture.insert_json("a", r#"{"paid": true}"#);
    fixture.run_on_broker("contract rollback a --version 2 --force");
    fixture.insert_json("a", "{}");

    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_eq!(fixture.versions("a"), [1, 2, 2, 3, 2]);
    assert_eq!(fixture.postgres.sql("select body from qwerq_outbox_refused"), r#"{"cnts": 2}"#);
}

#[test]
fn alternating_versions_share_one_publish_and_keep_their_order() {
    let Some(fixture) = Fixture::new() else { return };
    let old = fixture.register("a", "string id = 1;");
    let new = fixture.register("a", "string id = 1; int32 cents = 2;");
    fixture.run_on_broker("queue update a --lane-by id");
    fixture.postgres.sql(&format!(
        r"insert into qwerq_outbox (queue, payload, contract)
        select 'a', '\x0a03'::bytea || n::text::bytea,
            decode((array['{old}', '{new}', null])[n % 3 + 1], 'hex')
        from generate_series(300, 599) n"
    ));
    fixture.until_outbox_has(&fixture.relay_with_long_lease(), 0);

    assert_eq!(fixture.versions("a"), [1, 2, 2].repeat(100));
    let messages = fixture.messages("a");
    for (message, number) in messages.iter().zip(300..) {
        assert_eq!(message.lane, Some(number.to_string()));
        assert_eq!(message.published_at, messages[0].published_at);
    }
}
