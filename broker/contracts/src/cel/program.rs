//! A type-checked expression: names are resolved to fields, constants are folded, patterns are
//! compiled.

use bytes::Bytes;

use super::signatures::Function;
use crate::pattern::Pattern;
use crate::values::{
    reader::Message,
    value::{Shared, Value},
};

#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) root: Node,
    /// The number of `Memoized` nodes.
    pub(super) memos: usize,
    pub(crate) uses_now: bool,
}

#[derive(Debug)]
pub(crate) enum Node {
    Constant(Constant),
    This,
    Now,
    /// The variable of a loop, counted from the outermost loop.
    Local(usize),
    /// A field by its index in the tables.
    Field(Box<Node>, u32),
    HasField(Box<Node>, u32),
    /// A map lookup, or a field of a message whose type is known only at run time.
    Member(Box<Node>, Box<Node>),
    HasMember(Box<Node>, Box<Node>),
    /// A loop-invariant field read, whose value is cached. It depends on the variables of `loops`
    /// outer loops.
    Memoized {
        memo: usize,
        loops: usize,
        node: Box<Node>,
    },
    Index(Box<Node>, Box<Node>),
    List(Vec<Node>),
    /// Keys and values alternate.
    Map(Vec<Node>),
    Not(Box<Node>),
    Negate(Box<Node>),
    /// `||` if `decides` is true, and `&&` otherwise. An operand equal to `decides` determines the
    /// result.
    Logic {
        decides: bool,
        operands: Vec<Node>,
    },
    Conditional(Box<[Node; 3]>),
    Compare(Comparison, Box<Node>, Box<Node>),
    In(Box<Node>, Box<Node>),
    Arithmetic(Arithmetic, Box<Node>, Box<Node>),
    Call(Function, Vec<Node>),
    Matches(Box<Node>, Box<Pattern>),
    Loop(Box<Loop>),
}

/// A comprehension macro over a list or the keys of a map.
#[derive(Debug)]
pub(crate) struct Loop {
    pub(crate) kind: LoopKind,
    pub(crate) range: Node,
    pub(crate) condition: Node,
}

#[derive(Debug)]
pub(crate) enum LoopKind {
    All,
    Exists,
    ExistsOne,
    /// `map` and `filter`, which collect this node's value for each element that meets the
    /// condition.
    Collect(Node),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Constant {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Box<str>),
    Bytes(Box<[u8]>),
    Timestamp(i128),
    Duration(i128),
    Type(Box<str>),
    /// The value of `rules` in a predefined rule: the rules message that contains it.
    Message(u32, Bytes),
}

impl Constant {
    #[inline]
    pub(super) fn value(&self) -> Value<'_> {
        match self {
            Constant::Null => Value::Null,
            Constant::Bool(value) => Value::Bool(*value),
            Constant::Int(number) => Value::Int(*number),
            Constant::Uint(number) => Value::Uint(*number),
            Constant::Double(number) => Value::Double(*number),
            Constant::String(text) => Value::String(Shared::Borrowed(text)),
            Constant::Bytes(bytes) => Value::Bytes(Shared::Borrowed(bytes)),
            Constant::Timestamp(nanos) => Value::Timestamp(*nanos),
            Constant::Duration(nanos) => Value::Duration(*nanos),
            Constant::Type(name) => Value::Type(name),
            Constant::Message(index, bytes) => Value::Message(Message::new(*index, bytes)),
        }
    }

    /// Converts a scalar value to a constant.
    pub(super) fn of(value: &Value<'_>) -> Option<Constant> {
        Some(match value {
            Value::Null => Constant::Null,
            Value::Bool(value) => Constant::Bool(*value),
            Value::Int(number) => Constant::Int(*number),
            Value::Uint(number) => Constant::Uint(*number),
            Value::Double(number) => Constant::Double(*number),
            Value::String(text) => Constant::String((**text).into()),
            Value::Bytes(bytes) => Constant::Bytes((**bytes).into()),
            Value::Timestamp(nanos) => Constant::Timestamp(*nanos),
            Value::Duration(nanos) => Constant::Duration(*nanos),
            Value::Type(name) => Constant::Type((*name).into()),
            Value::List(_) | Value::Map(_) | Value::Message(_) => return None,
        })
    }
}
