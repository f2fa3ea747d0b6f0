//! The tables of `src/option_features.rs`, and their copies in the Go, Python and TypeScript
//! clients. `cargo xtask bless` rewrites the copies.

use std::cmp::Reverse;

use prost::Message;
use prost_reflect::{Kind, MessageDescriptor};
use qwerq_proto::feature::{Feature, Needed};
use qwerq_proto::option_features::{PUBLISH, QUEUE, Row, needed_by};
use qwerq_proto::wire::{Parts, PublishItem, QueueOptions};

use crate::clients::{MADE, compare, lines};
use crate::support;

#[test]
fn every_option_has_a_feature_row() {
    let pool = support::pool();
    for (name, rows) in [("qwerq.v1.QueueOptions", QUEUE), ("qwerq.v1.PublishItem", PUBLISH)] {
        check_rows(&pool.get_message_by_name(name).expect("wire.proto has the message"), rows);
    }
}

fn check_rows(message: &MessageDescriptor, rows: &[Row]) {
    for field in message.fields() {
        let name = field.full_name();
        let row = rows
            .iter()
            .find(|row| row.number == field.number() && row.name == field.name())
            .unwrap_or_else(|| {
                panic!("{name} has no row in queue_option.rs or option_features.rs")
            });

        match field.kind() {
            Kind::Message(_) if field.is_list() => {}
            Kind::Message(nested) => check_rows(&nested, row.fields),
            Kind::Bool | Kind::Uint32 | Kind::Uint64 | Kind::String | Kind::Bytes => {}
            kind => panic!("`needed_by` cannot read {name}: it is of the type {kind:?}"),
        }
    }
    assert_eq!(rows.len(), message.fields().len(), "{} has a surplus row", message.name());
}

fn feature_of(rows: &'static [Row], message: &impl Message) -> Option<Feature> {
    needed_by(rows, &message.encode_to_vec()).map(|needed| needed.feature)
}

#[test]
fn a_message_needs_the_newest_feature_of_its_options() {
    let mut item = PublishItem { payload: "a".into(), ttl_ms: Some(1), ..PublishItem::default() };
    assert_eq!(feature_of(PUBLISH, &item), None);

    item.priority = Some(0);
    assert_eq!(feature_of(PUBLISH, &item), Some(Feature::FlowControl));

    item.parts = Some(Box::default());
    assert_eq!(feature_of(PUBLISH, &item), Some(Feature::V0_1_1));

    item.parts = Some(Box::new(Parts { require_success: true, ..Parts::default() }));
    item.part = Some(Box::default());
    assert_eq!(feature_of(PUBLISH, &item), Some(Feature::V0_1_2));

    let item = PublishItem { contract: vec![7; 32].into(), ..PublishItem::default() };
    assert_eq!(feature_of(PUBLISH, &item), Some(Feature::V0_1_2));
}

#[test]
fn values_that_match_an_older_brokers_behavior_need_no_feature() {
    let item =
        PublishItem { priority: Some(qwerq_proto::PRIORITY_DEFAULT.into()), ..Default::default() };
    assert_eq!(feature_of(PUBLISH, &item), None);

    let options = QueueOptions {
        rules: Some("off".to_owned()),
        groups: Some("auto".to_owned()),
        dead_letter_queue: Some("none".to_owned()),
        on_unmatched: Some("drop".to_owned()),
        keep_finished_ms: Some(0),
        find_by: Some(String::new()),
        burst: Some(0),
        lane_burst: Some(0),
        ..QueueOptions::default()
    };
    assert_eq!(feature_of(QUEUE, &options), None);
}

#[test]
fn the_clients_feature_tables_are_current() {
    compare("go/runtime/option_features.go", &go_tables());
    compare("python/runtime/qwerq/option_features.py", &python_tables());
    compare("typescript/runtime/src/option_features.ts", &typescript_tables());
}

/// An option that needs a feature.
struct Gated {
    /// The rows from the message down to the option's field.
    path: Vec<&'static Row>,
    needed: Needed,
    neutral: &'static [&'static str],
}

/// Returns the options that need a feature, newest feature first.
fn gated(rows: &'static [Row]) -> Vec<Gated> {
    let mut options = Vec::new();
    for row in rows {
        if let Some(needed) = row.needed {
            options.push(Gated { path: vec![row], needed, neutral: row.neutral });
        }
        for mut nested in gated(row.fields) {
            nested.path.insert(0, row);
            options.push(nested);
        }
    }
    options.sort_by_key(|option| Reverse(option.needed.feature));
    options
}

fn list<T>(items: impl IntoIterator<Item = T>, item: impl Fn(T) -> String) -> String {
    items.into_iter().map(item).collect::<Vec<_>>().join(", ")
}

fn quoted(texts: &[&str]) -> String {
    list(texts, |text| format!("{text:?}"))
}

/// The name of a feature's constant in Python and TypeScript, such as `FLOW_CONTROL` or `V0_1_1`.
fn constant(feature: Feature) -> String {
    let name = feature.name().to_uppercase().replace(['-', '.'], "_");
    if name.starts_with(|first: char| first.is_ascii_digit()) { format!("V{name}") } else { name }
}

fn go_constant(feature: Feature) -> String {
    format!("feature{feature:?}").replace('_', "")
}

fn go_tables() -> String {
    let constants = lines(Feature::ALL, |feature| {
        format!("const {} = {:?}", go_constant(feature), feature.name())
    });
    let table = |rows: &'static [Row]| {
        lines(gated(rows), |option| {
            format!(
                "\t{{fieldPath{{{}}}, need{{{}, {:?}}}, []string{{{}}}}},",
                list(&option.path, |row| row.number.to_string()),
                go_constant(option.needed.feature),
                option.needed.what,
                quoted(option.neutral),
            )
        })
    };

    let queue = table(QUEUE);
    let publish = table(PUBLISH);
    format!(
        "// {MADE}
//
// The features of HELLO, and the options that need them, newest feature first. See features.go.

package qwerq

{constants}
var queueOptionFeatures = []optionFeature{{
{queue}}}

var publishOptionFeatures = []optionFeature{{
{publish}}}
"
    )
}

fn python_tables() -> String {
    let constants =
        lines(Feature::ALL, |feature| format!("{} = {:?}", constant(feature), feature.name()));
    let value = |text: &&str| match text.parse::<u64>() {
        Ok(number) => number.to_string(),
        Err(_) => format!("{text:?}"),
    };
    let table = |rows: &'static [Row], unit: &str| {
        lines(gated(rows), |option| {
            format!(
                "    ([{}], ({}, {:?}), [{}]),",
                list(&option.path, |row| {
                    format!("{:?}", row.name.strip_suffix(unit).unwrap_or(row.name))
                }),
                constant(option.needed.feature),
                option.needed.what,
                list(option.neutral, value),
            )
        })
    };

    let queue = table(QUEUE, "");
    // `PublishOptions` has durations instead of milliseconds.
    let publish = table(PUBLISH, "_ms");
    format!(
        r#"# {MADE}
"""The features of HELLO, and the options that need them, newest feature first. See `features`."""

from __future__ import annotations

Need = tuple[str, str]
"""A feature, and the end of the error "the broker is too old for ..."."""

Table = list[tuple[list[str], Need, list[object]]]
"""Each row has an option's path, its need, and the values that need no feature."""

{constants}
QUEUE: Table = [
{queue}]

PUBLISH: Table = [
{publish}]
"#
    )
}

fn typescript_tables() -> String {
    let constants = lines(Feature::ALL, |feature| {
        format!("export const {} = {:?};", constant(feature), feature.name())
    });
    let table = |rows: &'static [Row]| {
        lines(gated(rows), |option| {
            format!(
                "  [[{}], [{}, {:?}], [{}]],",
                list(&option.path, |row| format!("{:?}", camel_case(row.name))),
                constant(option.needed.feature),
                option.needed.what,
                quoted(option.neutral),
            )
        })
    };

    let queue = table(QUEUE);
    let publish = table(PUBLISH);
    format!(
        "// {MADE}
//
// The features of HELLO, and the options that need them, newest feature first. See `features`.

/** Each row has an option's path, its need, and the values that need no feature. */
export type Table = readonly (readonly [path: string[], need: readonly [string, string], neutral: string[]])[];

{constants}
export const QUEUE: Table = [
{queue}];

export const PUBLISH: Table = [
{publish}];
"
    )
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| format!("{name}{}{}", word[..1].to_uppercase(), &word[1..]))
}
