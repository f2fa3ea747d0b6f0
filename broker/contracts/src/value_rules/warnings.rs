//! Warnings about valid rules: those that the broker does not check, and those that can run out of
//! steps.

use std::collections::HashMap;

use super::{
    Compiled,
    model::{Checks, FieldRules},
    standard::{NumberTest, Test},
};
use crate::cel::{cost::Collection, error::printable};
use crate::descriptors::schema::LinkedFiles;
use crate::raw_fields::{RawFields, flag};
use crate::values::steps::STEPS_BASE;

/// The maximum number of fields in a warning, and of rules to warn about.
const NAMED_MAX: usize = 20;

/// The number of `validate.rules` on a field and of `validate.required` on a oneof, which belong to
/// protoc-gen-validate.
const OLDER_RULES: u32 = 1071;

/// Names the fields and oneofs that have rules of protoc-gen-validate.
pub(super) fn of_older_rules(schema: &LinkedFiles, roots: &[u32]) -> Option<String> {
    // Without protoc-gen-validate's file, an option with that number is an unrelated extension.
    schema.find_message("validate.FieldRules")?;
    let mut names = Vec::new();
    for message in schema.closure(roots).messages.into_iter().map(|index| schema.message(index)) {
        let fields = message.all_fields().filter(|field| {
            RawFields::new(&field.options).any(|option| option.number == OLDER_RULES)
        });
        let oneofs = message.oneofs.iter().filter(|oneof| flag(&oneof.options, OLDER_RULES));
        let own = fields.map(|field| &field.name).chain(oneofs.map(|oneof| &oneof.name));
        names.extend(own.map(|name| (&message.full_name, name)));
    }

    let mut named: Vec<String> = names
        .iter()
        .take(NAMED_MAX)
        .map(|(message, name)| printable(&format!("{message}.{name}"), 200))
        .collect();
    named
        .extend((names.len() > NAMED_MAX).then(|| format!("and {} more", names.len() - NAMED_MAX)));
    (!named.is_empty()).then(|| {
        format!(
            "the broker does not check the rules of protoc-gen-validate on {}; write them as \
             rules of protovalidate, such as `(buf.validate.field).string.min_len`",
            named.join(", ")
        )
    })
}

/// Warns of expressions with nested loops, unless rules keep their lists short.
pub(super) fn of_nested_loops(compiled: &Compiled) -> Vec<String> {
    let tables = &*compiled.tables;
    let mut longest: HashMap<u32, u64> = HashMap::new();
    for field in compiled.messages.iter().flatten().flat_map(|rules| &rules.fields) {
        if let Some(max) = elements_max(field) {
            longest.insert(field.index, max);
        }
    }
    let collection = |field: Option<u32>| Collection {
        is_map: field.is_some_and(|field| tables.field(field).map),
        max: field
            .filter(|field| tables.field(*field).is_repeated())
            .and_then(|field| longest.get(&field).copied()),
    };
    let mut warnings = Vec::new();

    for (index, rules) in (0..).zip(&compiled.messages) {
        let Some(rules) = rules else { continue };
        let message = tables.message_name(index);
        warn_of_nested_loops(&mut warnings, &rules.own, &[message], collection);
        for field in &rules.fields {
            let path = [message, tables.field_name(tables.field(field.index))];
            // In the rules for a whole field, `this` is the field itself.
            warn_of_nested_loops(&mut warnings, &field.whole, &path, |inner| {
                collection(inner.or(Some(field.index)))
            });
            warn_of_nested_loops(&mut warnings, &field.keys, &path, collection);
            warn_of_nested_loops(&mut warnings, &field.items, &path, collection);
        }
    }
    warnings
}

/// Adds a warning for each expression that can run out of steps. `collection` describes the field
/// that a loop visits, or `this` for `None`.
fn warn_of_nested_loops(
    warnings: &mut Vec<String>,
    checks: &Checks,
    path: &[&str],
    collection: impl Fn(Option<u32>) -> Collection,
) {
    for (program, label) in &checks.expressions {
        if warnings.len() >= NAMED_MAX || program.nested_steps(&collection) <= STEPS_BASE {
            continue;
        }
        let rule = if label.id.is_empty() {
            "a rule".to_owned()
        } else {
            format!("the rule `{}`", label.id)
        };
        warnings.push(format!(
            "{}: {rule} has a loop in a loop, so a valid message with a long list can run out of \
             steps and count as a violation; use one loop, as in `this.map(x, x.id).unique()`, or \
             set a small `max_items`",
            printable(&path.join("."), 200)
        ));
    }
}

/// `max_items` or `max_pairs`, if the field is a list or a map.
fn elements_max(field: &FieldRules) -> Option<u64> {
    let max = |test: &Test| {
        if let Test::Number(NumberTest::Between(_, max)) = test {
            u64::try_from(*max).ok()
        } else {
            None
        }
    };
    field.whole.tests.iter().filter_map(max).min()
}
