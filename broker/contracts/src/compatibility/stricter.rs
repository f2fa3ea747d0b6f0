//! Finds the value rules of a new version that can refuse a payload which the old version's rules
//! accept.
//!
//! Bounds, lengths, constants and lists are compared by the values that they accept. A changed
//! pattern always counts as stricter. `stated_rules.rs` reads these rules.
//! `value_rules/stricter.rs` compares the rest in compiled form: expressions, oneofs, and the
//! fields that each rule reads. The broker decides whether a finding refuses the version.

use std::collections::BTreeMap;

use qwerq_proto::excerpt;

use super::change::Breaks;
use super::field;
use super::rule::Rule;
use super::walk::{ChangeText, SchemaWalk, Symbols};
use crate::cel::error::printable;
use crate::descriptors::schema::{Field, Message};
use crate::stated_rules::{Stated, Value, stated};
use crate::value_rules::stricter::{Stricter, StricterGroup};

const FALSE: Value = Value::Number(0);

/// Two values of `ignore`.
const IF_ZERO_VALUE: Value = Value::Number(1);
const ALWAYS: Value = Value::Number(3);

/// String formats, each with the narrower formats that it includes.
const WIDER: [(&str, &[&str]); 5] = [
    ("ip", &["ipv4", "ipv6"]),
    ("address", &["hostname", "ip", "ipv4", "ipv6"]),
    ("uri_ref", &["uri"]),
    (
        "ip_with_prefixlen",
        &["ipv4_with_prefixlen", "ipv6_with_prefixlen", "ip_prefix", "ipv4_prefix", "ipv6_prefix"],
    ),
    ("ip_prefix", &["ipv4_prefix", "ipv6_prefix"]),
];

/// Rules that every zero value satisfies, other than those of a [`measure`].
const KEPT_BY_ZERO: [&str; 7] =
    ["ignore", "unique", "finite", "defined_only", "not_contains", "uri_ref", "strict"];

/// Compares the rules of two messages, of their oneofs and of their fields.
pub(super) fn compare(walk: &mut SchemaWalk<'_>, old: &Message, new: &Message) {
    let (Some(compiled), names) = (&mut walk.rules, [&*old.full_name, &*new.full_name]) else {
        return;
    };
    let own = compiled.own(names);
    let groups = compiled.groups(names);
    let mut fields = compiled.fields(names);
    let skips = [compiled.old.skips_unset(names[0]), compiled.new.skips_unset(names[1])];
    let before = in_force(stated(walk.old, "MessageRules", &old.options));
    let after = in_force(stated(walk.new, "MessageRules", &new.options));
    let mut changes = Vec::new();
    if let Some(found) = own {
        changes.push((old.full_name.clone(), worded(found, &before, &after, is_expression)));
    }
    for StricterGroup { oneof, why } in groups {
        changes.push(match oneof {
            Some(name) => (
                format!("{}.{name}", new.full_name),
                (String::new(), with_reason("required = true".to_owned(), why)),
            ),
            None => {
                (old.full_name.clone(), texts(&before, &after, |rule| rule.name == "oneof", why))
            }
        });
    }
    for (path, (old_text, new_text)) in changes {
        let declarations = ChangeText { before: old_text, after: new_text };
        walk.add(
            Rule::ValueRuleStricter,
            &path,
            declarations,
            Breaks::NOTHING,
            Symbols { old: &old.full_name, new: &new.full_name },
        );
    }

    let by_number: BTreeMap<u32, &Field> =
        old.all_fields().map(|field| (field.number, field)).collect();
    for after in new.all_fields() {
        let rules = in_force(stated(walk.new, "FieldRules", &after.options));
        let compiled = fields.remove(&after.number);
        if rules.is_empty() && compiled.is_none() {
            continue;
        }

        let skips = |side: usize, field: &Field| {
            skips[side].get(&field.number).copied().unwrap_or_else(|| field::has_presence(field))
        };
        let before = by_number.get(&after.number);
        let new_symbol = field::path(walk.new, new, after);
        let found = match before {
            Some(before) => {
                let old_rules = in_force(stated(walk.old, "FieldRules", &before.options));
                stricter_rules(&old_rules, skips(0, before), &rules, skips(1, after), compiled)
            }
            None => rules_refusing_absence(skips(1, after), &rules),
        };
        let path =
            before.map_or_else(|| new_symbol.clone(), |before| field::path(walk.old, old, before));
        for (old_text, new_text) in found {
            let old_symbol = if before.is_some() { &path } else { &old.full_name };
            let declarations = ChangeText { before: old_text, after: new_text };
            walk.add(
                Rule::ValueRuleStricter,
                &path,
                declarations,
                Breaks::NOTHING,
                Symbols { old: old_symbol, new: &new_symbol },
            );
        }
    }
}

/// Whether a rule is written in CEL: a custom one, or a predefined one.
fn is_expression(rule: &Stated) -> bool {
    matches!(&*rule.name, "cel" | "cel_expression") || rule.name.starts_with('(')
}

/// Returns the old and new text for a finding in the compiled rules. `can_read` selects the rules
/// to show if a field that they read has changed.
fn worded(
    found: Stricter,
    old: &[Stated],
    new: &[Stated],
    can_read: fn(&Stated) -> bool,
) -> (String, String) {
    match found {
        Stricter::Expression => texts(old, new, is_expression, None),
        Stricter::Reading(why) => texts(old, new, can_read, Some(why)),
    }
}

fn texts(
    old: &[Stated],
    new: &[Stated],
    is_shown: fn(&Stated) -> bool,
    why: Option<String>,
) -> (String, String) {
    let [before, after] = [old, new]
        .map(|rules| text(&rules.iter().filter(|rule| is_shown(rule)).collect::<Vec<_>>()));
    (before, with_reason(after, why))
}

fn with_reason(rules: String, why: Option<String>) -> String {
    match why.map(|why| printable(&why, 300)) {
        Some(why) if rules.is_empty() => why,
        Some(why) => format!("{rules}, and {why}"),
        None => rules,
    }
}

/// Removes examples, disabled rules, and rules that `ignore` always skips.
fn in_force(mut rules: Vec<Stated>) -> Vec<Stated> {
    let ignored: Vec<String> = rules
        .iter()
        .filter(|rule| is(rule, "ignore", &ALWAYS))
        .map(|rule| rule.scope.clone())
        .collect();
    rules.retain(|rule| {
        let is_off = rule.values.values().all(|shown| shown == "false")
            && !matches!(&*rule.name, "const" | "strict");
        let is_ignored = ignored.iter().any(|scope| rule.scope.starts_with(scope));
        !is_ignored && rule.name != "example" && !(is_off && rule.expressions.is_empty())
    });
    rules
}

fn is(rule: &Stated, name: &str, value: &Value) -> bool {
    rule.name == name && rule.values.contains_key(value)
}

/// Whether the rules of a scope skip unset values. `own` is the answer for the field itself.
fn skips_unset(own: bool, rules: &[Stated], scope: &str) -> bool {
    if scope.is_empty() {
        own
    } else {
        rules.iter().any(|rule| rule.scope == scope && is(rule, "ignore", &IF_ZERO_VALUE))
    }
}

/// Compares the rules of a field that both versions have. `old_skips` and `new_skips` are true if
/// that version's rules skip the field when it is unset.
fn stricter_rules(
    old: &[Stated],
    old_skips: bool,
    new: &[Stated],
    new_skips: bool,
    compiled: Option<Stricter>,
) -> Vec<(String, String)> {
    let mut found = stricter(old, new);
    found.extend(compiled.map(|compiled| worded(compiled, old, new, |_| true)));
    let is_exposed = |rule: &&Stated| {
        skips_unset(old_skips, old, &rule.scope)
            && !skips_unset(new_skips, new, &rule.scope)
            && refuses_zero(rule, new)
    };
    let exposed: Vec<&Stated> = new.iter().filter(is_exposed).collect();
    if found.is_empty() && !exposed.is_empty() {
        found.push((format!("{}, if the value is set", text(&exposed)), text(&exposed)));
    }
    found
}

/// Finds the rules of a new field that refuse old publishers, which never set it. If `is_skipped`
/// is true, only `required` applies to an unset field.
fn rules_refusing_absence(is_skipped: bool, rules: &[Stated]) -> Vec<(String, String)> {
    let refuses = |rule: &&Stated| {
        rule.scope.is_empty()
            && (rule.name == "required" || (!is_skipped && refuses_zero(rule, rules)))
    };
    let refusing: Vec<&Stated> = rules.iter().filter(refuses).collect();
    Vec::from_iter((!refusing.is_empty()).then(|| (String::new(), text(&refusing))))
}

fn refuses_zero(rule: &Stated, all: &[Stated]) -> bool {
    if measure(&rule.name).is_none() {
        return !KEPT_BY_ZERO.contains(&&*rule.name);
    }
    let zero = if matches!(rule.values.keys().next(), Some(Value::Bytes(_))) {
        Value::Bytes(Vec::new())
    } else {
        Value::Number(0)
    };
    !accepts(&all.iter().filter(|other| subject(other) == subject(rule)).collect::<Vec<_>>(), &zero)
}

/// The old and the new text of each subject whose rules became stricter.
fn stricter(old: &[Stated], new: &[Stated]) -> Vec<(String, String)> {
    let mut subjects: BTreeMap<(&str, &str), [Vec<&Stated>; 2]> = BTreeMap::new();
    for (side, rules) in [old, new].into_iter().enumerate() {
        rules
            .iter()
            .filter(|rule| !is_expression(rule))
            .for_each(|rule| subjects.entry(subject(rule)).or_default()[side].push(rule));
    }

    let has = |rules: &[Stated], scope: &str, name: &str| {
        rules.iter().any(|rule| rule.scope == scope && rule.name == name)
    };
    let is_lax = |rules: &[&Stated]| rules.iter().any(|rule| is(rule, "strict", &FALSE));
    let stricter = subjects.into_iter().filter(|((scope, about), [before, after])| match *about {
        "ignore" | "ignore_empty" | "skipped" => false,
        "strict" => is_lax(before) && !is_lax(after) && has(new, scope, "well_known_regex"),
        _ if after.is_empty() => false,
        _ if measure(&after[0].name).is_some() => narrows(before, after),
        _ if WIDER.iter().any(|(wide, narrow)| {
            wide == about && narrow.iter().any(|name| has(old, scope, name))
        }) =>
        {
            false
        }
        _ => !after.iter().all(|rule| follows_from(rule, before)),
    });
    stricter.map(|(_, [before, after])| (text(&before), text(&after))).collect()
}

/// Returns the key by which rules are grouped for comparison. It excludes the type, so `int32.gt`
/// is compared with `int64.gt`.
fn subject(rule: &Stated) -> (&str, &str) {
    (&rule.scope, measure(&rule.name).unwrap_or(&rule.name))
}

/// The quantity that a rule limits, if it limits one.
fn measure(name: &str) -> Option<&'static str> {
    Some(match name {
        "const" | "gt" | "gte" | "lt" | "lte" | "in" | "not_in" => "value",
        "len" | "min_len" | "max_len" => "len",
        "len_bytes" | "min_bytes" | "max_bytes" => "len_bytes",
        "min_items" | "max_items" | "min_pairs" | "max_pairs" => "count",
        "within" => "within",
        _ => return None,
    })
}

/// Whether some value passes the old rules but not the new ones. The result can change only at the
/// rules' own values, so it is enough to try these and their neighbours.
fn narrows(old: &[&Stated], new: &[&Stated]) -> bool {
    let is_unsigned = new.iter().any(|rule| rule.is_unsigned || rule.name == "within");
    let values = || old.iter().chain(new).flat_map(|rule| rule.values.keys());
    let tried = values().flat_map(|value| match value {
        Value::Number(number) => (number - 1..=number + 1)
            .filter(|near| !is_unsigned || *near >= 0)
            .map(Value::Number)
            .collect(),
        Value::Bytes(bytes) => vec![value.clone(), Value::Bytes([bytes, &[0xff][..]].concat())],
    });
    tried.into_iter().any(|value| accepts(old, &value) && !accepts(new, &value))
}

/// Whether a value passes the rules of one measure.
fn accepts(rules: &[&Stated], value: &Value) -> bool {
    let mut lower = None;
    let mut upper = None;
    for rule in rules {
        let Some(bound) = rule.values.keys().next() else { continue };
        match &*rule.name {
            "gt" => lower = Some((bound, value > bound)),
            "lt" => upper = Some((bound, value < bound)),
            "gte" | "min_len" | "min_bytes" | "min_items" | "min_pairs" => {
                lower = Some((bound, value >= bound))
            }
            "lte" | "max_len" | "max_bytes" | "max_items" | "max_pairs" | "within" => {
                upper = Some((bound, value <= bound))
            }
            name if rule.values.contains_key(value) == (name == "not_in") => return false,
            _ => {}
        }
    }

    match (lower, upper) {
        // An upper bound below the lower one requires a value outside the range.
        (Some((low, is_above)), Some((high, is_below)))
            if high < low && measure(&rules[0].name) == Some("value") =>
        {
            is_above || is_below
        }
        _ => lower.into_iter().chain(upper).all(|(_, holds)| holds),
    }
}

/// Whether the `old` rules of a subject imply this rule.
fn follows_from(rule: &Stated, old: &[&Stated]) -> bool {
    let contains = |whole: &[u8], part: &[u8]| {
        String::from_utf8_lossy(whole).contains(&*String::from_utf8_lossy(part))
    };
    let follows =
        |new: &Value, before: &Stated| match (&*rule.name, before.values.keys().next(), new) {
            ("prefix", Some(Value::Bytes(old)), Value::Bytes(new)) => old.starts_with(new),
            ("suffix", Some(Value::Bytes(old)), Value::Bytes(new)) => old.ends_with(new),
            ("contains", Some(Value::Bytes(old)), Value::Bytes(new))
                if str::from_utf8(new).is_ok() =>
            {
                contains(old, new)
            }
            ("not_contains", Some(Value::Bytes(old)), Value::Bytes(new)) => contains(new, old),
            _ => before.values.contains_key(new),
        };
    rule.values.keys().all(|new| old.iter().any(|before| follows(new, before)))
}

/// Formats rules in .proto syntax. Long lists are shortened in the middle.
fn text(rules: &[&Stated]) -> String {
    let one = |rule: &&Stated| {
        let values = rule.values.values().map(String::as_str).collect::<Vec<_>>().join(", ");
        let values = if rule.values.len() > 1 || rule.name.ends_with("in") {
            format!("[{values}]")
        } else {
            values
        };
        let expressions: String = rule.expressions.iter().map(|cel| format!(" ({cel})")).collect();
        String::from(excerpt(&format!("{} = {values}{expressions}", rule.id)))
    };
    rules.iter().map(one).collect::<Vec<_>>().join(", ")
}
