//! Rows that wait while a contract is created, changed or rolled out.

use super::Scene;

impl Scene {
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
    let Some(scene) = Scene::new() else { return };
    scene.insert("a", &[r"\x0a0131"]);
    scene.insert_json("a", r#"{"id": "2"}"#);
    scene.insert_json("untyped", "{}");
    scene.insert("other", &["1"]);
    let relay = scene.relay();
    scene.until_left(&relay, 3);
    relay.until("the status has the reason", || {
        scene.status()["queues"][0]["held_by"].to_string().contains("queue-not-found")
    });

    scene.register("a", "string id = 1;");
    scene.tell("queue create untyped");
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("a"), ["\n\x011", "\n\x012"]);
    assert_eq!(scene.texts("untyped"), ["{}"]);
}

#[test]
fn a_json_row_is_read_with_the_version_of_its_insert() {
    let Some(scene) = Scene::new() else { return };
    scene.register("a", "string id = 1; int32 cents = 2;");
    scene.insert_json("a", r#"{"cents": 1}"#);
    scene.insert_json("a", r#"{"note": "early"}"#);
    let second = r#"string id = 1; reserved 2; reserved "cents"; string note = 3;"#;
    scene.register("a", second);
    scene.insert_json("a", r#"{"cents": 2}"#);
    scene.register("a", &format!("{second} bool paid = 4;"));
    scene.insert_json("a", r#"{"paid": true}"#);
    scene.tell("contract rollback a --version 2 --force");
    scene.insert_json("a", "{}");

    scene.until_left(&scene.relay(), 0);
    assert_eq!(scene.versions("a"), [1, 2, 3, 2]);
    assert_eq!(scene.postgres.sql("select body from qwerq_outbox_refused"), r#"{"cents": 2}"#);
}

#[test]
fn alternating_versions_share_one_publish_and_keep_their_order() {
    let Some(scene) = Scene::new() else { return };
    let old = scene.register("a", "string id = 1;");
    let new = scene.register("a", "string id = 1; int32 cents = 2;");
    scene.tell("queue update a --lane-by id");
    scene.postgres.sql(&format!(
        r"insert into qwerq_outbox (queue, payload, contract)
        select 'a', '\x0a03'::bytea || n::text::bytea,
            decode((array['{old}', '{new}', null])[n % 3 + 1], 'hex')
        from generate_series(300, 599) n"
    ));
    scene.until_left(&scene.relay_with_long_lease(), 0);

    assert_eq!(scene.versions("a"), [1, 2, 2].repeat(100));
    let messages = scene.messages("a");
    for (message, number) in messages.iter().zip(300..) {
        assert_eq!(message.lane, Some(number.to_string()));
        assert_eq!(message.published_at, messages[0].published_at);
    }
}
