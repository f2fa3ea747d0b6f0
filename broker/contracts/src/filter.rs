//! A filter: a condition in CEL over the fields of a payload, checked against one version of a contract (docs/expressions.md).

use std::collections::HashMap;
use std::sync::Arc;

use crate::Contract;
use crate::cel::{
    check::{Checked, Purpose, compile},
    error::{ExpressionError, printable},
    program::Program,
};
use crate::validator::tables::{FieldKind, Tables, VarintKind};
use crate::values::{
    EvaluationError,
    reader::{Message, Reader, entry_fields},
    steps::Steps,
    value::Value,
};

/// Most steps for compiling a filter, with its patterns.
const COMPILE_STEPS_MAX: u64 = 10_000_000;

/// A compiled filter. A clone shares everything.
#[derive(Debug, Clone)]
pub struct Filter(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    tables: Arc<Tables>,
    program: Program,
    fields: Vec<String>,
    warnings: Vec<String>,
}

impl Contract {
    /// Compiles a filter for the contract's message type. The fields of the payload are its variables.
    ///
    /// # Errors
    /// What is wrong with the expression, with its place and often a suggestion.
    pub fn filter(&self, expression: &str) -> Result<Filter, ExpressionError> {
        let Checked { program, paths: fields, warnings } =
            compile(self.tables(), expression, &Purpose::Filter(0), &mut Steps::new(COMPILE_STEPS_MAX))?;
        Ok(Filter(Arc::new(Compiled { tables: Arc::clone(self.tables()), program, fields, warnings })))
    }

    /// Why the filter of a group cannot go on when this version replaces `active`. Either it does not compile, or it would misread the
    /// payloads of `active`: these would seem not to match, and the group would lose them.
    #[must_use]
    pub fn filter_error_after(&self, active: Option<&Contract>, expression: &str) -> Option<ExpressionError> {
        let filter = match self.filter(expression) {
            Ok(filter) => filter,
            Err(error) => return Some(error),
        };
        let before = active?.tables();
        let change = filter.fields().iter().find_map(|path| encoding_change(before, self.tables(), path))?;
        let message = format!("{}, so the filter would misread the messages of the active version", printable(&change, 300));
        Some(ExpressionError { message, line: 1, column: 1, suggestion: None })
    }
}

/// How a field on a path is encoded differently in two versions, if both have it.
fn encoding_change(before: &Tables, after: &Tables, path: &str) -> Option<String> {
    let is_zigzag = |kind: FieldKind| matches!(kind, FieldKind::Varint(VarintKind::Sint32 | VarintKind::Sint64));
    let element = |tables: &Tables, index: u32| if tables.field(index).map { entry_fields(tables, index).1 } else { index };
    let (mut old_message, mut new_message) = (0, 0);
    for name in path.split('.') {
        let (old, new) = (before.field_named(old_message, name)?, after.field_named(new_message, name)?);
        let (old_number, new_number) = (before.field(old).number, after.field(new).number);
        if old_number != new_number {
            return Some(format!("the number of field `{name}` changes from {old_number} to {new_number}"));
        }
        let (old, new) = (before.field(element(before, old)), after.field(element(after, new)));
        if is_zigzag(old.kind) != is_zigzag(new.kind) {
            return Some(format!("the type of field `{name}` changes from {} to {}", before.type_name(old), after.type_name(new)));
        }
        if old.kind == FieldKind::Enum && new.kind == FieldKind::Enum {
            let numbers: HashMap<&str, i32> = before.declarations.enums[old.target as usize].values().collect();
            let mut values = after.declarations.enums[new.target as usize].values();
            let (value, _) = values.find(|(value, number)| numbers.get(value).is_some_and(|former| former != number))?;
            return Some(format!("the value `{value}` of field `{name}` gets another number"));
        }
        if !old.is_message() || !new.is_message() {
            return None;
        }
        (old_message, new_message) = (old.target, new.target);
    }
    None
}

impl Filter {
    /// Whether a payload meets the condition. `now_ms` is `now`, in milliseconds since 1970. The payload need not be valid: only what
    /// the filter reads must be.
    ///
    /// # Errors
    /// When the expression has no value for this payload.
    pub fn matches(&self, payload: &[u8], now_ms: u64) -> Result<bool, EvaluationError> {
        self.matches_counting(payload, now_ms, &mut 0)
    }

    /// As [`Filter::matches`], and adds the steps that it took to `steps`. A step takes some nanoseconds, and one payload takes a million
    /// at most. A caller that judges many payloads can use the sum to let others have a turn.
    ///
    /// # Errors
    /// When the expression has no value for this payload.
    pub fn matches_counting(&self, payload: &[u8], now_ms: u64, steps: &mut u64) -> Result<bool, EvaluationError> {
        let mut reader = Reader { tables: &self.0.tables, steps: Steps::for_filter(payload) };
        let granted = reader.steps.left();
        let value = self.0.program.evaluate(&mut reader, &Value::Message(Message::new(0, payload)), i128::from(now_ms) * 1_000_000);
        *steps += granted - reader.steps.left();
        match value? {
            Value::Bool(matches) => Ok(matches),
            _ => Err(EvaluationError::Failed("the result is neither true nor false")),
        }
    }

    /// Whether the result can change with time.
    #[must_use]
    pub fn uses_now(&self) -> bool {
        self.0.program.uses_now
    }

    /// The paths of the fields that it reads, in order, without indices and keys: `customer.country`, `lines.sku`.
    #[must_use]
    pub fn fields(&self) -> &[String] {
        &self.0.fields
    }

    /// A sentence for each key of a map and each index of a list that it reads without a guard, with the guarded form; the first ten.
    /// A group gets the messages that lack such a key. The sentences have no control characters.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.0.warnings
    }
}
