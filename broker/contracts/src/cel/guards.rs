//! Finds the reads of a map's key or a list's index that make a filter fail when the key or the
//! element is missing.
//!
//! For each lookup it assumes that the key is missing, and evaluates the expression abstractly. A
//! guard is a test that then decides the result, such as `"tenant" in labels &&`. The type checker
//! reports which nodes are lookups.

use std::cmp::Ordering;

use super::{
    check::MACROS,
    error::printable,
    parser::{Form, Syntax},
    program::Constant,
    strings::quoted,
};

/// The maximum number of warnings per expression, and of characters in each text that a warning
/// quotes.
const WARNINGS_MAX: usize = 10;
const QUOTED_MAX: usize = 200;

/// A subexpression that reads from a map or a list.
pub(super) struct Lookup {
    /// The source offset of the subexpression.
    pub(super) at: usize,
    pub(super) is_list: bool,
}

#[derive(Clone, Copy)]
enum Key<'s> {
    Text(&'s str),
    Other(&'s Syntax<'s>),
}

/// The assumption that `target` lacks `key`.
struct Missing<'s> {
    target: &'s Syntax<'s>,
    key: Key<'s>,
    is_list: bool,
}

/// The abstract value of a subexpression when the key is missing.
#[derive(Clone, Copy)]
enum Outcome<'s> {
    Is(bool),
    Unknown,
    /// Evaluation can fail. Holds the smallest condition that contains the read, once that is
    /// known.
    Fails(Option<&'s Syntax<'s>>),
}

/// One warning for each lookup that no guard protects.
pub(super) fn unguarded(root: &Syntax<'_>, lookups: &[Lookup]) -> Vec<String> {
    let mut pending = vec![root];
    let mut seen = Vec::<&Syntax<'_>>::new();
    let mut warnings = Vec::new();
    while let Some(part) = pending.pop().filter(|_| warnings.len() < WARNINGS_MAX) {
        pending.extend(part.parts.iter().rev());
        let (Some(lookup), Some((target, key))) =
            (lookups.iter().find(|lookup| lookup.at == part.at), member(part))
        else {
            continue;
        };
        let missing = Missing { target, key, is_list: lookup.is_list };
        if !missing.is_possible() || seen.iter().any(|other| same(other, part)) {
            continue;
        }
        seen.push(part);
        if let Outcome::Fails(Some(condition)) = missing.condition(root) {
            warnings.push(missing.warning(part, condition));
        }
    }
    warnings
}

impl<'s> Missing<'s> {
    fn is_possible(&self) -> bool {
        match (&self.target.form, self.key) {
            (Form::Method("split"), Key::Other(index)) => whole(index) != Some(0),
            (Form::List, Key::Other(index)) => whole(index).is_none(),
            _ => true,
        }
    }

    fn warning(&self, read: &Syntax<'_>, condition: &Syntax<'_>) -> String {
        let key = match self.key {
            Key::Text(text) => quoted(text),
            Key::Other(key) => key.beside("in").to_string(),
        };
        let (what, guard) = match self.size_max() {
            _ if !self.is_list => ("key", format!("{key} in {}", self.target.beside("in"))),
            Some(size) => ("element", format!("size({}) > {size}", self.target)),
            None => ("element", format!("size({}) > {key}", self.target)),
        };
        let [read, guard, condition] =
            [read.to_string(), guard, condition.beside("&&").to_string()]
                .map(|text| printable(&text, QUOTED_MAX));
        format!(
            "`{read}` cannot be evaluated without that {what}, so a message that lacks it becomes \
             a group's dead letter; write `{guard} && {condition}`"
        )
    }

    fn condition(&self, syntax: &'s Syntax<'s>) -> Outcome<'s> {
        match self.outcome(syntax) {
            Outcome::Fails(None) => Outcome::Fails(Some(syntax)),
            outcome => outcome,
        }
    }

    fn outcome(&self, syntax: &'s Syntax<'s>) -> Outcome<'s> {
        if self.is_read(syntax) {
            return Outcome::Fails(None);
        }
        if let Some(truth) = self.tested(syntax) {
            return Outcome::Is(truth);
        }
        match (&syntax.form, syntax.parts.as_slice()) {
            (Form::Not, [operand]) => match self.outcome(operand) {
                Outcome::Is(truth) => Outcome::Is(!truth),
                outcome => outcome,
            },
            (Form::Operator(symbol @ ("&&" | "||")), operands) => {
                let decides = *symbol == "||";
                let outcomes =
                    operands.iter().map(|operand| self.condition(operand)).collect::<Vec<_>>();
                let count = |wanted: bool| {
                    outcomes
                        .iter()
                        .filter(|outcome| matches!(outcome, Outcome::Is(truth) if *truth == wanted))
                        .count()
                };
                match (count(decides), count(!decides)) {
                    (1.., _) => Outcome::Is(decides),
                    (_, others) if others == outcomes.len() => Outcome::Is(!decides),
                    _ => first_failure(outcomes),
                }
            }
            (Form::Conditional, [condition, then, otherwise]) => match self.condition(condition) {
                Outcome::Is(truth) => self.outcome(if truth { then } else { otherwise }),
                outcome => first_failure([outcome, self.outcome(then), self.outcome(otherwise)]),
            },
            (Form::Literal(Constant::Bool(truth)), _) => Outcome::Is(*truth),
            (Form::Operator(symbol @ ("==" | "!=")), [left, right]) => {
                match (self.outcome(left), self.outcome(right)) {
                    (Outcome::Is(left), Outcome::Is(right)) => {
                        Outcome::Is((left == right) == (*symbol == "=="))
                    }
                    (left, right) => first_failure([left, right]),
                }
            }
            (Form::Method(name), [range, variable, body @ ..]) if MACROS.contains(name) => {
                self.loop_outcome(name, range, variable, body)
            }
            (_, parts) => first_failure(parts.iter().map(|part| self.outcome(part))),
        }
    }

    fn loop_outcome(
        &self,
        name: &str,
        range: &'s Syntax<'s>,
        variable: &Syntax<'_>,
        body: &'s [Syntax<'s>],
    ) -> Outcome<'s> {
        let of_range = self.outcome(range);
        if matches!(of_range, Outcome::Fails(_)) || self.skips(range, variable) {
            return first_failure([of_range]);
        }
        match (name, body) {
            ("map", [result]) => first_failure([self.outcome(result)]),
            (_, [condition, result @ ..]) => match (name, self.condition(condition)) {
                ("all", Outcome::Is(false)) => Outcome::Is(false),
                ("exists", Outcome::Is(true)) => Outcome::Is(true),
                (_, Outcome::Is(false)) => Outcome::Unknown,
                (_, outcome) => {
                    first_failure(result.iter().map(|result| self.outcome(result)).chain([outcome]))
                }
            },
            (_, []) => Outcome::Unknown,
        }
    }

    /// Whether a loop never sees the missing key: it iterates the map's own keys, or a range that a
    /// guard has filtered.
    fn skips(&self, range: &'s Syntax<'s>, variable: &Syntax<'_>) -> bool {
        match (&range.form, range.parts.as_slice()) {
            (Form::Method("filter"), [inner, _, condition]) => {
                self.denies(condition) || self.skips(inner, variable)
            }
            _ => {
                !self.is_list
                    && same(range, self.target)
                    && same_key(self.key, Key::Other(variable))
            }
        }
    }

    /// Whether a condition is a guard, or an `&&` that contains one. It does not descend into
    /// loops, to avoid repeated walks.
    fn denies(&self, condition: &Syntax<'_>) -> bool {
        self.tested(condition) == Some(false)
            || condition.form == Form::Operator("&&")
                && condition.parts.iter().any(|part| self.denies(part))
    }

    fn is_read(&self, syntax: &Syntax<'_>) -> bool {
        member(syntax)
            .is_some_and(|(target, key)| same_key(key, self.key) && same(target, self.target))
    }

    /// The result of a subexpression that tests for the key, or tests the size of the list.
    fn tested(&self, syntax: &Syntax<'_>) -> Option<bool> {
        match (&syntax.form, syntax.parts.as_slice()) {
            (Form::Function("has"), [field]) => (self.is_read(field)
                || self.size_max() == Some(0) && same(field, self.target))
            .then_some(false),
            (Form::Operator("in"), [key, map]) if !self.is_list => {
                (same_key(key_of(key), self.key) && same(map, self.target)).then_some(false)
            }
            (Form::Operator(symbol @ ("==" | "!=" | "<" | "<=" | ">" | ">=")), [left, right]) => {
                let reversed =
                    || Some(self.orders(right, left)?.into_iter().map(Ordering::reverse).collect());
                let mut results = self.orders(left, right).or_else(reversed)?.into_iter().map(
                    |order| match order {
                        Ordering::Less => matches!(*symbol, "!=" | "<" | "<="),
                        Ordering::Equal => matches!(*symbol, "==" | "<=" | ">="),
                        Ordering::Greater => matches!(*symbol, "!=" | ">" | ">="),
                    },
                );
                let first = results.next()?;
                results.all(|result| result == first).then_some(first)
            }
            _ => None,
        }
    }

    /// Returns the possible orderings of the list's size and `other`, or `None` if `size` is not
    /// the list's size or nothing is known.
    fn orders(&self, size: &Syntax<'_>, other: &Syntax<'_>) -> Option<Vec<Ordering>> {
        if self.size_max() == Some(0)
            && other.form == Form::List
            && other.parts.is_empty()
            && same(size, self.target)
        {
            return Some(vec![Ordering::Equal]);
        }
        match (self.size_max(), whole(other)) {
            _ if !self.is_list || !self.is_size(size) => None,
            (Some(max), Some(number)) => {
                Some([0, number.clamp(0, max), max].map(|size| size.cmp(&number)).into())
            }
            _ => {
                same_key(self.key, Key::Other(other)).then(|| vec![Ordering::Less, Ordering::Equal])
            }
        }
    }

    fn is_size(&self, syntax: &Syntax<'_>) -> bool {
        matches!(syntax.form, Form::Function("size") | Form::Method("size"))
            && syntax.parts.first().is_some_and(|of| same(of, self.target))
    }

    /// The largest size of a list for which an index such as `2` or `size(lines) - 1` is out of
    /// range.
    fn size_max(&self) -> Option<i128> {
        let (Key::Other(index), true) = (self.key, self.is_list) else { return None };
        let max = match (&index.form, index.parts.as_slice()) {
            (Form::Operator("-"), [size, back]) if self.is_size(size) => whole(back)? - 1,
            _ => whole(index)?,
        };
        (max >= 0).then_some(max)
    }
}

fn first_failure<'s>(outcomes: impl IntoIterator<Item = Outcome<'s>>) -> Outcome<'s> {
    outcomes
        .into_iter()
        .find(|outcome| matches!(outcome, Outcome::Fails(_)))
        .unwrap_or(Outcome::Unknown)
}

/// The target and the key of `a.b`, `a["b"]` and `getField(a, "b")`.
fn member<'s>(syntax: &'s Syntax<'s>) -> Option<(&'s Syntax<'s>, Key<'s>)> {
    match (&syntax.form, syntax.parts.as_slice()) {
        (Form::Select(name), [target]) => Some((target, Key::Text(name))),
        (Form::Index | Form::Function("getField"), [target, key]) => Some((target, key_of(key))),
        _ => None,
    }
}

fn key_of<'s>(syntax: &'s Syntax<'s>) -> Key<'s> {
    if let Form::Literal(Constant::String(text)) = &syntax.form {
        Key::Text(text)
    } else {
        Key::Other(syntax)
    }
}

fn whole(syntax: &Syntax<'_>) -> Option<i128> {
    if let Form::Literal(constant) = &syntax.form { constant.value().whole() } else { None }
}

fn same_key(a: Key<'_>, b: Key<'_>) -> bool {
    match (a, b) {
        (Key::Text(a), Key::Text(b)) => a == b,
        (Key::Other(a), Key::Other(b)) => same(a, b),
        _ => false,
    }
}

fn same(a: &Syntax<'_>, b: &Syntax<'_>) -> bool {
    match (member(a), member(b)) {
        (Some((a, a_key)), Some((b, b_key))) => same_key(a_key, b_key) && same(a, b),
        _ => {
            a.form == b.form
                && a.parts.len() == b.parts.len()
                && a.parts.iter().zip(&b.parts).all(|(a, b)| same(a, b))
        }
    }
}
