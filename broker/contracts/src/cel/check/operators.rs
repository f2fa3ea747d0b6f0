//! Type-checks operators, and coerces a literal to the type of the other operand.

use super::{Checker, Origin, Typed, names::is_called};
use crate::cel::{
    error::{Compiled, diagnostic},
    guards::Lookup,
    parser::{Form, Syntax},
    program::{Arithmetic, Comparison, Constant, Node},
    time::{parse_duration, parse_timestamp},
    types::Type,
};
use crate::validator::tables::FieldKind;
use crate::values::{declarations::WellKnown, reader::entry_fields};

impl Checker<'_> {
    pub(super) fn operator(
        &mut self,
        at: usize,
        symbol: &str,
        parts: &[Syntax<'_>],
    ) -> Compiled<Typed> {
        let left = &parts[0];
        let right = &parts[1];
        match symbol {
            "&&" | "||" => {
                let operands =
                    parts.iter().map(|part| self.condition(part)).collect::<Compiled<_>>()?;
                Ok(Typed::new(Node::Logic { decides: symbol == "||", operands }, Type::Bool))
            }
            "in" => self.membership(at, left, right),
            "==" => self.comparison(at, Comparison::Equal, left, right),
            "!=" => self.comparison(at, Comparison::NotEqual, left, right),
            "<" => self.comparison(at, Comparison::Less, left, right),
            "<=" => self.comparison(at, Comparison::LessOrEqual, left, right),
            ">" => self.comparison(at, Comparison::Greater, left, right),
            ">=" => self.comparison(at, Comparison::GreaterOrEqual, left, right),
            _ => self.arithmetic(at, symbol, left, right),
        }
    }

    fn comparison(
        &mut self,
        at: usize,
        comparison: Comparison,
        left: &Syntax<'_>,
        right: &Syntax<'_>,
    ) -> Compiled<Typed> {
        let (left, right) = if self.adapts(left)? && !self.adapts(right)? {
            let right = self.check(right)?;
            (self.compared_with(left, &right)?, right)
        } else {
            let left = self.check(left)?;
            let right = self.compared_with(right, &left)?;
            (left, right)
        };
        let has_order = |kind: &Type| {
            !matches!(
                kind,
                Type::Null | Type::Meta | Type::Message(_) | Type::List(_) | Type::Map(..)
            )
        };
        if !matches!(comparison, Comparison::Equal | Comparison::NotEqual)
            && let Some(unordered) =
                [&left, &right].into_iter().find(|typed| !has_order(&typed.kind))
        {
            return Err(diagnostic(
                at,
                format!("values of the type {} cannot be ordered", self.name_of(&unordered.kind)),
            ));
        }
        Ok(Typed::new(Node::Compare(comparison, left.node.into(), right.node.into()), Type::Bool))
    }

    /// Whether an operand's type is inferred from the other operand. That holds for literals and
    /// names of enum values.
    fn adapts(&mut self, syntax: &Syntax<'_>) -> Compiled<bool> {
        Ok(matches!(syntax.form, Form::Literal(_)) || self.free_name(syntax)?.is_some())
    }

    /// Checks an operand that is compared with `other`.
    pub(super) fn compared_with(&mut self, syntax: &Syntax<'_>, other: &Typed) -> Compiled<Typed> {
        if let Some(name) = self.free_name(syntax)? {
            let (scope, value) = name.rsplit_once('.').unwrap_or(("", &name));
            match other.kind {
                Type::Enum(index)
                    if scope.is_empty()
                        || is_called(
                            &self.tables.declarations.enums[index as usize].full_name,
                            scope,
                        ) =>
                {
                    return self.enum_value(syntax.at, index, value);
                }
                Type::String if scope.is_empty() => return Err(self.unquoted(syntax.at, value)),
                _ => {}
            }
        }

        let typed = match (&syntax.form, &other.kind) {
            (Form::List, Type::List(element)) => {
                self.list(syntax.at, &syntax.parts, Some(&placeholder(element, &other.origin)))?
            }
            _ => self.check(syntax)?,
        };
        let typed = self.adapted(syntax.at, typed, other)?;
        let comparable = match (&typed.kind, &other.kind) {
            (Type::Null, _) => self.may_be_null(other),
            (_, Type::Null) => self.may_be_null(&typed),
            (Type::Enum(a), Type::Enum(b)) if self.is_filter() => a == b,
            (a, b) => a.is_comparable(b),
        };
        if comparable { Ok(typed) } else { Err(self.incomparable(syntax.at, other, &typed)) }
    }

    /// Coerces a constant to the type of the other operand, where that is unambiguous.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the literal is rounded as the field's value was"
    )]
    fn adapted(&mut self, at: usize, typed: Typed, other: &Typed) -> Compiled<Typed> {
        let Node::Constant(constant) = &typed.node else { return Ok(typed) };
        Ok(Typed::constant(match (constant, &other.kind) {
            (Constant::String(name), Type::Enum(index)) => {
                return self.enum_value(at, *index, name);
            }
            (Constant::String(text), Type::Timestamp) => Constant::Timestamp(
                parse_timestamp(text).ok_or_else(|| super::suggestions::no_timestamp(at))?,
            ),
            (Constant::String(text), Type::Duration) => Constant::Duration(
                parse_duration(text).ok_or_else(|| super::suggestions::no_duration(at))?,
            ),
            // The float 0.1 is not the double 0.1. A rule keeps that difference, because other
            // validators do.
            (Constant::Double(number), Type::Double)
                if self.is_filter() && self.is_float(other) =>
            {
                Constant::Double((*number as f32).into())
            }
            _ => return Ok(typed),
        }))
    }

    fn is_float(&self, typed: &Typed) -> bool {
        let Some(index) = typed.origin.field else { return false };
        let field = self.tables.field(if self.tables.field(index).map {
            entry_fields(self.tables, index).1
        } else {
            index
        });
        field.kind == FieldKind::Float
            || field.is_message()
                && self.tables.message_name(field.target) == "google.protobuf.FloatValue"
    }

    /// Only wrappers and JSON values can be null. In a filter, comparing another field with null is
    /// an error. A rule may do it, as in CEL.
    fn may_be_null(&self, typed: &Typed) -> bool {
        let field = typed.origin.field.map(|index| self.tables.field(index));
        let is_wrapper = field.is_some_and(|field| {
            field.is_message()
                && self.tables.declarations.well_known(field.target) == WellKnown::Wrapper
        });
        !self.is_filter() || is_wrapper || matches!(typed.kind, Type::Dyn | Type::Null)
    }

    fn membership(&mut self, at: usize, left: &Syntax<'_>, right: &Syntax<'_>) -> Compiled<Typed> {
        let (element, collection) = if right.form == Form::List {
            let element = self.check(left)?;
            let list = self.list(right.at, &right.parts, Some(&element))?;
            (element, list)
        } else {
            let collection = self.check(right)?;
            let like = match &collection.kind {
                Type::List(element) | Type::Map(element, _) => {
                    placeholder(element, &collection.origin)
                }
                Type::Dyn => placeholder(&Type::Dyn, &collection.origin),
                other => {
                    let advice = if *other == Type::String {
                        "write `text.contains(\"part\")`"
                    } else {
                        "write a list, as in `a in [1, 2]`"
                    };
                    return Err(diagnostic(
                        at,
                        format!(
                            "`in` needs a list or a map, but this has the type {}",
                            self.name_of(other)
                        ),
                    )
                    .suggest(advice));
                }
            };
            (self.compared_with(left, &like)?, collection)
        };
        Ok(Typed::new(Node::In(element.node.into(), collection.node.into()), Type::Bool))
    }

    pub(super) fn index(
        &mut self,
        at: usize,
        target: &Syntax<'_>,
        index: &Syntax<'_>,
    ) -> Compiled<Typed> {
        let target = self.check(target)?;
        let (key, kind) = match &target.kind {
            Type::List(element) => (&Type::Int, Type::clone(element)),
            Type::Map(key, value) => (&**key, Type::clone(value)),
            Type::Dyn => (&Type::Dyn, Type::Dyn),
            other => {
                let advice = matches!(other, Type::Message(_))
                    .then(|| "write a dot before the name of a field".to_owned());
                return Err(diagnostic(
                    at,
                    format!("a value of the type {} cannot be indexed", self.name_of(other)),
                )
                .maybe_suggest(advice));
            }
        };
        let index = self.compared_with(index, &placeholder(key, &Origin::default()))?;
        let is_list = matches!(target.kind, Type::List(_))
            || target.kind == Type::Dyn && index.kind.is_number();
        self.lookups.push(Lookup { at, is_list });
        Ok(Typed {
            node: Node::Index(target.node.into(), index.node.into()),
            kind,
            origin: Origin { loops: None, ..target.origin },
        })
    }

    fn arithmetic(
        &mut self,
        at: usize,
        symbol: &str,
        left: &Syntax<'_>,
        right: &Syntax<'_>,
    ) -> Compiled<Typed> {
        let operation = match symbol {
            "+" => Arithmetic::Add,
            "-" => Arithmetic::Subtract,
            "*" => Arithmetic::Multiply,
            "/" => Arithmetic::Divide,
            _ => Arithmetic::Remainder,
        };
        let left = self.check(left)?;
        let right = self.check(right)?;
        let left = widened(left, &right.kind);
        let right = widened(right, &left.kind);
        let Some(kind) = result_of(operation, left.kind.plain(), right.kind.plain()) else {
            let message = format!(
                "`{symbol}` cannot be applied to {} and {}",
                self.name_of(&left.kind),
                self.name_of(&right.kind)
            );
            return Err(diagnostic(at, message)
                .maybe_suggest(super::suggestions::conversion(&left.kind, &right.kind)));
        };

        let is_constant = left.is_constant() && right.is_constant();
        self.folded(
            at,
            Typed::new(Node::Arithmetic(operation, left.node.into(), right.node.into()), kind),
            is_constant,
        )
    }

    pub(super) fn negate(&mut self, at: usize, operand: &Syntax<'_>) -> Compiled<Typed> {
        let operand = self.check(operand)?;
        if !matches!(operand.kind.plain(), Type::Int | Type::Double | Type::Duration | Type::Dyn) {
            return Err(diagnostic(
                at,
                format!("a value of the type {} cannot be negated", self.name_of(&operand.kind)),
            ));
        }
        let is_constant = operand.is_constant();
        self.folded(
            at,
            Typed::new(Node::Negate(operand.node.into()), operand.kind.plain().clone()),
            is_constant,
        )
    }

    /// An operation that fails on constants is an error only when it runs: `true || 1 / 0 == 1`
    /// holds.
    pub(super) fn folded(
        &mut self,
        at: usize,
        mut typed: Typed,
        is_constant: bool,
    ) -> Compiled<Typed> {
        if is_constant && self.fold(&mut typed).is_err() {
            self.charge(at, 1)?;
        }
        Ok(typed)
    }

    pub(super) fn conditional(&mut self, at: usize, parts: &[Syntax<'_>]) -> Compiled<Typed> {
        let condition = self.condition(&parts[0])?;
        let then = self.check(&parts[1])?;
        let otherwise = self.check(&parts[2])?;
        if !then.kind.is_comparable(&otherwise.kind)
            && then.kind != Type::Null
            && otherwise.kind != Type::Null
        {
            let message = format!(
                "the two branches have different types, {} and {}",
                self.name_of(&then.kind),
                self.name_of(&otherwise.kind)
            );
            return Err(diagnostic(at, message).suggest("give both the same type"));
        }
        let kind = then.kind.joined(&otherwise.kind);
        Ok(Typed::new(Node::Conditional([condition, then.node, otherwise.node].into()), kind))
    }
}

/// A placeholder for an element or a key, used to check the operand that is compared with it.
fn placeholder(kind: &Type, origin: &Origin) -> Typed {
    Typed { node: Node::This, kind: kind.clone(), origin: origin.clone() }
}

/// Promotes an int literal to the other operand's uint or double type, so that `price * 2` works.
fn widened(typed: Typed, beside: &Type) -> Typed {
    match (&typed.node, &typed.kind, beside) {
        (Node::Constant(Constant::Int(number @ 0..)), Type::Int, Type::Uint) => {
            Typed::constant(Constant::Uint(number.cast_unsigned()))
        }
        (Node::Constant(Constant::Int(number)), Type::Int, Type::Double) => {
            Typed::constant(Constant::Double(*number as f64))
        }
        _ => typed,
    }
}

fn result_of(operation: Arithmetic, left: &Type, right: &Type) -> Option<Type> {
    use Arithmetic::{Add, Remainder, Subtract};
    match (operation, left, right) {
        (_, Type::Dyn, _) | (_, _, Type::Dyn) => Some(Type::Dyn),
        (Remainder, Type::Double, _) => None,
        (_, Type::Int | Type::Uint | Type::Double, _) | (Add, Type::String | Type::Bytes, _)
            if left == right =>
        {
            Some(left.clone())
        }
        (Add, Type::List(_), Type::List(_)) => Some(left.joined(right)),
        (Add | Subtract, Type::Duration, Type::Duration)
        | (Subtract, Type::Timestamp, Type::Timestamp) => Some(Type::Duration),
        (Add | Subtract, Type::Timestamp, Type::Duration)
        | (Add, Type::Duration, Type::Timestamp) => Some(Type::Timestamp),
        _ => None,
    }
}
