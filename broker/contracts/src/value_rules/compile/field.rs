//! Compiles the `FieldRules` of a field, and those of its items, keys and values.

use std::sync::Arc;

use super::{
    Compiler,
    draft::Draft,
    numbers,
    options::{merged, present},
    texts,
};
use crate::cel::types::Type;
use crate::descriptors::schema::Field;
use crate::pattern::Pattern;
use crate::raw_fields::{flag, varint};
use crate::validator::tables::{FieldInfo, FieldKind, Tables};
use crate::value_rules::{
    model::{Checks, FieldRules, Label},
    standard::{NumberTest, Test, TextTest},
};
use crate::values::{declarations::WellKnown, reader::entry_fields};

/// The members of the oneof `type`, by number.
const KINDS: [(u32, &str); 22] = [
    (1, "float"),
    (2, "double"),
    (3, "int32"),
    (4, "int64"),
    (5, "uint32"),
    (6, "uint64"),
    (7, "sint32"),
    (8, "sint64"),
    (9, "fixed32"),
    (10, "fixed64"),
    (11, "sfixed32"),
    (12, "sfixed64"),
    (13, "bool"),
    (14, "string"),
    (15, "bytes"),
    (16, "enum"),
    (REPEATED, "repeated"),
    (MAP, "map"),
    (20, "any"),
    (21, "duration"),
    (22, "timestamp"),
    (28, "field_mask"),
];

/// Other fields of `FieldRules`. `SKIPPED` and `IGNORE_EMPTY` are from before version 1 of
/// protovalidate.
const REPEATED: u32 = 18;
const MAP: u32 = 19;
const CEL: u32 = 23;
const SKIPPED: u32 = 24;
const REQUIRED: u32 = 25;
const IGNORE_EMPTY: u32 = 26;
const IGNORE: u32 = 27;
const CEL_EXPRESSION: u32 = 29;

/// Fields of `RepeatedRules` and `MapRules`.
const UNIQUE: u32 = 3;
const ITEMS_OR_KEYS: u32 = 4;
const VALUES: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ignore {
    Unspecified,
    IfZero,
    /// From before version 1: also if a field with presence is set to its default.
    IfDefault,
    Always,
}

/// The value that a `FieldRules` applies to.
#[derive(Clone, Copy)]
struct Target<'p> {
    /// The field in the tables. For the keys and values of a map, that of the entry.
    index: u32,
    /// Whether it is a list or a map as a whole.
    is_collection: bool,
    /// The prefix of its rule paths.
    prefix: &'p str,
}

impl Compiler<'_> {
    /// Compiles a field's rules. Returns `None` if there is nothing to check. `is_grouped` is true
    /// if a message-level `oneof` rule lists the field.
    pub(super) fn field(
        &mut self,
        declared: &Field,
        index: u32,
        options: &[u8],
        is_grouped: bool,
    ) -> Option<FieldRules> {
        let tables = self.tables;
        let field = self.tables.field(index);
        let ignore = ignore_of(options);
        if ignore == Ignore::Always {
            return None;
        }

        let required = flag(options, REQUIRED) && self.admit(&[REQUIRED], 0);
        let mut whole =
            self.checks(options, Target { index, is_collection: field.is_repeated(), prefix: "" });
        whole.ignores_zero = ignore == Ignore::IfDefault
            && declared.default.is_none()
            && tables.declarations.default(index).is_none();

        let mut keys = Some(Checks::default());
        let mut items = Some(Checks::default());
        let mut element = field;
        if field.map {
            let (key, value) = entry_fields(tables, index);
            keys = self.nested(options, [MAP, ITEMS_OR_KEYS], key, "map.keys.");
            items = self.nested(options, [MAP, VALUES], value, "map.values.");
            element = tables.field(value);
        } else if field.is_repeated() {
            items = self.nested(options, [REPEATED, ITEMS_OR_KEYS], index, "repeated.items.");
        }

        let is_implied = is_grouped && varint(options, IGNORE).is_none();
        let rules = FieldRules {
            index,
            required,
            only_if_set: tables.declarations.has_presence(index)
                || ignore != Ignore::Unspecified
                || is_implied,
            inner: (element.is_message() && items.is_some()).then_some(element.target),
            whole: self.shared(whole),
            keys: self.shared(keys.unwrap_or_default()),
            items: self.shared(items.unwrap_or_default()),
        };
        (rules.has_own() || rules.inner.is_some()).then_some(rules)
    }

    /// Compiles the rules of items, keys or values. Returns `None` if they are always ignored.
    fn nested(
        &mut self,
        options: &[u8],
        numbers: [u32; 2],
        index: u32,
        prefix: &str,
    ) -> Option<Checks> {
        let options = merged(&merged(options, numbers[0]), numbers[1]);
        let ignore = Some(ignore_of(&options)).filter(|ignore| *ignore != Ignore::Always)?;
        self.site.options.extend(numbers);
        let checks = self.checks(&options, Target { index, is_collection: false, prefix });
        self.site.options.truncate(self.site.options.len() - numbers.len());
        Some(Checks { ignores_zero: ignore != Ignore::Unspecified, ..checks })
    }

    fn checks(&mut self, options: &[u8], target: Target<'_>) -> Checks {
        let mut checks = Checks::default();
        if options.is_empty() {
            return checks;
        }
        let this = if target.is_collection {
            Type::of_field(self.tables, target.index)
        } else {
            Type::of_element(self.tables, target.index)
        };
        self.expressions(&mut checks, options, [CEL, CEL_EXPRESSION], Some(target.prefix), &this);
        let (expected, scalar) =
            kind_of(self.tables, self.tables.field(target.index), target.is_collection);
        for number in present(options) {
            match KINDS.iter().find(|(known, _)| *known == number) {
                Some((_, kind)) if Some(*kind) == expected => {
                    self.site.options.push(number);
                    self.standard(
                        &mut checks,
                        Draft::new(kind, &merged(options, number)),
                        scalar,
                        target,
                        &this,
                    );
                    self.site.options.pop();
                }
                Some((_, kind)) => self.leave_out(&[number], self.mismatch(kind, expected, target)),
                None if [CEL, SKIPPED, REQUIRED, IGNORE_EMPTY, IGNORE, CEL_EXPRESSION]
                    .contains(&number) => {}
                None => self.unknown_rule(number),
            }
        }
        checks
    }

    fn mismatch(&self, kind: &str, expected: Option<&str>, target: Target<'_>) -> String {
        let field = self.tables.field(target.index);
        let prefix = target.prefix;
        let (what, advice) = match expected {
            Some("repeated") => (
                "a list".to_owned(),
                "; write `repeated`, and `repeated.items` for its elements".to_owned(),
            ),
            Some("map") => (
                "a map".to_owned(),
                "; write `map`, and `map.keys` or `map.values` for its entries".to_owned(),
            ),
            _ => (
                format!("the type {}", self.tables.type_name(field)),
                expected.map(|kind| format!("; write `{prefix}{kind}`")).unwrap_or_default(),
            ),
        };
        format!("the rules `{prefix}{kind}` do not apply to {what}{advice}")
    }

    /// Compiles the rules of one type. `scalar` is the field that has the value: that of a wrapper,
    /// or the field itself.
    fn standard(
        &mut self,
        checks: &mut Checks,
        mut draft: Draft<'_>,
        scalar: &FieldInfo,
        target: Target<'_>,
        this: &Type,
    ) {
        match draft.kind {
            "repeated" | "map" => self.collection(&mut draft, this),
            "string" | "bytes" => {
                texts::string_or_bytes(&mut draft);
                self.pattern(&mut draft);
            }
            "any" => texts::any(&mut draft),
            "field_mask" => texts::field_mask(&mut draft),
            "duration" | "timestamp" => numbers::time(&mut draft),
            _ => numbers::scalar(&mut draft, scalar),
        }

        for (number, why) in std::mem::take(&mut draft.invalid_rules) {
            self.leave_out(&[number], why);
        }
        for rule in std::mem::take(&mut draft.rules) {
            if !self.admit(&[rule.number], 0) {
                continue;
            }
            self.count += rule.options - 1;
            for (test, id, message) in rule.tests {
                checks.tests.push(test);
                checks.labels.push(Label::new(
                    &format!("{}.{id}", draft.kind),
                    &format!("{}{}.{}", target.prefix, draft.kind, rule.name),
                    &message,
                ));
            }
        }
        self.predefined(checks, &draft, target.prefix, this);
    }

    fn collection(&mut self, draft: &mut Draft<'_>, this: &Type) {
        let is_map = draft.kind == "map";
        let [min, max] =
            if is_map { ["min_pairs", "max_pairs"] } else { ["min_items", "max_items"] };
        if let Some(count) = draft.varint(1) {
            let message = if is_map {
                format!("map must be at least {count} entries")
            } else {
                format!("must contain at least {count} item(s)")
            };
            draft.add(1, min, Test::Number(NumberTest::Between(count.into(), i128::MAX)), message);
        }

        if let Some(count) = draft.varint(2) {
            let message = if is_map {
                format!("map must be at most {count} entries")
            } else {
                format!("must contain no more than {count} item(s)")
            };
            draft.add(2, max, Test::Number(NumberTest::Between(0, count.into())), message);
        }

        draft.knows(if is_map { &[ITEMS_OR_KEYS, VALUES] } else { &[ITEMS_OR_KEYS] });
        match this {
            Type::List(_) if !draft.flag(UNIQUE) => {}
            Type::List(element)
                if matches!(**element, Type::Message(_) | Type::List(_) | Type::Map(..)) =>
            {
                draft
                    .invalid_rules
                    .push((UNIQUE, "`repeated.unique` does not apply to messages".to_owned()));
            }
            Type::List(_) => draft.add(
                UNIQUE,
                "unique",
                Test::Unique,
                "repeated value must contain unique items".to_owned(),
            ),
            _ => {}
        }
    }

    fn pattern(&mut self, draft: &mut Draft<'_>) {
        let (number, verb) =
            if draft.kind == "string" { (6, "does not match") } else { (4, "must match") };
        let Some(text) = draft.bytes(number).map(|text| String::from_utf8_lossy(text).into_owned())
        else {
            return;
        };

        let compiled = self
            .patterns
            .entry(text.clone())
            .or_insert_with(|| Pattern::compile(&text, &mut self.steps).map(Arc::new));
        match compiled.clone() {
            Ok(pattern) => draft.add(
                number,
                "pattern",
                Test::Text(TextTest::Pattern(pattern)),
                format!("{verb} regex pattern `{text}`"),
            ),
            Err(why) => {
                let shown = crate::cel::error::printable(&text, 100);
                draft.invalid_rules.push((
                    number,
                    format!(
                        "the pattern `{shown}` of `{}.pattern` is not valid: {why}",
                        draft.kind
                    ),
                ));
            }
        }
    }
}

fn ignore_of(options: &[u8]) -> Ignore {
    match varint(options, IGNORE) {
        _ if flag(options, SKIPPED) => Ignore::Always,
        Some(3) => Ignore::Always,
        Some(2) => Ignore::IfDefault,
        Some(1) => Ignore::IfZero,
        _ if flag(options, IGNORE_EMPTY) => Ignore::IfZero,
        _ => Ignore::Unspecified,
    }
}

/// Returns the member of the oneof `type` that applies to a field, and the field that holds its
/// value.
fn kind_of<'t>(
    tables: &'t Tables,
    field: &'t FieldInfo,
    is_collection: bool,
) -> (Option<&'t str>, &'t FieldInfo) {
    let kind = match field.kind {
        _ if is_collection && field.map => "map",
        _ if is_collection => "repeated",
        FieldKind::Enum => "enum",
        FieldKind::Message | FieldKind::Group => match tables.declarations.well_known(field.target)
        {
            WellKnown::Wrapper => {
                return kind_of(
                    tables,
                    tables.field(tables.field_range(field.target).start),
                    false,
                );
            }
            WellKnown::Timestamp => "timestamp",
            WellKnown::Duration => "duration",
            WellKnown::Any => "any",
            WellKnown::FieldMask => "field_mask",
            _ => return (None, field),
        },
        _ => tables.type_name(field),
    };
    (Some(kind), field)
}
