//! A filter: a condition in CEL over the fields of a payload, checked against one version of a
//! contract (docs/reference/expressions.md).

use std::collections::HashMap;
use std::sync::Arc;

use crate::Contract;
use crate::cel::{
    check::{Checked, Purpose, compile},
    equality::Equality,
    error::{ExpressionError, printable},
    program::Program,
};
use crate::validator::tables::{FieldKind, Tables, VarintKind};
use crate::values::{
    EvaluationError,
    difference::{Equivalence, Use, Versions},
    reader::{Message, Reader, entry_fields},
    steps::Steps,
    value::Value,
};

/// The maximum steps for compiling a filter, including its patterns.
const COMPILE_STEPS_MAX: u64 = 10_000_000;

/// A compiled filter. Clones are cheap, and share the compiled program.
#[derive(Debug, Clone)]
pub struct Filter(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    tables: Arc<Tables>,
    program: Program,
    equality: Option<Equality>,
    fields: Vec<String>,
    warnings: Vec<String>,
}

/// The reason why a group's filter is incompatible with a new contract version.
#[derive(Debug, Clone)]
pub struct FilterConflict {
    /// A human-readable explanation.
    pub message: String,
    /// Whether the conflict may be overridden. That is the case if the filter compiles and its
    /// fields keep their encoding, so that it only reads some values differently, as the new
    /// version's consumers do.
    pub can_be_forced: bool,
}

impl Contract {
    /// Compiles a filter for the contract's message type. The payload's fields are its variables.
    ///
    /// # Errors
    /// Returns the error in the expression, with its position and often a suggestion.
    pub fn filter(&self, expression: &str) -> Result<Filter, ExpressionError> {
        let Checked { program, paths: fields, warnings } = compile(
            self.tables(),
            expression,
            &Purpose::Filter(0),
            &mut Steps::new(COMPILE_STEPS_MAX),
        )?;
        Ok(Filter(Arc::new(Compiled {
            tables: Arc::clone(self.tables()),
            equality: Equality::of(self.tables(), &program),
            program,
            fields,
            warnings,
        })))
    }

    /// Checks whether a group's filter still works when this version replaces `active`. Returns a
    /// conflict if it does not compile, or if it would misread the payloads of `active`. Such
    /// payloads might not match, and the group would lose them.
    #[must_use]
    pub fn filter_error_after(
        &self,
        active: Option<&Contract>,
        expression: &str,
    ) -> Option<FilterConflict> {
        let filter = match self.filter(expression) {
            Ok(filter) => filter,
            Err(error) => {
                return Some(FilterConflict { message: error.message, can_be_forced: false });
            }
        };
        let active = active?;
        let mut versions = Versions::new(active.tables(), self.tables());
        let alike = match active.filter(expression) {
            Ok(before) => {
                let used = before.0.program.means_the_same(&filter.0.program, &mut versions);
                used.and_then(|used| {
                    if used > Use::Selects { versions.message([0, 0], used) } else { Ok(()) }
                })
            }
            // The filter needs the new version, but it may read old fields too.
            Err(_) => filter.fields().iter().try_for_each(|path| compare_path(&mut versions, path)),
        };
        let change = alike.err()?;
        let message = format!(
            "{}, so the filter would misread the messages of the active version",
            printable(&change, 300)
        );
        let can_be_forced = !filter
            .fields()
            .iter()
            .any(|path| is_encoded_differently(active.tables(), self.tables(), path));
        Some(FilterConflict { message, can_be_forced })
    }
}

/// Returns the old and new index of each field on a path, as far as both versions have them.
fn fields_on(before: &Tables, after: &Tables, path: &str) -> Vec<[u32; 2]> {
    let mut old_message = 0;
    let mut new_message = 0;
    let mut fields = Vec::new();
    for name in path.split('.') {
        let (Some(old), Some(new)) =
            (before.field_named(old_message, name), after.field_named(new_message, name))
        else {
            break;
        };
        fields.push([old, new]);
        let old = before.field(element(before, old));
        let new = after.field(element(after, new));
        if !old.is_message() || !new.is_message() {
            break;
        }
        (old_message, new_message) = (old.target, new.target);
    }
    fields
}

/// Returns a map's value field, or the field itself if it is not a map.
fn element(tables: &Tables, index: u32) -> u32 {
    if tables.field(index).map { entry_fields(tables, index).1 } else { index }
}

fn compare_path(versions: &mut Versions<'_>, path: &str) -> Equivalence {
    for fields in fields_on(versions.old, versions.new, path) {
        versions.field(fields, Use::Selects)?;
    }
    Ok(())
}

/// Whether a field on the path changes its number or encoding, or one of its enum values is
/// renumbered. Almost every message would then be misread.
fn is_encoded_differently(before: &Tables, after: &Tables, path: &str) -> bool {
    let is_zigzag = |kind: FieldKind| {
        matches!(kind, FieldKind::Varint(VarintKind::Sint32 | VarintKind::Sint64))
    };
    fields_on(before, after, path).into_iter().any(|[old, new]| {
        let is_renumbered = before.field(old).number != after.field(new).number;
        let old = before.field(element(before, old));
        let new = after.field(element(after, new));
        let renumbers_a_value = || {
            let numbers: HashMap<&str, i32> =
                before.declarations.enums[old.target as usize].values().collect();
            after.declarations.enums[new.target as usize]
                .values()
                .any(|(value, number)| numbers.get(value).is_some_and(|it| *it != number))
        };
        let are_enums = old.kind == FieldKind::Enum && new.kind == FieldKind::Enum;
        is_renumbered
            || is_zigzag(old.kind) != is_zigzag(new.kind)
            || (are_enums && renumbers_a_value())
    })
}

impl Filter {
    /// Whether a payload meets the condition. `now_ms` is the value of `now`, in milliseconds since
    /// 1970. Only the parts of the payload that the filter reads must be valid.
    ///
    /// # Errors
    /// Fails if the expression cannot be evaluated for this payload.
    pub fn matches(&self, payload: &[u8], now_ms: u64) -> Result<bool, EvaluationError> {
        self.matches_counting(payload, now_ms, &mut 0)
    }

    /// Like [`Filter::matches`], but also adds the steps that it used to `steps`. A step takes a
    /// few nanoseconds, and one payload uses at most a million. A caller that evaluates many
    /// payloads can use the sum to decide when to yield.
    ///
    /// # Errors
    /// Fails if the expression cannot be evaluated for this payload.
    pub fn matches_counting(
        &self,
        payload: &[u8],
        now_ms: u64,
        steps: &mut u64,
    ) -> Result<bool, EvaluationError> {
        let mut reader = Reader { tables: &self.0.tables, steps: Steps::for_filter(payload) };
        let granted = reader.steps.left();
        let value = self.0.program.evaluate(
            &mut reader,
            &Value::Message(Message::new(0, payload)),
            i128::from(now_ms) * 1_000_000,
        );
        *steps += granted - reader.steps.left();
        match value? {
            Value::Bool(matches) => Ok(matches),
            _ => Err(EvaluationError::Failed("the result is neither true nor false")),
        }
    }

    /// Returns the compiled expression, and the tables that its field indices refer to.
    pub(crate) fn parts(&self) -> (&Tables, &Program) {
        (&self.0.tables, &self.0.program)
    }

    /// Returns the comparison of a field with constants that the filter begins with, if any.
    #[must_use]
    pub fn equality(&self) -> Option<&Equality> {
        self.0.equality.as_ref()
    }

    /// Whether the result can change with time.
    #[must_use]
    pub fn uses_now(&self) -> bool {
        self.0.program.uses_now
    }

    /// The sorted paths of the fields that the filter reads, without indices and keys, such as
    /// `customer.country` and `lines.sku`.
    #[must_use]
    pub fn fields(&self) -> &[String] {
        &self.0.fields
    }

    /// Up to ten warnings about map keys and list indices that the filter reads without a guard,
    /// each with the guarded form. A group receives the messages that lack such a key. The warnings
    /// contain no control characters.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.0.warnings
    }
}
