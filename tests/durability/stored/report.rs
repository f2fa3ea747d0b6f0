//! A release's answers about a data directory, and their comparison with today's.
//! `tests/data/stored/README.md` describes the file.

use std::collections::BTreeMap;
use std::process::Command;

use qwerq_proto::{Opcode, wire};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::fixture::Fixture;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::handlers::{handler, waiting};
use crate::support::http::{Answer, ask};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::sqs::Sqs;

/// The requests that a release answered after it had opened a directory.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Report {
    /// The time of the release's start, in seconds since 1970.
    pub(super) time: i64,
    /// The secret of an admin token, or empty if the directory has no tokens.
    #[serde(default)]
    pub(super) token: String,
    /// The node's id, if the directory belongs to a cluster.
    pub(super) node: Option<String>,
    /// Requests that change nothing.
    pub(super) reads: Vec<Exchange>,
    /// Requests that can be made only once, in this order.
    pub(super) changes: Vec<Exchange>,
}

/// A request, and the part of its answer that is stored data.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Exchange {
    request: String,
    body: Option<Value>,
    /// Replaces the admin token.
    token: Option<String>,
    /// The HTTP status, if it is not 200.
    status: Option<u16>,
    answer: Option<Value>,
    /// Whether the broker needs a moment after its start to reach this answer.
    #[serde(default)]
    wait: bool,
}

impl Report {
    /// Reads the report that lies beside a fixture's archive.
    pub(super) fn of(fixture: &Fixture) -> Report {
        let path = fixture.archive.with_extension("").with_extension("json.xz");
        let text = Command::new("xz").arg("-dc").arg(&path).finish();
        assert!(text.status.success(), "{}: {text:?}", path.display());
        serde_json::from_slice(&text.stdout).expect("a report")
    }

    /// Makes the requests, and describes each answer that differs from the release's.
    pub(super) fn differences(&self, broker: &Broker, exchanges: &[Exchange]) -> Vec<String> {
        let mut differences = Vec::new();
        for exchange in exchanges {
            let token = exchange.token.as_ref().unwrap_or(&self.token);
            if exchange.wait {
                until(&exchange.request, || exchange.check(broker, token).is_ok());
            } else if let Err(difference) = exchange.check(broker, token) {
                let body = exchange.body.as_ref().map(Value::to_string).unwrap_or_default();
                differences.push(format!("{} {body}: {difference}", exchange.request));
            }
        }
        differences
    }
}

impl Exchange {
    fn check(&self, broker: &Broker, token: &str) -> Result<(), String> {
        let (method, target) = self.request.split_once(' ').unwrap_or((&self.request, ""));
        let body = self.body.as_ref();
        let answer = match method {
            "FETCH" => return self.check_deliveries(broker, token, target),
            "REPORTS" => return self.check_reports(broker, token, target),
            "HELLO" => {
                let found = json!({"broker_id": hello(broker, token).1.broker_id});
                return compare(self.answer.as_ref().expect("HELLO has an answer"), &found);
            }
            "SETUP" => {
                let expected = self.answer.as_ref().expect("SETUP has an answer");
                return compare(expected, &setup(broker, token));
            }
            "SQS" => {
                let key = if token.is_empty() { "any" } else { token };
                Sqs::of(broker).with_key(key).call(target, json!(body))
            }
            _ => rest(broker, token, method, target, body),
        };

        let status = self.status.unwrap_or(200);
        if answer.status != status {
            return Err(format!("status {} instead of {status}: {}", answer.status, answer.text()));
        }
        self.answer.as_ref().map_or(Ok(()), |expected| compare(expected, &answer.json()))
    }

    /// Fetches until the expected number of messages has come, and compares them by position.
    fn check_deliveries(&self, broker: &Broker, token: &str, path: &str) -> Result<(), String> {
        let expected = self.answer.as_ref().expect("a fetch has an answer");
        let count = expected.as_array().expect("a list of messages").len();
        let mut body = self.body.clone().expect("a fetch has a body");
        body["wait_ms"] = json!(if count == 0 { 0 } else { 20_000 });

        let mut messages: Vec<Value> = Vec::new();
        loop {
            let answer = rest(broker, token, "POST", path, Some(&body)).ok();
            let batch = answer["messages"].as_array().expect("a list of messages");
            messages.extend_from_slice(batch);
            if batch.is_empty() || messages.len() >= count {
                break;
            }
        }
        messages.sort_by_key(|message| message["seq"].as_u64());
        compare(expected, &Value::Array(messages))
    }

    /// Acknowledges all reports of a dead letter handler, which is named as `QUEUE:GROUP`.
    fn check_reports(&self, broker: &Broker, token: &str, name: &str) -> Result<(), String> {
        let expected = self.answer.as_ref().expect("reports have an answer");
        let (queue, group) = name.split_once(':').expect("a queue and a group");
        let (mut raw, _) = hello(broker, token);
        raw.consume_as(&handler(queue, group));

        let mut reports = Vec::new();
        let mut next = None;
        for _ in expected.as_array().expect("a list of reports") {
            let report = next.take().unwrap_or_else(|| raw.take_one());
            let text = String::from_utf8_lossy(&report.payload[..report.payload.len().min(32)]);
            reports.push((text.trim_end_matches('\0').to_owned(), report.attempt));
            next = raw.ack(&report).pop();
        }
        reports.sort();
        compare(expected, &json!(reports))?;

        match waiting(&mut raw, queue, group) {
            0 => Ok(()),
            count => Err(format!("{count} more reports wait")),
        }
    }
}

/// Opens a connection to the protocol port.
fn hello(broker: &Broker, token: &str) -> (Raw, wire::HelloAck) {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 2,
        token: token.to_owned(),
        ..wire::Hello::default()
    };
    raw.send(Opcode::Hello, None, &hello);
    let ack = raw.expect(Opcode::HelloAck);
    (raw, ack)
}

/// Returns what REST does not show: the origins of copies, and the records of `apply`.
fn setup(broker: &Broker, token: &str) -> Value {
    let request = wire::QueueList { with_setup: true, ..wire::QueueList::default() };
    let (mut raw, _) = hello(broker, token);
    let list: wire::QueueListResponse =
        raw.ask(Opcode::QueueList, &request, Opcode::QueueListResponse);

    let copies = list.queues.iter().filter(|queue| !queue.origin.is_empty());
    let origins: BTreeMap<_, _> = copies.map(|copy| (&copy.name, &copy.origin)).collect();
    let mut declarations = Vec::new();
    for of_queue in &list.declarations {
        for record in &of_queue.declarations {
            let digest = hex::encode(Sha256::digest(&record.content));
            declarations.push(json!([of_queue.queue, record.slot, digest]));
        }
    }
    json!({"origins": origins, "declarations": declarations})
}

/// Sends a request to the REST API, with the token unless it is empty.
pub(super) fn rest(
    broker: &Broker,
    token: &str,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Answer {
    let bearer = format!("Bearer {token}");
    let mut headers = vec![("Content-Type", "application/json")];
    if !token.is_empty() {
        headers.push(("Authorization", &bearer));
    }
    let body = body.map(Value::to_string).unwrap_or_default();
    ask(broker.http, method, &format!("/api/v1{path}"), &headers, body.as_bytes())
}

/// Checks that `found` has everything of `expected`. Its objects may have more fields.
fn compare(expected: &Value, found: &Value) -> Result<(), String> {
    match (expected, found) {
        (Value::Object(fields), Value::Object(_)) => fields.iter().try_for_each(|(name, value)| {
            compare(value, &found[name]).map_err(|difference| format!(".{name}{difference}"))
        }),
        (Value::Array(expected), Value::Array(found)) => {
            if expected.len() != found.len() {
                return Err(format!(" has {} items instead of {}", found.len(), expected.len()));
            }
            expected.iter().zip(found).enumerate().try_for_each(|(index, (expected, found))| {
                compare(expected, found).map_err(|difference| format!("[{index}]{difference}"))
            })
        }
        (_, Value::Array(items)) if let Some(wanted) = expected["including"].as_array() => {
            let is_missing = |one: &&Value| items.iter().all(|item| compare(one, item).is_err());
            wanted.iter().find(is_missing).map_or(Ok(()), |one| Err(format!(" lacks {one}")))
        }
        (_, Value::Array(items)) if let Some(names) = expected["of"].as_array() => {
            let names = names.iter().map(|name| name.as_str().expect("a field's name"));
            let row = |item: &Value| names.clone().map(|name| item[name].clone()).collect();
            let rows = Value::Array(items.iter().map(row).collect());
            compare(&expected["sha256"], &sha256(&rows.to_string()))
        }
        (_, Value::String(text)) if let Some(digest) = expected.get("sha256") => {
            compare(digest, &sha256(text))
        }
        _ if expected == found => Ok(()),
        _ => Err(format!(" is {found} instead of {expected}")),
    }
}

fn sha256(text: &str) -> Value {
    hex::encode(Sha256::digest(text)).into()
}

#[test]
fn a_comparison_allows_new_fields_and_names_any_other_difference() {
    let found = json!({"name": "a", "list": [{"seq": 1}, {"seq": 2}]});
    let check = |expected: Value| compare(&expected, &found).err().unwrap_or_default();

    assert_eq!(check(json!({"list": [{}, {"seq": 2}]})), "");
    assert_eq!(check(json!({"list": [{}, {"seq": 3}]})), ".list[1].seq is 2 instead of 3");
    assert_eq!(check(json!({"list": [{}]})), ".list has 2 items instead of 1");
    assert_eq!(check(json!({"gone": 0})), ".gone is null instead of 0");
    assert_eq!(check(json!({"list": {"including": [{"seq": 2}]}})), "");
    assert_eq!(check(json!({"list": {"including": [{"seq": 3}]}})), r#".list lacks {"seq":3}"#);
    assert_eq!(check(json!({"name": {"sha256": sha256("a")}})), "");
    assert_ne!(check(json!({"name": {"sha256": sha256("b")}})), "");
    assert_eq!(check(json!({"list": {"of": ["seq"], "sha256": sha256("[[1],[2]]")}})), "");
    assert_ne!(check(json!({"list": {"of": ["seq"], "sha256": sha256("[[1]]")}})), "");
}
