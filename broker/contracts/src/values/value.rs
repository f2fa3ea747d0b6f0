//! CEL values, with their equality and ordering.
//!
//! Texts and messages borrow from the payload or from the expression, so a comparison of two fields
//! allocates nothing.

use std::{cmp::Ordering, ops::Deref, rc::Rc};

use super::{
    Evaluated, EvaluationError,
    reader::{Key, Message, Reader},
    steps::Steps,
};
use crate::validator::fast::LEVELS_MAX;

/// A second in nanoseconds.
pub(crate) const SECOND: i128 = 1_000_000_000;

pub(crate) const TOO_DEEP: EvaluationError =
    EvaluationError::Failed("a value is nested more than 100 levels deep");

#[derive(Debug, Clone)]
pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Shared<'a, str>),
    Bytes(Shared<'a, [u8]>),
    /// Nanoseconds since 1970.
    Timestamp(i128),
    /// Nanoseconds.
    Duration(i128),
    List(Rc<Vec<Value<'a>>>),
    /// Ordered by key, with each key once.
    Map(Rc<Vec<(Value<'a>, Value<'a>)>>),
    Message(Message<'a>),
    /// The name of a type.
    Type(&'a str),
}

/// A text or bytes that are cheap to clone.
#[derive(Debug)]
pub(crate) enum Shared<'a, T: ?Sized> {
    Borrowed(&'a T),
    Owned(Rc<T>),
}

impl<T: ?Sized> Clone for Shared<'_, T> {
    fn clone(&self) -> Self {
        match self {
            Shared::Borrowed(borrowed) => Shared::Borrowed(borrowed),
            Shared::Owned(owned) => Shared::Owned(Rc::clone(owned)),
        }
    }
}

impl<T: ?Sized> Deref for Shared<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self {
            Shared::Borrowed(borrowed) => borrowed,
            Shared::Owned(owned) => owned,
        }
    }
}

impl<'a> Value<'a> {
    /// Copies a string, and charges for its memory.
    pub(crate) fn text(text: &str, steps: &mut Steps) -> Evaluated<Value<'a>> {
        steps.allocate(text.len())?;
        Ok(Value::String(Shared::Owned(text.into())))
    }

    pub(crate) fn list(elements: Vec<Value<'a>>) -> Value<'a> {
        Value::List(Rc::new(elements))
    }

    /// Returns the content of a string or bytes value.
    #[inline]
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Value::String(text) => Some(text.as_bytes()),
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// An int, a uint, or a double without a fraction.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the double is whole, and one beyond i128 equals no int"
    )]
    pub(crate) fn whole(&self) -> Option<i128> {
        match *self {
            Value::Int(number) => Some(number.into()),
            Value::Uint(number) => Some(number.into()),
            Value::Double(number) if number.fract() == 0.0 => Some(number as i128),
            _ => None,
        }
    }

    /// The value as the key of a map.
    pub(crate) fn key(&self) -> Option<Key<'_>> {
        match self {
            Value::Bool(value) => Some(Key::Bool(*value)),
            Value::String(text) => Some(Key::Text(text.as_bytes())),
            number => number.whole().map(Key::Number),
        }
    }

    /// The order of two values. The inner `None` is for NaN, the outer one for types that have no
    /// order.
    #[inline]
    pub(crate) fn order(&self, other: &Value<'_>) -> Option<Option<Ordering>> {
        Some(Some(match (self, other) {
            (Value::Int(a), Value::Int(b)) => a.cmp(b),
            (Value::String(a), Value::String(b)) => (**a).cmp(&**b),
            (Value::Bytes(a), Value::Bytes(b)) => (**a).cmp(&**b),
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Timestamp(a), Value::Timestamp(b))
            | (Value::Duration(a), Value::Duration(b)) => a.cmp(b),
            (Value::Double(a), Value::Double(b)) => return Some(a.partial_cmp(b)),
            (Value::Double(a), b) => {
                return Some(order_with_double(b.whole()?, *a).map(Ordering::reverse));
            }
            (a, Value::Double(b)) => return Some(order_with_double(a.whole()?, *b)),
            (a, b) => a.whole()?.cmp(&b.whole()?),
        }))
    }
}

/// Compares an integer with a double exactly, because not every 64-bit integer fits in a double.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the cast saturates far beyond 64 bits, and the fraction is compared next"
)]
fn order_with_double(whole: i128, double: f64) -> Option<Ordering> {
    if double.is_nan() {
        return None;
    }
    Some(
        whole
            .cmp(&(double as i128))
            .then(0.0.partial_cmp(&double.fract()).unwrap_or(Ordering::Equal)),
    )
}

/// The value of a key in the entries of a map.
pub(crate) fn look_up<'v, 'a>(
    entries: &'v [(Value<'a>, Value<'a>)],
    key: &Value<'_>,
    steps: &mut Steps,
) -> Evaluated<Option<&'v Value<'a>>> {
    let Some(wanted) = key.key() else { return Ok(None) };
    steps.charge(
        (1 + key.bytes().map_or(0, <[u8]>::len) / 16) * (entries.len().max(1).ilog2() as usize + 1),
    )?;
    Ok(entries
        .binary_search_by(|(key, _)| key.key().cmp(&Some(wanted)))
        .ok()
        .map(|at| &entries[at].1))
}

impl<'a> Reader<'a> {
    /// CEL's `==`. Numbers are equal by value, whatever their types. Other values of different
    /// types are not equal.
    #[inline]
    pub(crate) fn equal(&mut self, a: &Value<'a>, b: &Value<'a>) -> Evaluated<bool> {
        self.equal_within(a, b, LEVELS_MAX)
    }

    fn equal_within(&mut self, a: &Value<'a>, b: &Value<'a>, levels: u32) -> Evaluated<bool> {
        self.steps
            .charge(1 + a.bytes().zip(b.bytes()).map_or(0, |(a, b)| a.len().min(b.len())) / 16)?;
        let below = levels.checked_sub(1).ok_or(TOO_DEEP);
        match (a, b) {
            (Value::Null, Value::Null) => Ok(true),
            (Value::Type(a), Value::Type(b)) => Ok(a == b),
            (Value::List(a), Value::List(b)) => {
                Ok(a.len() == b.len() && self.all_equal(a.iter().zip(b.iter()), below?)?)
            }
            (Value::Map(a), Value::Map(b)) => {
                let pairs = a.iter().zip(b.iter()).flat_map(|(a, b)| [(&a.0, &b.0), (&a.1, &b.1)]);
                Ok(a.len() == b.len() && self.all_equal(pairs, below?)?)
            }
            (Value::Message(a), Value::Message(b)) => {
                Ok(a.index == b.index && self.messages_equal(a, b, below?)?)
            }
            _ => Ok(a.order(b) == Some(Some(Ordering::Equal))),
        }
    }

    fn all_equal<'v>(
        &mut self,
        pairs: impl Iterator<Item = (&'v Value<'a>, &'v Value<'a>)>,
        levels: u32,
    ) -> Evaluated<bool>
    where
        'a: 'v,
    {
        for (a, b) in pairs {
            if !self.equal_within(a, b, levels)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Unknown fields are ignored.
    fn messages_equal(&mut self, a: &Message<'a>, b: &Message<'a>, levels: u32) -> Evaluated<bool> {
        for index in self.tables.field_range(a.index) {
            let is_set = self.has(a, index)?;
            if is_set != self.has(b, index)? {
                return Ok(false);
            }
            if is_set {
                let a = self.field(a, index)?;
                let b = self.field(b, index)?;
                if !self.equal_within(&a, &b, levels)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}
