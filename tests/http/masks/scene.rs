//! A broker that has a secret in every position of a message, and such a message in every state.

use std::path::PathBuf;
use std::process::Output;

use serde_json::{Value, json};

use crate::rights::{ADMIN, request, token};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout, words};
use crate::support::http::Answer;
use crate::support::patience::until;

/// The start of every secret text. Its encodings do not depend on its offset in a payload.
pub(super) const SECRET: &str = "ZZZZZZZZZZZZ";

const PIN: &str = "424242424242";

/// The secrets as text, in base64 and in hex.
const FORMS: [&str; 5] = ["ZZZZZZ", PIN, "WlpaWlpa", "5a5a5a5a", "5a 5a 5a 5a"];

/// The places in which the scene has a secret.
pub(super) const PLACES: [&str; 16] = [
    "code", "bytes", "nested", "repeated", "mapped", "list", "mapkey", "mapvalue", "whole",
    "choice", "any", "result", "schedule", "refused", "early", "event",
];

pub(super) const CONTRACT: &str = r#"syntax = "proto3";
import "google/protobuf/any.proto";
message Card { string brand = 1; string number = 2 [debug_redact = true]; }
message Address { string street = 1; }
message Receipt { string id = 1; string link = 2 [debug_redact = true]; }
message Order {
  string id = 1;
  string code = 2 [debug_redact = true];
  int64 pin = 3 [debug_redact = true];
  bytes blob = 4 [debug_redact = true];
  Card card = 5;
  repeated Card cards = 6;
  map<string, Card> by_name = 7;
  repeated string codes = 8 [debug_redact = true];
  map<string, string> vault = 9 [debug_redact = true];
  Address address = 10 [debug_redact = true];
  oneof login { string password = 11 [debug_redact = true]; string provider = 12; }
  google.protobuf.Any extra = 13;
  int64 amount = 14;
}"#;

pub(super) fn secret(place: &str) -> String {
    format!("{SECRET}_{place}")
}

#[track_caller]
pub(super) fn assert_is_clean(request: &str, answer: &str) {
    for form in FORMS {
        assert!(!answer.contains(form), "{request} shows `{form}`: {answer}");
    }
}

pub(super) fn order(id: &str) -> Value {
    let card = |place| json!({"brand": "visa", "number": secret(place)});
    json!({
        "id": id,
        "code": secret("code"),
        "pin": PIN,
        // "ZZZZZZZZZZZZ_bytes"
        "blob": "WlpaWlpaWlpaWlpaX2J5dGVz",
        "card": card("nested"),
        "cards": [card("repeated")],
        "byName": {"ada": card("mapped")},
        "codes": [secret("list")],
        "vault": {secret("mapkey"): secret("mapvalue")},
        "address": {"street": secret("whole")},
        "password": secret("choice"),
        "extra": {"@type": "type.googleapis.com/Card", "number": secret("any")},
        "amount": "7",
    })
}

pub(super) struct Scene {
    pub(super) broker: Broker,
    pub(super) folder: tempfile::TempDir,
    /// Tokens with `look` and with `manage` and `publish`, for all queues.
    pub(super) viewer: String,
    pub(super) manager: String,
    /// The ids of the messages in `orders`.
    pub(super) ids: Vec<String>,
}

impl Scene {
    /// Starts a broker without any queue.
    pub(super) fn empty() -> Scene {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("order.proto"), CONTRACT).expect("it is writable");
        let script = format!(
            "exec env QWERQ_AUTH_TOKEN={ADMIN} RUST_LOG=debug \"$@\" --sqs-port 0 --grpc-port 0 2>>'{}'",
            folder.path().join("log").display()
        );
        let runner = ["sh", "-c", &script, "sh"].map(str::to_owned).into();
        let broker = Broker::start_via(runner, folder.path().join("data"));
        let viewer = token(&broker, "viewer", &[("look", "*")]);
        let manager = token(&broker, "manager", &[("manage", "*"), ("publish", "*")]);
        Scene { broker, folder, viewer, manager, ids: Vec::new() }
    }

    pub(super) fn full() -> Scene {
        let mut scene = Scene::empty();
        scene.create_orders();
        scene.publish_orders();
        scene.settle_orders();

        scene.admin("PUT", "/queues/events", json!({"mode": "stream"}));
        scene.register("events", CONTRACT);
        scene.admin("POST", "/queues/events/messages", json!({"body": {"code": secret("event")}}));
        scene
    }

    fn create_orders(&self) {
        let hour = 3_600_000;
        let options = json!({
            "visibility_timeout_ms": hour, "keep_finished_ms": hour,
            "retry_backoff_first_ms": hour, "retry_backoff_max_ms": hour,
        });
        self.admin("PUT", "/queues/orders", options);
        self.admin("PUT", "/queues/orders/groups/billing", json!({}));
        // No contract can decode this payload.
        self.admin("POST", "/queues/orders/messages", json!({"payload_text": secret("early")}));
        self.run_ok(
            ADMIN,
            "contract register orders -p order.proto -m Order --result Receipt --force",
        );
        self.run_ok(ADMIN, "queue update orders --lane-by card.number --find-by code");
        let schedule = json!({"cron": "@yearly", "body": {"code": secret("schedule")}});
        self.admin("PUT", "/queues/orders/schedules/nightly", schedule);
    }

    fn publish_orders(&mut self) {
        for number in 0..5 {
            let mut message = json!({"body": order(&format!("order-{number}"))});
            if number == 4 {
                message["ordering_key"] = secret("code").into();
                message["unique_key"] = secret("code").into();
            }
            self.admin("POST", "/queues/orders/messages", message);
        }
        let delayed =
            json!({"body": order("later"), "delay_key": secret("code"), "delay_ms": 3_600_000});
        self.admin("POST", "/queues/orders/messages", delayed);

        for refused in [
            json!({"payload_text": secret("refused")}),
            json!({"body": {"pin": secret("refused")}}),
            json!({"body": {"code": secret("refused"), "amount": "many"}}),
            json!({"body": {"vault": {secret("refused"): 1}}}),
            json!({"body": {"cod": secret("refused")}}),
        ] {
            let answer = self.ask(ADMIN, "POST", "/queues/orders/messages", refused);
            assert!(answer.status >= 400, "{}", answer.text());
        }
    }

    /// Leaves one message each retrying, dead, finished and in flight, and one waiting.
    fn settle_orders(&mut self) {
        let mut leases = Vec::new();
        until("five messages are leased", || {
            let wanted = json!({"group": "billing", "max": 5 - leases.len(), "wait_ms": 1_000});
            let fetched = self.admin("POST", "/queues/orders/fetch", wanted).json();
            for message in fetched["messages"].as_array().expect("a list") {
                self.ids.push(message["id"].as_str().expect("an id").to_owned());
                leases.push((message["seq"].as_u64(), message["lease_id"].clone()));
            }
            leases.len() == 5
        });
        leases.sort_by_key(|(seq, _)| *seq);

        let post = |verb: &str, body| self.admin("POST", &format!("/queues/orders/{verb}"), body);
        post("reject", json!({"lease_ids": [leases[0].1, leases[1].1], "reason": "declined"}));
        post("nack", json!({"lease_ids": [leases[2].1], "reason": "timeout"}));
        let result = json!({"body": {"id": "receipt-1", "link": secret("result")}});
        post("ack", json!({"lease_ids": [leases[3].1], "result": result}));
    }

    pub(super) fn register(&self, queue: &str, contract: &str) {
        std::fs::write(self.folder.path().join("next.proto"), contract).expect("it is writable");
        self.run_ok(ADMIN, &format!("contract register {queue} -p next.proto -m Order"));
    }

    pub(super) fn ask(&self, token: &str, method: &str, path: &str, body: Value) -> Answer {
        request(&self.broker, token, method, &format!("/api/v1{path}"), &body)
    }

    #[track_caller]
    pub(super) fn admin(&self, method: &str, path: &str, body: Value) -> Answer {
        let answer = self.ask(ADMIN, method, path, body);
        assert!(answer.status < 300, "{path}: {}", answer.text());
        answer
    }

    pub(super) fn run(&self, token: &str, args: &[&str]) -> Output {
        self.broker.command(args).current_dir(&self.folder).env("QWERQ_AUTH_TOKEN", token).finish()
    }

    /// Returns the output of a command that succeeds.
    #[track_caller]
    pub(super) fn run_ok(&self, token: &str, line: &str) -> String {
        let output = self.run(token, &words(line));
        assert!(output.status.success(), "{line}: {}", stderr(&output));
        stdout(&output)
    }

    /// Returns the error output of a command that fails.
    #[track_caller]
    pub(super) fn refused(&self, token: &str, args: &[&str]) -> String {
        let output = self.run(token, args);
        assert!(!output.status.success(), "{args:?}: {}", stdout(&output));
        stderr(&output)
    }

    pub(super) fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    /// Returns the audit records of revealed secrets.
    pub(super) fn reveals(&self) -> Vec<String> {
        let records = self.run_ok(ADMIN, "audit --json");
        records.lines().filter(|line| line.contains("message.reveal")).map(str::to_owned).collect()
    }
}
