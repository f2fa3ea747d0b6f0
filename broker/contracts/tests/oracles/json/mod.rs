//! Compares the JSON mapping with Python's protobuf in both directions, on thousands of seeded
//! messages and on each type's edge cases.
//!
//! Both must accept the same inputs, and produce the same bytes or JSON. `cases` marks the intended
//! differences, and docs/reference/json.md explains them. `cargo xtask test --full` installs
//! Python's protobuf.

mod cases;
mod messages;
mod oracle;
mod sorted;

use crate::rng::Rng;
use bytes::Bytes;
use cases::{CASES, Python};
use messages::Messages;
use oracle::{Answer, Request, ask};
use prost_reflect::MessageDescriptor;
use qwerq_contracts::json::{JsonError, decode, encode};
use sorted::sorted;

use crate::support::json::{descriptor, pool};

/// The seed for generating messages.
const SEED: u64 = 20_261_205;

/// The number of messages per type.
const MESSAGES: usize = 400;

const TYPES: &[&str] = &[
    "mapping.Scalars",
    "mapping.Lists",
    "mapping.Maps",
    "mapping.Names",
    "mapping.Known",
    "legacy.Old",
];

/// Parses JSON, with all numbers as floats: Python writes a whole number in a `Value` as `3.0`.
fn value(text: &str) -> serde_json::Value {
    let mut json = serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    let mut pending = vec![&mut json];
    while let Some(next) = pending.pop() {
        match next {
            serde_json::Value::Array(elements) => pending.extend(elements),
            serde_json::Value::Object(entries) => pending.extend(entries.values_mut()),
            number if number.is_number() => *number = number.as_f64().into(),
            _ => {}
        }
    }
    json
}

fn sorted_ours(descriptor: &MessageDescriptor, ours: &Result<Bytes, JsonError>) -> Option<Vec<u8>> {
    ours.as_ref().ok().map(|bytes| sorted(descriptor, bytes))
}

fn sorted_theirs(descriptor: &MessageDescriptor, answer: &Answer) -> Option<Vec<u8>> {
    answer.hex.as_ref().map(|theirs| sorted(descriptor, &oracle::bytes(theirs)))
}

#[test]
fn random_messages_convert_as_in_python_in_both_directions() {
    let Some(python) = oracle::python() else { return };
    let pool = pool();
    let mut messages = Messages { pool: &pool, rng: Rng::new(SEED) };
    let made: Vec<(&str, Vec<u8>)> = TYPES
        .iter()
        .flat_map(|name| (0..MESSAGES).map(|_| *name))
        .map(|name| (name, messages.payload(&descriptor(&pool, name))))
        .collect();
    let requests: Vec<_> = made
        .iter()
        .map(|(name, payload)| Request::Print { r#type: name, hex: hex::encode(payload) })
        .collect();
    let mut wrong = Vec::new();
    let mut texts: Vec<(&str, String)> = Vec::new();
    let mut refused = 0;
    for ((name, payload), answer) in made.iter().zip(ask(&python, &pool, &requests)) {
        let ours = encode(&descriptor(&pool, name), payload);
        match (ours, answer.texts.as_slice()) {
            (Err(_), []) => refused += 1,
            (Ok(ours), theirs @ [as_it_is, ..]) => {
                if value(&ours.to_string()) != value(as_it_is) {
                    wrong.push(format!(
                        "{name} {}\n  ours   {ours}\n  theirs {as_it_is}",
                        hex::encode(payload)
                    ));
                }
                texts.push((name, ours.to_string()));
                texts.extend(theirs.iter().map(|text| (*name, text.clone())));
            }
            (ours, _) => wrong.push(format!(
                "{name} {}\n  ours   {ours:?}\n  theirs {answer:?}",
                hex::encode(payload)
            )),
        }
    }

    assert!(
        wrong.is_empty(),
        "{} of {} differ:\n{}",
        wrong.len(),
        made.len(),
        wrong[..wrong.len().min(5)].join("\n")
    );
    assert!(refused > 0 && refused < made.len() / 4, "{refused} messages have no JSON form");

    let requests: Vec<_> =
        texts.iter().map(|(name, text)| Request::Parse { r#type: name, text }).collect();
    let answers = ask(&python, &pool, &requests);
    for ((name, text), answer) in texts.iter().zip(answers) {
        let ours = decode(&descriptor(&pool, name), text.as_bytes());
        if sorted_ours(&descriptor(&pool, name), &ours)
            != sorted_theirs(&descriptor(&pool, name), &answer)
        {
            wrong.push(format!("{name} {text}\n  ours   {ours:02x?}\n  theirs {answer:?}"));
        }
    }

    assert!(
        wrong.is_empty(),
        "{} of {} differ:\n{}",
        wrong.len(),
        texts.len(),
        wrong[..wrong.len().min(5)].join("\n")
    );
}

#[test]
fn edge_cases_parse_as_in_python_except_for_listed_differences() {
    let Some(python) = oracle::python() else { return };
    let pool = pool();
    let cases = || {
        CASES
            .iter()
            .flat_map(|(name, python, texts)| texts.iter().map(move |text| (*name, *python, *text)))
    };
    let requests: Vec<_> =
        cases().map(|(name, _, text)| Request::Parse { r#type: name, text }).collect();
    let mut wrong = Vec::new();
    for ((name, python, text), answer) in cases().zip(ask(&python, &pool, &requests)) {
        let ours = decode(&descriptor(&pool, name), text.as_bytes());
        let found = match (&ours, &answer.hex) {
            (Ok(_), Some(_))
                if sorted_ours(&descriptor(&pool, name), &ours)
                    != sorted_theirs(&descriptor(&pool, name), &answer) =>
            {
                Python::ReadsAnother
            }
            (Ok(_), Some(_)) | (Err(_), None) => Python::Agrees,
            (Err(_), Some(_)) => Python::IsLaxer,
            (Ok(_), None) => Python::IsStricter,
        };
        if found != python {
            wrong.push(format!(
                "{name} {text}: expected {python:?}, found {found:?}\n  ours   \
                {ours:02x?}\n  theirs {answer:?}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n"));
}
