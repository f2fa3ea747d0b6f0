//! The exact walk over the rules: it merges each field as a decoder would, evaluates its rules, and
//! reports each violation with its path.
//!
//! The wire format of the payload has been checked, so its messages nest 100 levels at most.

use super::{
    Compiled,
    model::{Checks, FieldRules, Group, Label},
    report::{Halt, Report, RuleSegment},
    standard::{Test, is_within, ordinal},
};
use crate::cel::functions::is_unique;
use crate::validator::violation::Violation;
use crate::values::{
    Evaluated, EvaluationError,
    declarations::WellKnown,
    reader::{Key, Message, Reader, Stored, entry_fields},
    value::Value,
};

/// With more fields than this to check, a message's occurrences are sorted once instead of scanned
/// for each field.
const SEARCHED_MAX: usize = 16;

pub(super) struct RuleChecker<'a> {
    rules: &'a Compiled,
    /// Nanoseconds since 1970.
    pub(super) now: i128,
    report: Report<'a>,
}

/// A value as the standard rules see it.
enum Subject<'a> {
    Number(i128),
    Text(&'a [u8]),
    Paths(Vec<&'a [u8]>),
}

type RuleResult = Result<(), Halt>;

impl<'a> RuleChecker<'a> {
    #[inline]
    pub(super) fn new(
        rules: &'a Compiled,
        root: u32,
        now_ms: u64,
        violations_max: usize,
    ) -> RuleChecker<'a> {
        let report = Report {
            tables: &rules.tables,
            root,
            path: Vec::new(),
            violations: Vec::new(),
            violations_max,
        };
        RuleChecker { rules, now: i128::from(now_ms) * 1_000_000, report }
    }

    pub(super) fn payload(mut self, reader: &mut Reader<'a>, payload: &'a [u8]) -> Vec<Violation> {
        if let Err(Halt::Failed(error)) =
            self.message(reader, &Message::new(self.report.root, payload))
        {
            // The walk ends here anyway, so the result is ignored.
            drop(self.report.unevaluated(&Label::new("steps", "", ""), error));
        }
        self.report.violations
    }

    pub(super) fn message(&mut self, reader: &mut Reader<'a>, message: &Message<'a>) -> RuleResult {
        let Some(rules) = &self.rules.messages[message.index as usize] else { return Ok(()) };
        self.own_expressions(reader, &rules.own, message)?;
        let searches = rules.fields.len()
            + rules.groups.iter().map(|group| group.members.len()).sum::<usize>();
        reader.steps.charge(searches)?;
        let sorted = if searches > SEARCHED_MAX { Some(reader.sorted(message)?) } else { None };
        let narrowed = |index: u32| {
            sorted.as_ref().map_or_else(|| message.clone(), |sorted| sorted.narrowed_to(index))
        };
        for group in &rules.groups {
            let mut set = 0;
            for &member in &group.members {
                set += usize::from(reader.has(&narrowed(member), member)?);
            }
            self.group(group, set)?;
        }

        for field in &rules.fields {
            self.at(RuleSegment::Field(field.index), |checker| {
                checker.field(reader, field, &narrowed(field.index))
            })?;
        }
        Ok(())
    }

    fn at(
        &mut self,
        segment: RuleSegment<'a>,
        check: impl FnOnce(&mut Self) -> RuleResult,
    ) -> RuleResult {
        self.report.path.push(segment);
        check(self)?;
        self.report.path.pop();
        Ok(())
    }

    fn group(&mut self, group: &'a Group, set: usize) -> RuleResult {
        if set == 1 || set == 0 && !group.required {
            return Ok(());
        }
        if let Some(name) = &group.oneof {
            return self.at(RuleSegment::Oneof(name), |checker| {
                checker.report.broken(
                    &Label::new("required", "", ""),
                    "exactly one field is required in oneof",
                )
            });
        }

        let tables = &self.rules.tables;
        let names = group
            .members
            .iter()
            .take(100)
            .map(|member| tables.field_name(tables.field(*member)))
            .collect::<Vec<_>>()
            .join(", ");
        let message = if set == 0 {
            format!("one of {names} must be set")
        } else {
            format!("only one of {names} can be set")
        };
        self.report.broken(&Label::new("message.oneof", "", ""), &message)
    }

    fn field(
        &mut self,
        reader: &mut Reader<'a>,
        rules: &'a FieldRules,
        message: &Message<'a>,
    ) -> RuleResult {
        let index = rules.index;
        let tables = reader.tables;
        let field = tables.field(index);
        let count = if field.is_repeated() { reader.count(message, index)? } else { 0 };
        let single = if field.is_repeated() { None } else { reader.single(message, index)? };
        let is_set = count > 0
            || single.as_ref().is_some_and(|value| {
                tables.declarations.has_presence(index) || !value.is_zero(field.kind)
            });
        if !is_set && rules.required {
            return self
                .report
                .broken(&Label::new("required", "required", ""), "value is required");
        }

        if !is_set && rules.only_if_set {
            return Ok(());
        }
        if !field.is_repeated() {
            let value = single.unwrap_or_else(|| reader.default(index));
            return self.value_and_inner(reader, &rules.whole, rules.inner, index, value);
        }

        self.collection(reader, &rules.whole, message, index, count)?;
        if rules.keys.is_empty() && rules.items.is_empty() && rules.inner.is_none() {
            return Ok(());
        }
        if field.map {
            self.entries(reader, rules, message)
        } else {
            self.elements(reader, rules, message)
        }
    }

    fn elements(
        &mut self,
        reader: &mut Reader<'a>,
        rules: &'a FieldRules,
        message: &Message<'a>,
    ) -> RuleResult {
        let mut position = 0;
        reader.elements(message, rules.index, |reader, element| {
            position += 1;
            self.at(RuleSegment::Element(position - 1), |checker| {
                checker.value_and_inner(reader, &rules.items, rules.inner, rules.index, element)
            })
        })
    }

    fn entries(
        &mut self,
        reader: &mut Reader<'a>,
        rules: &'a FieldRules,
        message: &Message<'a>,
    ) -> RuleResult {
        let (key_index, value_index) = entry_fields(reader.tables, rules.index);
        for (key, value) in reader.entries(message, rules.index)? {
            let shown = Key::of(reader.tables.field(key_index).kind, &key);
            self.at(RuleSegment::Key(shown), |checker| {
                checker.value(reader, &rules.keys, key_index, &key)
            })?;
            self.at(RuleSegment::Value(shown), |checker| {
                checker.value_and_inner(reader, &rules.items, rules.inner, value_index, value)
            })?;
        }
        Ok(())
    }

    fn value_and_inner(
        &mut self,
        reader: &mut Reader<'a>,
        checks: &'a Checks,
        inner: Option<u32>,
        index: u32,
        value: Stored<'a>,
    ) -> RuleResult {
        self.value(reader, checks, index, &value)?;
        match value {
            Stored::Message(message) if inner.is_some() => self.message(reader, &message),
            _ => Ok(()),
        }
    }

    /// Checks one value of a field, but not the fields of a nested message.
    pub(super) fn value(
        &mut self,
        reader: &mut Reader<'a>,
        checks: &'a Checks,
        index: u32,
        value: &Stored<'a>,
    ) -> RuleResult {
        if checks.ignores_zero && value.is_zero(reader.tables.field(index).kind) {
            return Ok(());
        }
        if !checks.tests.is_empty() {
            let subject = subject(reader, index, value)?;
            for (test, label) in checks.tests.iter().zip(&checks.labels) {
                let passes = self.passes(reader, test, &subject);
                self.verdict(label, passes)?;
            }
        }
        self.expressions(reader, checks, |reader| reader.value(index, value.clone()))
    }

    /// Checks a list or a map as a whole. It has `count` elements or keys.
    pub(super) fn collection(
        &mut self,
        reader: &mut Reader<'a>,
        checks: &'a Checks,
        message: &Message<'a>,
        index: u32,
        count: usize,
    ) -> RuleResult {
        for (test, label) in checks.tests.iter().zip(&checks.labels) {
            let passes = match test {
                Test::Unique if count < 2 => Ok(true),
                Test::Unique => reader.field(message, index).and_then(|list| match list {
                    Value::List(elements) => is_unique(&elements, &mut reader.steps),
                    _ => Err(EvaluationError::Malformed),
                }),
                _ => self.passes(reader, test, &Subject::Number(count as i128)),
            };
            self.verdict(label, passes)?;
        }
        self.expressions(reader, checks, |reader| reader.field(message, index))
    }

    pub(super) fn own_expressions(
        &mut self,
        reader: &mut Reader<'a>,
        checks: &'a Checks,
        message: &Message<'a>,
    ) -> RuleResult {
        self.expressions(reader, checks, |reader| reader.message(message.clone()))
    }

    fn expressions(
        &mut self,
        reader: &mut Reader<'a>,
        checks: &'a Checks,
        this: impl FnOnce(&mut Reader<'a>) -> Evaluated<Value<'a>>,
    ) -> RuleResult {
        if checks.expressions.is_empty() {
            return Ok(());
        }
        let this = this(reader);
        for (program, label) in &checks.expressions {
            match this
                .as_ref()
                .map_err(|error| *error)
                .and_then(|this| program.evaluate(reader, this, self.now))
            {
                Ok(Value::Bool(passes)) => self.verdict(label, Ok(passes))?,
                Ok(Value::String(message)) if message.is_empty() => {}
                Ok(Value::String(message)) => self.report.broken(label, &message)?,
                Ok(_) => self.report.unevaluated(
                    label,
                    EvaluationError::Failed("the result is neither a bool nor a string"),
                )?,
                Err(error) => self.report.unevaluated(label, error)?,
            }
        }
        Ok(())
    }

    fn verdict(&mut self, label: &Label, passes: Evaluated<bool>) -> RuleResult {
        match passes {
            Ok(true) => Ok(()),
            Ok(false) => self.report.broken(label, &label.message),
            Err(error) => self.report.unevaluated(label, error),
        }
    }

    fn passes(
        &self,
        reader: &mut Reader<'a>,
        test: &Test,
        subject: &Subject<'a>,
    ) -> Evaluated<bool> {
        match (test, subject) {
            (Test::Number(test), Subject::Number(number)) => {
                Ok(test.passes(*number, reader.tables, self.now))
            }
            (Test::Text(test), Subject::Text(text)) => test.passes(text, &mut reader.steps),
            (Test::PathsEqual(expected), Subject::Paths(paths)) => {
                Ok(expected.iter().map(|path| &**path).eq(paths.iter().copied()))
            }
            (Test::PathsWithin { paths: list, wanted }, Subject::Paths(paths)) => {
                let mut verdicts = paths
                    .iter()
                    .map(|path| is_within(list, path, &mut reader.steps).map(|is| is == *wanted));
                verdicts.find(|verdict| *verdict != Ok(true)).unwrap_or(Ok(true))
            }
            _ => Err(EvaluationError::Malformed),
        }
    }
}

fn subject<'a>(reader: &mut Reader<'a>, index: u32, value: &Stored<'a>) -> Evaluated<Subject<'a>> {
    let message = match value {
        Stored::Number(bits) => {
            return Ok(Subject::Number(ordinal(reader.tables.field(index).kind, *bits)));
        }
        Stored::Bytes(text) => return Ok(Subject::Text(text)),
        Stored::Message(message) => message,
    };
    let first = reader.tables.field_range(message.index).start;
    match reader.tables.declarations.well_known(message.index) {
        WellKnown::Timestamp | WellKnown::Duration => {
            reader.nanoseconds(message).map(Subject::Number)
        }
        // The rules of `Any` apply to its type URL.
        WellKnown::Wrapper | WellKnown::Any => reader
            .single_or_default(message, first)
            .and_then(|value| subject(reader, first, &value)),
        WellKnown::FieldMask => {
            let mut paths = Vec::new();
            reader.elements(message, first, |reader, path| {
                paths.extend(if let Stored::Bytes(path) = path { Some(path) } else { None });
                reader.steps.hold(1)
            })?;
            Ok(Subject::Paths(paths))
        }
        _ => Err(EvaluationError::Malformed),
    }
}
