//! Derives from a filter's syntax alone which messages it can select. The answers are conservative:
//! a filter that is not understood may select anything.

use super::parser::{Form, Syntax, parse};
use super::program::Constant::Int;

/// Returns field paths of which each selected message has at least one set, such as `opened` and
/// `closed` for `has(opened) || has(closed)`. Returns `None` if the filter has no such list.
pub(crate) fn required_fields(filter: &str) -> Option<Vec<Vec<&str>>> {
    required(&parse(filter).ok()?)
}

fn required<'t>(syntax: &Syntax<'t>) -> Option<Vec<Vec<&'t str>>> {
    match (&syntax.form, syntax.parts.as_slice()) {
        (Form::Function("has"), [field]) => Some(vec![path(field)?]),
        (Form::Operator("&&"), parts) => parts.iter().find_map(required),
        (Form::Operator("||"), parts) => {
            let lists: Option<Vec<_>> = parts.iter().map(required).collect();
            Some(lists?.concat())
        }
        _ => None,
    }
}

fn path<'t>(syntax: &Syntax<'t>) -> Option<Vec<&'t str>> {
    match (&syntax.form, syntax.parts.as_slice()) {
        (Form::Name(name), []) => Some(vec![*name]),
        (Form::Select(name), [parent]) => {
            let mut names = path(parent)?;
            names.push(*name);
            Some(names)
        }
        _ => None,
    }
}

/// Returns whether the filter `new` is certain to select no message that `old` rejects. An empty
/// filter selects all messages.
#[must_use]
pub fn narrows_filter(old: &str, new: &str) -> bool {
    match (parse(old), parse(new)) {
        (Ok(old), Ok(new)) => implies(&new, &old),
        _ => old.is_empty(),
    }
}

/// Whether `conclusion` holds wherever `premise` does.
fn implies(premise: &Syntax<'_>, conclusion: &Syntax<'_>) -> bool {
    let mut premises = premise.parts.iter();
    let mut conclusions = conclusion.parts.iter();
    match (&premise.form, &conclusion.form) {
        (Form::Operator("||"), _) => premises.all(|part| implies(part, conclusion)),
        (_, Form::Operator("&&")) => conclusions.all(|part| implies(premise, part)),
        (Form::Operator("&&"), Form::Operator("||")) => {
            premises.any(|part| is_same(part, conclusion))
                || conclusions.any(|part| implies(premise, part))
        }
        (_, Form::Operator("||")) => conclusions.any(|part| implies(premise, part)),
        (Form::Operator("&&"), _) => premises.any(|part| implies(part, conclusion)),
        _ => is_same(premise, conclusion) || is_tighter(premise, conclusion),
    }
}

/// Whether both compare the same operand, and `premise` has a tighter bound or a shorter list.
fn is_tighter(premise: &Syntax<'_>, conclusion: &Syntax<'_>) -> bool {
    let ([operand, tight], [other, loose]) = (&premise.parts[..], &conclusion.parts[..]) else {
        return false;
    };
    if premise.form != conclusion.form || !is_same(operand, other) {
        return false;
    }
    match (&premise.form, &tight.form, &loose.form) {
        (Form::Operator(">" | ">="), Form::Literal(Int(a)), Form::Literal(Int(b))) => a >= b,
        (Form::Operator("<" | "<="), Form::Literal(Int(a)), Form::Literal(Int(b))) => a <= b,
        (Form::Operator("in"), Form::List, Form::List) => {
            tight.parts.iter().all(|a| loose.parts.iter().any(|b| is_same(a, b)))
        }
        _ => false,
    }
}

fn is_same(a: &Syntax<'_>, b: &Syntax<'_>) -> bool {
    a.form == b.form
        && a.parts.len() == b.parts.len()
        && a.parts.iter().zip(&b.parts).all(|(a, b)| is_same(a, b))
}
