//! Reads the standard rules of numbers, bools, enums, durations and timestamps. Ids and messages
//! are those of validate.proto.

use super::{
    draft::{Draft, Rule, shown_list},
    options::{each, merged, numbers},
};
use crate::cel::format::text_of;
use crate::raw_fields::varint;
use crate::validator::{
    fast::enum_number,
    tables::{FieldInfo, FieldKind},
};
use crate::value_rules::standard::{HIGHEST, LOWEST, NAN, NumberTest, Test, ordinal};
use crate::values::{
    convert::number,
    steps::Steps,
    value::{SECOND, Value},
};

/// The field numbers of `const`, `lt`, `lte`, `gt`, `gte`, `in` and `not_in`. 0 is for a rule that
/// the type does not have.
type Layout = [u32; 7];

/// A rule's value, as an ordinal for comparisons and as raw bits for error messages.
#[derive(Clone, Copy)]
struct Operand {
    ordinal: i128,
    bits: u64,
}

/// One end of a range.
#[derive(Clone, Copy)]
struct Bound {
    number: u32,
    name: &'static str,
    words: &'static str,
    operand: Operand,
    /// The last value that passes.
    last: i128,
}

pub(super) fn scalar(draft: &mut Draft<'_>, field: &FieldInfo) {
    let kind = field.kind;
    let options = draft.options;
    let is_real = matches!(kind, FieldKind::Float | FieldKind::Double);
    let (layout, example) = match draft.kind {
        "bool" => ([1, 0, 0, 0, 0, 0, 0], 2),
        "enum" => ([1, 0, 0, 0, 0, 3, 4], 5),
        _ => ([1, 2, 3, 4, 5, 6, 7], if is_real { 9 } else { 8 }),
    };
    draft.knows(&[example]);
    let operands = |at: u32, _| {
        numbers(options, at, kind)
            .into_iter()
            .map(|bits| Operand { ordinal: ordinal(kind, bits), bits })
            .collect()
    };
    ordered(draft, layout, operands, |operand| {
        match u32::try_from(operand.bits).map(f32::from_bits) {
            Ok(float) if kind == FieldKind::Float && float.is_finite() => float.to_string(),
            _ => shown(&number(kind, operand.bits)),
        }
    });
    if is_real && draft.flag(8) {
        let largest = ordinal(FieldKind::Double, f64::MAX.to_bits());
        draft.add(
            8,
            "finite",
            Test::Number(NumberTest::Between(-largest, largest)),
            "must be finite".to_owned(),
        );
    }

    if kind == FieldKind::Enum && draft.flag(2) {
        let message = "value must be one of the defined enum values".to_owned();
        draft.add(2, "defined_only", Test::Number(NumberTest::Defined(field.target)), message);
    }
}

pub(super) fn time(draft: &mut Draft<'_>) {
    let options = draft.options;
    let operands = |at: u32, is_list: bool| match each(options, at).next() {
        Some(_) if !is_list => vec![nanoseconds(&merged(options, at))],
        _ => each(options, at).map(nanoseconds).collect(),
    };
    if draft.kind == "duration" {
        draft.knows(&[9]);
        return ordered(draft, [2, 3, 4, 5, 6, 7, 8], operands, |operand| {
            shown(&Value::Duration(operand.ordinal))
        });
    }

    draft.knows(&[9, 10]);
    ordered(draft, [2, 3, 4, 5, 6, 0, 0], operands, |operand| {
        shown(&Value::Timestamp(operand.ordinal))
    });
    if draft.flag(7) {
        draft.add(
            7,
            "lt_now",
            Test::Number(NumberTest::FromNow(LOWEST, 0)),
            "must be less than now".to_owned(),
        );
    }

    if draft.flag(8) {
        draft.add(
            8,
            "gt_now",
            Test::Number(NumberTest::FromNow(0, HIGHEST)),
            "must be greater than now".to_owned(),
        );
    }

    if let Some(Operand { ordinal: span, .. }) = operands(9, false).pop() {
        let message = format!("must be within {} of now", shown(&Value::Duration(span)));
        draft.add(9, "within", Test::Number(NumberTest::FromNow(-span, span)), message);
    }
}

fn nanoseconds(message: &[u8]) -> Operand {
    let seconds = varint(message, 1).unwrap_or(0).cast_signed();
    let nanos = enum_number(varint(message, 2).unwrap_or(0));
    Operand { ordinal: i128::from(seconds) * SECOND + i128::from(nanos), bits: 0 }
}

fn shown(value: &Value<'_>) -> String {
    text_of(value, &mut Steps::new(1_000))
        .unwrap_or_else(|_| "a time outside of the years 1 to 9999".to_owned())
}

/// Reads the rules that all ordered types share. `operands` returns the values of a rule's field;
/// its second argument is true for a list.
fn ordered(
    draft: &mut Draft<'_>,
    layout: Layout,
    operands: impl Fn(u32, bool) -> Vec<Operand>,
    show: impl Fn(Operand) -> String,
) {
    let [constant, lt, lte, gt, gte, within, without] = layout;
    draft.knows(&layout);
    let mut single = |number: u32, name: &str| {
        let operand = operands(number, false).pop()?;
        if operand.ordinal == NAN {
            draft.invalid_rules.push((
                number,
                format!("`{}.{name}` is NaN, which no value can be compared with", draft.kind),
            ));
        }
        Some(operand).filter(|operand| operand.ordinal != NAN)
    };
    let equal = single(constant, "const");
    let mut bound = |number, name, words, step: i128| {
        single(number, name).map(|operand| Bound {
            number,
            name,
            words,
            operand,
            last: operand.ordinal + step,
        })
    };
    let lower = bound(gt, "gt", "greater than", 1)
        .or_else(|| bound(gte, "gte", "greater than or equal to", 0));
    let upper =
        bound(lt, "lt", "less than", -1).or_else(|| bound(lte, "lte", "less than or equal to", 0));

    if let Some(equal) = equal {
        draft.add(
            constant,
            "const",
            Test::Number(NumberTest::Between(equal.ordinal, equal.ordinal)),
            format!("must equal {}", show(equal)),
        );
    }

    draft.rules.extend(range(lower, upper, &show));
    for (number, name, wanted, words) in
        [(within, "in", true, "must be in list"), (without, "not_in", false, "must not be in list")]
    {
        let operands = operands(number, true);
        if !operands.is_empty() {
            let mut list: Vec<i128> = operands
                .iter()
                .map(|operand| operand.ordinal)
                .filter(|ordinal| *ordinal != NAN)
                .collect();
            list.sort_unstable();
            list.dedup();
            list.shrink_to_fit();
            let message = format!("{words} {}", shown_list(operands.into_iter().map(&show)));
            draft.add(number, name, Test::Number(NumberTest::Listed { list, wanted }), message);
        }
    }
}

/// Builds a range rule. An upper bound below the lower one requires a value outside the range.
fn range(
    lower: Option<Bound>,
    upper: Option<Bound>,
    show: &impl Fn(Operand) -> String,
) -> Option<Rule> {
    let words = |bound: Bound| format!("{} {}", bound.words, show(bound.operand));
    let (first, test, id, words) = match (lower, upper) {
        (None, None) => return None,
        (Some(low), None) => {
            (low, NumberTest::Between(low.last, HIGHEST), low.name.to_owned(), words(low))
        }
        (None, Some(high)) => {
            (high, NumberTest::Between(LOWEST, high.last), high.name.to_owned(), words(high))
        }
        (Some(low), Some(high)) if high.operand.ordinal < low.operand.ordinal => {
            let id = format!("{}_{}_exclusive", low.name, high.name);
            (
                low,
                NumberTest::Outside(low.last, high.last),
                id,
                format!("{} or {}", words(low), words(high)),
            )
        }
        (Some(low), Some(high)) => (
            low,
            NumberTest::Between(low.last, high.last),
            format!("{}_{}", low.name, high.name),
            format!("{} and {}", words(low), words(high)),
        ),
    };
    let options = lower.iter().chain(&upper).count();
    Some(Rule {
        number: first.number,
        name: first.name,
        options,
        tests: vec![(Test::Number(test), id, format!("must be {words}"))],
    })
}
