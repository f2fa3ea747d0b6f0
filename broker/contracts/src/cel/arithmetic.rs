//! `+`, `-`, `*`, `/` and `%`. A result that does not fit its type is an error.

use super::{
    functions::{OVERFLOW, WRONG_TYPE},
    program::Arithmetic,
    time::{duration, timestamp},
};
use crate::values::{
    Evaluated, EvaluationError,
    steps::Steps,
    value::{Shared, Value},
};

pub(super) fn calculate<'a>(
    operation: Arithmetic,
    left: &Value<'a>,
    right: &Value<'a>,
    steps: &mut Steps,
) -> Evaluated<Value<'a>> {
    use Arithmetic::{Add, Divide, Multiply, Subtract};
    match (operation, left, right) {
        (_, Value::Int(a), Value::Int(b)) => {
            whole(operation, (*a).into(), (*b).into()).map(Value::Int)
        }
        (_, Value::Uint(a), Value::Uint(b)) => {
            whole(operation, (*a).into(), (*b).into()).map(Value::Uint)
        }
        (Add, Value::Double(a), Value::Double(b)) => Ok(Value::Double(a + b)),
        (Subtract, Value::Double(a), Value::Double(b)) => Ok(Value::Double(a - b)),
        (Multiply, Value::Double(a), Value::Double(b)) => Ok(Value::Double(a * b)),
        (Divide, Value::Double(a), Value::Double(b)) => Ok(Value::Double(a / b)),
        (Add, Value::Timestamp(a), Value::Duration(b))
        | (Add, Value::Duration(a), Value::Timestamp(b)) => timestamp(a + b),
        (Subtract, Value::Timestamp(a), Value::Duration(b)) => timestamp(a - b),
        (Add, Value::Duration(a), Value::Duration(b)) => duration(a + b),
        (Subtract, Value::Timestamp(a), Value::Timestamp(b))
        | (Subtract, Value::Duration(a), Value::Duration(b)) => duration(a - b),
        (Add, Value::String(a), Value::String(b)) => {
            steps.allocate(a.len() + b.len())?;
            Ok(Value::String(Shared::Owned([&**a, &**b].concat().into())))
        }
        (Add, Value::Bytes(a), Value::Bytes(b)) => {
            steps.allocate(a.len() + b.len())?;
            Ok(Value::Bytes(Shared::Owned([&**a, &**b].concat().into())))
        }
        (Add, Value::List(a), Value::List(b)) => {
            steps.hold(1 + a.len() + b.len())?;
            Ok(Value::list([a.as_slice(), b.as_slice()].concat()))
        }
        _ => Err(WRONG_TYPE),
    }
}

pub(super) fn negate<'a>(operand: &Value<'a>) -> Evaluated<Value<'a>> {
    match operand {
        Value::Int(number) => number.checked_neg().map(Value::Int).ok_or(OVERFLOW),
        Value::Double(number) => Ok(Value::Double(-number)),
        Value::Duration(nanos) => duration(-nanos),
        _ => Err(WRONG_TYPE),
    }
}

fn whole<T: TryFrom<i128>>(operation: Arithmetic, a: i128, b: i128) -> Evaluated<T> {
    let result = match operation {
        Arithmetic::Divide | Arithmetic::Remainder if b == 0 => {
            return Err(EvaluationError::Failed("a number is divided by zero"));
        }
        Arithmetic::Add => a + b,
        Arithmetic::Subtract => a - b,
        Arithmetic::Multiply => a.checked_mul(b).ok_or(OVERFLOW)?,
        Arithmetic::Divide => a / b,
        Arithmetic::Remainder => a % b,
    };
    T::try_from(result).map_err(|_| OVERFLOW)
}
